/**
 * Assigns distinct colors to the services that were active in the last hour. The assignment depends only on the set of
 * names, so every browser and every view shows the same colors. Services that appear only in older data get the colors
 * that remain, and once those run out, a hash of their name.
 */
import { hourMs } from '../src/common/units.ts';
import { getJson, getTenant } from './api.ts';
import { assignedColors, colorHooks, hashServiceName, paletteSize, storedColors } from './colors.ts';
import { tokenVersion, authError } from './token.ts';
import { proxyPath } from './proxy-path.ts';
import type { CallRates } from './views/services/rates.ts';

/** The palette starts with this many well-separated colors. The rest are used only when these run out. */
const primaryColorCount = 10;
const pollIntervalMs = 60_000;

/**
 * Maps services to palette indexes. Each service prefers the primary color that its name hashes to. Collisions are
 * resolved in a second pass, so that they never displace a service that has its preferred color. The
 * colors of `assigned` are kept.
 */
export function assignColorIndexes(
  services: Iterable<string>,
  assigned: ReadonlyMap<string, number> = new Map(),
): Map<string, number> {
  const indexes = new Map(assigned);
  const unusedIndexes = new Set(Array.from({ length: paletteSize }, (_, index) => index));
  for (const index of assigned.values()) unusedIndexes.delete(index);
  const sortedServices = [...new Set(services)].filter((service) => !assigned.has(service)).sort();
  for (const service of sortedServices) {
    const index = hashServiceName(service) % primaryColorCount;
    if (unusedIndexes.delete(index)) indexes.set(service, index);
  }
  for (const service of sortedServices) {
    const [index] = unusedIndexes;
    if (index === undefined || indexes.has(service)) continue;
    unusedIndexes.delete(index);
    indexes.set(service, index);
  }
  return indexes;
}

/** Stores hashes and not names, which the next user of the browser may not be allowed to read. */
const getStorageKey = (): string => `quorate-colors${proxyPath} ${getTenant() ?? ''}`;

/** Null until the active services are known. */
let activeIndexes: ReadonlyMap<string, number> | null = null;
/** The services that views have shown without an assigned color. */
const olderServices = new Set<string>();

function publishColors(): void {
  if (activeIndexes === null) return;
  const indexes = assignColorIndexes(olderServices, activeIndexes);
  // Avoid redrawing every chart and row if nothing has changed.
  if (JSON.stringify([...indexes]) !== JSON.stringify([...assignedColors.peek()])) assignedColors.value = indexes;
}

function addOlderService(service: string): void {
  if (olderServices.has(service) || olderServices.size >= 2 * paletteSize) return;
  olderServices.add(service);
  queueMicrotask(publishColors);
}

/** Returns false if the list of services was unavailable or incomplete. */
async function refreshColors(): Promise<boolean> {
  // The views send their own requests and report failures.
  const rates = await getJson<CallRates>('/api/v1/services', { step: hourMs }).catch(() => null);
  if (rates === null) return false;
  const isComplete = rates.summarisedFrom == null;
  if (!isComplete && assignedColors.peek().size + storedColors.size > 0) return false;
  const indexes = assignColorIndexes(rates.series.map(({ name }) => name));
  storedColors.clear();
  activeIndexes = indexes;
  publishColors();
  try {
    localStorage.setItem(
      getStorageKey(),
      JSON.stringify(Array.from(indexes, ([name, index]) => [hashServiceName(name), index])),
    );
  } catch {
    // Storage is unavailable.
  }
  return isComplete;
}

async function refreshWithRetries(): Promise<void> {
  for (let delayMs = 1_000; !(await refreshColors()) && delayMs < pollIntervalMs / 4; delayMs *= 2) {
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    if (document.hidden || authError.peek() !== null) return;
  }
}

export function startColorAssignment(): void {
  try {
    for (const [hash, index] of JSON.parse(localStorage.getItem(getStorageKey()) ?? '[]') as [number, number][])
      storedColors.set(hash, index);
  } catch {
    // Storage is unavailable or unreadable.
  }
  colorHooks.onUnassigned = addOlderService;
  tokenVersion.subscribe(() => void refreshWithRetries());
  setInterval(() => document.hidden || void refreshColors(), pollIntervalMs);
}

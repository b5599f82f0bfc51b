/**
 * Assigns distinct colors to the services that were active in the last hour. The assignment depends only on the set of
 * names, so every browser and every view shows the same colors. Services that appear only in older data get the colors
 * that remain, and once those run out, a hash of their name. The browser stores their colors, which would otherwise
 * depend on the services that a page happens to show.
 */
import { hourMs } from '../src/common/units.ts';
import { getJson, getTenant } from './api.ts';
import { assignedColors, colorHooks, type ColorIndexes, hashServiceName, paletteSize } from './colors.ts';
import { createStorageSlot } from './storage.ts';
import type { CallRates } from './views/services/rates.ts';

/** The palette starts with this many well-separated colors. The rest are used only when these run out. */
const primaryColorCount = 10;
const pollIntervalMs = 60_000;

/**
 * Maps services to palette indexes. Each service prefers the primary color that its name hashes to. Collisions are
 * resolved in a second pass, so that they never displace a service that has its preferred color. The
 * colors of `assigned` are kept.
 */
export function assignColorIndexes(services: Iterable<string>, assigned: ColorIndexes = new Map()): ColorIndexes {
  const indexes = new Map(assigned);
  const unusedIndexes = new Set(Array.from({ length: paletteSize }, (_, index) => index));
  for (const index of assigned.values()) unusedIndexes.delete(index);
  const hashes = [...new Set(services)]
    .sort()
    .map(hashServiceName)
    .filter((hash) => !assigned.has(hash));
  for (const hash of hashes) {
    const index = hash % primaryColorCount;
    if (unusedIndexes.delete(index)) indexes.set(hash, index);
  }
  for (const hash of hashes) {
    const [index] = unusedIndexes;
    if (index === undefined || indexes.has(hash)) continue;
    unusedIndexes.delete(index);
    indexes.set(hash, index);
  }
  return indexes;
}

const getColorSlot = () => createStorageSlot<[hash: number, index: number][]>(`colors ${getTenant() ?? ''}`, 'session');

/** Returns the assignment that any tab stored last. */
function readStoredColors(): ColorIndexes {
  const stored = getColorSlot().read();
  return Array.isArray(stored) ? new Map(stored) : assignedColors.peek();
}

/** Returns the colors of all services. An older service keeps its stored color, unless an active one has taken it. */
export function mergeColorIndexes(
  active: ColorIndexes,
  stored: ColorIndexes,
  olderServices: Iterable<string>,
): ColorIndexes {
  const takenIndexes = new Set(active.values());
  const kept = [...stored].filter(([hash, index]) => !active.has(hash) && !takenIndexes.has(index));
  return assignColorIndexes(olderServices, new Map([...active, ...kept]));
}

/** Null until the active services are known. */
let activeIndexes: ColorIndexes | null = null;
/** The services that views have shown without an assigned color. */
const unassignedServices = new Set<string>();

function publishColors(): void {
  if (activeIndexes === null) return;
  const indexes = mergeColorIndexes(activeIndexes, readStoredColors(), unassignedServices);
  const json = JSON.stringify([...indexes]);
  // Avoid redrawing every chart and row if nothing has changed.
  if (json !== JSON.stringify([...assignedColors.peek()])) assignedColors.value = indexes;
  getColorSlot().write([...indexes]);
}

function addUnassignedService(service: string): void {
  if (unassignedServices.has(service) || unassignedServices.size >= 2 * paletteSize) return;
  unassignedServices.add(service);
  queueMicrotask(publishColors);
}

/** Returns false if the list of services was unavailable or incomplete. */
async function refreshColors(): Promise<boolean> {
  // The views send their own requests and report failures.
  const rates = await getJson<CallRates>('/api/v1/services', { step: hourMs }).catch(() => null);
  if (rates === null) return false;
  const isComplete = rates.summarisedFrom == null;
  if (!isComplete && assignedColors.peek().size > 0) return false;
  activeIndexes = assignColorIndexes(rates.series.map(({ name }) => name));
  publishColors();
  return isComplete;
}

async function refreshWithRetries(): Promise<void> {
  for (let delayMs = 1_000; !(await refreshColors()) && delayMs < pollIntervalMs / 4; delayMs *= 2) {
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    if (document.hidden) return;
  }
}

export function startColorAssignment(): void {
  assignedColors.value = readStoredColors();
  colorHooks.onUnassigned = addUnassignedService;
  void refreshWithRetries();
  setInterval(() => document.hidden || void refreshColors(), pollIntervalMs);
}

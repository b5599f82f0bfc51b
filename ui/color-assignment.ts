/**
 * Assigns distinct colors to the services that were active in the last hour. The assignment depends only on the set of
 * names, so every browser and every view shows the same colors. Other services are colored by a hash of their name.
 */
import { hourMs } from '../src/common/units.ts';
import { getJson } from './api.ts';
import { assignedColors, hashServiceName, paletteSize } from './colors.ts';
import { tokenVersion } from './token.ts';

/** The palette starts with this many well-separated colors. The rest are used only when these run out. */
const primaryColorCount = 10;
const pollIntervalMs = 60_000;

/**
 * Maps services to palette indexes. Each service prefers the primary color that its name hashes to. Collisions are
 * resolved in a second pass, so that they never displace a service that has its preferred color.
 */
export function assignColorIndexes(services: readonly string[]): Map<string, number> {
  const indexes = new Map<string, number>();
  const unusedIndexes = new Set(Array.from({ length: paletteSize }, (_, index) => index));
  const sortedServices = [...new Set(services)].sort();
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

async function refreshColors(): Promise<void> {
  try {
    const { series } = await getJson<{ series: readonly { name: string }[] }>('/api/v1/services', { step: hourMs });
    const indexes = assignColorIndexes(series.map(({ name }) => name));
    // Avoid redrawing every chart and row if nothing has changed.
    if (JSON.stringify([...indexes]) !== JSON.stringify([...assignedColors.peek()])) assignedColors.value = indexes;
  } catch {
    // Keep the current colors. The views send their own requests and report failures.
  }
}

export function startColorAssignment(): void {
  tokenVersion.subscribe(() => void refreshColors());
  setInterval(() => document.hidden || void refreshColors(), pollIntervalMs);
}

/**
 * A layout is a routing policy with the names and weights of the writable cells, written as `trace:a=1,b=2`. Gateways
 * with the same layout agree on the home cell of every span.
 */
import type { RoutingPolicy } from '../config/gateway-flags.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import { createCellSelector, type WeightedCell } from './rendezvous-hash.ts';

export const formatLayout = (policy: RoutingPolicy, cells: readonly WeightedCell[]): string =>
  `${policy}:${cells
    .map(({ name, weight }) => `${name}=${weight}`)
    .toSorted()
    .join(',')}`;

/** Returns a function that names the home cell of a trace, or returns null if its spans could be in any cell. */
export function parseLayout(layout: string): (traceFingerprint: Fingerprint) => string | null {
  const cells = Array.from(layout.matchAll(/([\w.-]+)=([\d.]+)/g), ([, name = '', weight]) => ({
    name,
    weight: Number(weight),
  }));
  if (!layout.startsWith('trace:') || cells.length === 0) return () => null;
  const selectCell = createCellSelector(cells);
  return (traceFingerprint) => selectCell(traceFingerprint).name;
}

/** Fetches the call graph between services, for the map and its table. */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { getJson, type QueryParameters } from '../../api.ts';
import { fetchRates } from '../services/fetch-rates.ts';
import { trimRates } from '../services/rates.ts';

/** Response of `GET /api/v1/map` (docs/http.md). */
export interface ServiceMap {
  readonly nodes: readonly MapNode[];
  readonly edges: readonly MapEdge[];
  /** Whether the map is incomplete. */
  readonly more?: boolean;
}

/** Further attempts are unlikely to complete the map. */
const maxAttempts = 4;

/**
 * Repeats the request while the map is incomplete. The node resolves addresses to services by reading traces, which a
 * busy node cannot finish in one request. The node caches resolved addresses, so each response is more complete.
 * `onPartial` receives each incomplete response.
 */
export async function fetchUntilComplete<Result extends ServiceMap>(
  load: () => Promise<Result>,
  onPartial: (map: Result) => void,
): Promise<Result> {
  for (let attempt = 1; ; attempt += 1) {
    const map = await load();
    if (map.more !== true || attempt === maxAttempts) return map;
    onPartial(map);
  }
}

export interface ServiceMapWithStart extends ServiceMap {
  /** Start of the earliest calls, or null if there are none. */
  readonly firstMs: number | null;
}

/**
 * Fetches the map, and derives `firstMs` from the call rates. The map itself has only the times at which spans were
 * stored, which would overstate the rate of calls that arrived late.
 */
export async function fetchMap(
  period: QueryParameters,
  neighborhood: QueryParameters,
  signal: AbortSignal,
): Promise<ServiceMapWithStart> {
  const [map, rates] = await Promise.all([
    getJson<ServiceMap>('/api/v1/map', { ...period, ...neighborhood }, signal),
    fetchRates('/api/v1/services', period, signal),
  ]);
  return { ...map, firstMs: trimRates(rates, Date.now()).firstMs };
}

export const getEdgeKey = ({ from, to }: Pick<MapEdge, 'from' | 'to'>): string => JSON.stringify([from, to]);

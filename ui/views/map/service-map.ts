/** Fetches the call graph between services, for the map and its table. */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { getJson, type QueryParameters } from '../../api.ts';
import { getEffectivePeriod, type ViewPeriod } from '../../shared/period.ts';
import { fetchRates } from '../services/fetch-rates.ts';
import { getCoveredMs, isComplete, trimRates } from '../services/rates.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { formatCount, pluralize } from '../../format.ts';

/** Response of `GET /api/v1/map` (docs/http.md). */
export interface ServiceMap {
  readonly nodes: readonly MapNode[];
  readonly edges: readonly MapEdge[];
  /** Whether the map is incomplete. */
  readonly more?: boolean;
  /** The time in ms from which the counts are complete, or null if all of them are. */
  readonly summarisedFrom?: number | null;
  readonly hasExpired?: boolean;
  /** How many spans were read to find the calls that only their parent spans identify. */
  readonly sample?: { readonly spans: number; readonly of: number };
}

/** A sampled map can lack edges, even if those that it has are exact. */
export const isSampledMap = ({ sample }: ServiceMap): boolean => sample !== undefined && sample.spans < sample.of;

/** Returns `a sample of 6 of 256 spans`. */
export const describeMapSample = ({ sample }: ServiceMap): string =>
  `a sample of ${formatCount(sample?.spans ?? 0)} of ${pluralize(sample?.of ?? 0, 'span')}`;

export const fetchServiceMap = async (parameters: QueryParameters, signal: AbortSignal): Promise<ServiceMap> =>
  dropApportionedErrors(await getJson<ServiceMap>('/api/v1/map', parameters, signal));

/**
 * If several services share an address, an estimate can divide that address's errors among them in proportion to their
 * traffic, which blames the healthy ones too. The edge into the address keeps the exact count.
 */
export function dropApportionedErrors(map: ServiceMap): ServiceMap {
  const addresses = new Set(map.nodes.filter(({ kind }) => kind === 'outside').map(({ name }) => name));
  return {
    ...map,
    // `about` marks an edge whose counts are estimates.
    edges: map.edges.map((edge) => (edge.about === true && addresses.has(edge.from) ? { ...edge, errors: 0 } : edge)),
  };
}

/**
 * Returns the number of calls that a service received from callers that are not on the map. This is the difference
 * between two counts, so it is reported as 0 unless both are exact.
 */
export function countUnattributedCalls(map: ServiceMap, service: string): number {
  const isExact =
    isComplete(map) && map.edges.every(({ to, about: isEstimate }) => to !== service || isEstimate !== true);
  return isExact ? (map.nodes.find(({ name }) => name === service)?.otherCalls ?? 0) : 0;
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

export interface TimedServiceMap extends ServiceMap {
  /** The time over which the calls arrived. */
  readonly periodSeconds: number;
  /** For example, `since 14:20`. */
  readonly periodLabel: string;
}

/**
 * Fetches the map, and derives its period from the call rates. The map itself has only the times at which spans were
 * stored, which would overstate the rate of calls that arrived late.
 */
export async function fetchMap(
  period: ViewPeriod,
  neighborhood: QueryParameters,
  signal: AbortSignal,
): Promise<TimedServiceMap> {
  const [map, untrimmedRates] = await Promise.all([
    fetchServiceMap({ ...period.getParameters(), ...neighborhood }, signal),
    fetchRates('/api/v1/services', period.getParameters(), signal),
  ]);
  const rates = trimRates(untrimmedRates, getServerTimeMs(), period);
  return {
    ...map,
    hasExpired: untrimmedRates.hasExpired === true,
    periodSeconds: (rates.firstMs === null ? period.durationMs : getCoveredMs(rates)) / 1_000,
    periodLabel: getEffectivePeriod(period, rates.firstMs).label,
  };
}

export const getEdgeKey = ({ from, to }: Pick<MapEdge, 'from' | 'to'>): string => JSON.stringify([from, to]);

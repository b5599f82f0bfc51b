/** Fetches the call graph between services, for the map and its table. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { getJson, type QueryParameters } from '../../api.ts';
import { getLongJson, type QueryControl } from '../../long-query.ts';
import { getEffectivePeriod, type ViewPeriod } from '../../shared/period.ts';
import { fetchRates } from '../services/fetch-rates.ts';
import { type CallRates, getCoveredMs, isComplete, trimRates } from '../services/rates.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { formatCount, pluralize } from '../../format.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** Response of `GET /api/v1/map` (docs/http.md). */
export interface ServiceMap extends ApiResponse<'getServiceMap'> {
  readonly hasExpired?: boolean;
}

/** A sampled map can lack edges, even if those that it has are exact. */
export const isSampledMap = ({ sample }: ServiceMap): boolean => sample.spans < sample.of;

/** Returns `a sample of 6 of 256 spans`. */
export const describeMapSample = ({ sample }: ServiceMap): string =>
  `a sample of ${formatCount(sample.spans)} of ${pluralize(sample.of, 'span')}`;

export const isExactMap = (map: ServiceMap): boolean =>
  isComplete(map) && !isSampledMap(map) && map.edges.every(({ about }) => about !== true);

/** A quick map of a large time range is an estimate. A full one reads all spans, in a long query. */
type MapScan = 'quick' | 'full';

export async function fetchServiceMap(
  parameters: QueryParameters,
  control: QueryControl,
  scan: MapScan,
): Promise<ServiceMap> {
  return dropApportionedErrors(
    await (scan === 'quick'
      ? getJson<ServiceMap>('/api/v1/map', parameters, control.signal)
      : getLongJson<ServiceMap>('/api/v1/map', parameters, control)),
  );
}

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
  control: QueryControl,
  scan: MapScan,
): Promise<TimedServiceMap> {
  const rates = await fetchRates('/api/v1/services', period.getParameters(), control);
  const parameters = { ...period.getParameters(), ...neighborhood };
  return addPeriod(await fetchServiceMap(parameters, control, scan), rates, period);
}

function addPeriod(map: ServiceMap, untrimmedRates: CallRates, period: ViewPeriod): TimedServiceMap {
  const rates = trimRates(untrimmedRates, getServerTimeMs(), period);
  return {
    ...map,
    hasExpired: map.hasExpired === true || untrimmedRates.hasExpired === true,
    periodSeconds: (rates.firstMs === null ? period.durationMs : getCoveredMs(rates)) / 1_000,
    periodLabel: getEffectivePeriod(period, rates.firstMs).label,
  };
}

export const getEdgeKey = ({ from, to }: Pick<MapEdge, 'from' | 'to'>): string => JSON.stringify([from, to]);

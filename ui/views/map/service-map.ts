/** Fetches the call graph between services, for the map and its table. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { hasGap, isPermanentGap } from '../../../src/common/gaps.ts';
import { buildRequestPath, type QueryParameters } from '../../api.ts';
import { type QueryControl, runLongQuery } from '../../long-query.ts';
import { getEffectivePeriod, type ViewPeriod } from '../../shared/period.ts';
import { fetchRates } from '../services/fetch-rates.ts';
import { type CallRates, getCoveredMs, isComplete, trimRates } from '../services/rates.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** Response of `GET /api/v1/map` (docs/http.md). */
export interface ServiceMap extends ApiResponse<'getServiceMap'> {
  readonly hasExpired?: boolean;
  /** Whether calls may be missing, because a gateway could not join spans that are in different cells. */
  readonly hasSplitTraces?: boolean;
}

/** Whether the map has every call. Only then can a view state that there was no such call, or no failure. */
export const isCompleteMap = (map: ServiceMap): boolean => isComplete(map) && map.hasSplitTraces !== true;

export const splitTracesNotice = 'Calls may be missing, because some traces have spans in several cells.';

export async function fetchServiceMap(parameters: QueryParameters, control: QueryControl): Promise<ServiceMap> {
  const { body, gaps } = await runLongQuery<ServiceMap>(buildRequestPath('/api/v1/map', parameters), control);
  return { ...body, hasExpired: gaps.some(isPermanentGap), hasSplitTraces: hasGap(gaps, 'split-traces') };
}

/** Returns the number of calls that a service received from callers that are not on the map. */
export const countUnattributedCalls = ({ nodes }: ServiceMap, service: string): number =>
  nodes.find(({ name }) => name === service)?.otherCalls ?? 0;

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
): Promise<TimedServiceMap> {
  const rates = await fetchRates('/api/v1/services', period.getParameters(), control);
  const parameters = { ...period.getParameters(), ...neighborhood };
  return addPeriod(await fetchServiceMap(parameters, control), rates, period);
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

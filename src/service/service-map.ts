/**
 * Builds the service map from call statistics. Nodes and gateways share this code, and each supplies its own source of
 * statistics.
 */
import { addressGrouping, type CallRatesResult, type Grouping } from '../query/statistics/call-rates.ts';
import type { SampledCallGraph } from '../query/service-map/call-graph.ts';
import {
  type Neighborhood,
  findDependencies,
  type MapDependency,
  buildServiceMap,
  type ServiceMapResult,
} from '../query/service-map/service-map-builder.ts';
import { createHourlySteps, type TimeSteps } from '../query/time/time-steps.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { Consistency, AggregationResult } from './views/consistency.ts';

export interface CompletedDependencies {
  readonly dependencies: readonly MapDependency[];
  /** Whether the time ran out first. */
  readonly isTruncated: boolean;
}

interface ServiceMapSources {
  readonly statistics: {
    computeCallRates(
      consistency: Consistency | null,
      steps: TimeSteps,
      grouping: Grouping,
    ): Promise<AggregationResult<CallRatesResult>>;
    findUnaddressedCalls(
      consistency: Consistency | null,
      time: TimeRangeNs,
    ): Promise<AggregationResult<SampledCallGraph>>;
  };
  /** Adds the backends that the call graph cannot have. `steps` are those of the dependencies' series. */
  readonly completeDependencies?: (
    dependencies: readonly MapDependency[],
    steps: TimeSteps,
  ) => Promise<CompletedDependencies>;
}

export async function readServiceMap(
  { statistics, completeDependencies }: ServiceMapSources,
  consistency: Consistency | null,
  time: TimeRangeNs,
  neighborhood: Neighborhood,
): Promise<AggregationResult<ServiceMapResult>> {
  const hourlySteps = createHourlySteps(time);
  const [{ result: rates, ...freshness }, { result }] = await Promise.all([
    statistics.computeCallRates(consistency, hourlySteps, addressGrouping),
    statistics.findUnaddressedCalls(consistency, time),
  ]);
  const { sample, firstMs, ...unaddressedGraph } = result;
  const found = findDependencies(rates.series, unaddressedGraph.backends);
  const { dependencies = found, isTruncated = false } = (await completeDependencies?.(found, hourlySteps)) ?? {};
  const { hasMore, ...map } = buildServiceMap(rates.series, dependencies, unaddressedGraph, neighborhood);
  const moreFlag = hasMore || isTruncated || rates.more === true ? { more: true as const } : {};
  return { result: { ...map, sample, firstMs, summarisedFrom: rates.summarisedFrom, ...moreFlag }, ...freshness };
}

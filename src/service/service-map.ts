/**
 * Builds the service map from call statistics. Nodes and gateways share this code, and each supplies its own source of
 * statistics.
 */
import { limits } from '../common/limits.ts';
import { hourMs, nsPerMs } from '../common/units.ts';
import { addressGrouping, type CallRatesResult, type Grouping } from '../query/statistics/call-rates.ts';
import type { CalleeResolver } from '../query/analysis/callee-resolver.ts';
import type { Callee } from '../query/analysis/call-graph.ts';
import type { SampledCallGraph } from '../query/analysis/call-graph-sampler.ts';
import {
  type Neighborhood,
  findDependencies,
  hasExactBackends,
  type MapDependency,
  type ResolvedDependency,
  buildServiceMap,
  type ServiceMapResult,
  buildDependencyCondition,
} from '../query/analysis/service-map-builder.ts';
import { formatQuery } from '../query/language/format-query.ts';
import type { TimeSteps } from '../query/scan/time-steps.ts';
import type { TimeRangeNs } from '../query/time-range.ts';
import type { Visibility } from '../query/visibility.ts';
import type { Consistency, AggregationResult } from './views/consistency.ts';
import type { SearchService } from './searches.ts';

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
  readonly searches: Pick<SearchService, 'withSearchView'>;
  readonly calleeResolver: Pick<CalleeResolver, 'getCached' | 'resolve'>;
  /** True if the cache survives deletions. Cached callees are then used only while all their services have spans. */
  readonly shouldValidateCache?: boolean;
  readonly visibility: Visibility;
}

const maxSteps = 100;
const searchConcurrency = 4;

export async function readServiceMap(
  sources: ServiceMapSources,
  consistency: Consistency | null,
  time: TimeRangeNs,
  neighborhood: Neighborhood,
): Promise<AggregationResult<ServiceMapResult>> {
  const hourlySteps = toHourlySteps(time);
  const { statistics } = sources;
  const [{ result: rates, ...freshness }, { result }] = await Promise.all([
    statistics.computeCallRates(consistency, hourlySteps, addressGrouping),
    statistics.findUnaddressedCalls(consistency, time),
  ]);
  const { sample, firstMs, ...unaddressedGraph } = result;
  const { resolved, isTruncated } = await resolveCallees(
    findDependencies(rates.series, unaddressedGraph.backends),
    { steps: hourlySteps, services: new Set(rates.series.map(({ name }) => name)) },
    sources,
    consistency,
  );
  const { hasMore, ...map } = buildServiceMap(rates.series, resolved, unaddressedGraph, neighborhood);
  const moreFlag = hasMore || isTruncated || rates.more === true ? { more: true as const } : {};
  return { result: { ...map, sample, firstMs, summarisedFrom: rates.summarisedFrom, ...moreFlag }, ...freshness };
}

/**
 * Finds the services behind the address of each edge. A search must wait for a permit, so none is started if all
 * callees are known from the call graph or cached.
 */
async function resolveCallees(
  dependencies: readonly MapDependency[],
  { steps, services }: { readonly steps: TimeSteps; readonly services: ReadonlySet<string> },
  { searches, calleeResolver, shouldValidateCache = false, visibility }: ServiceMapSources,
  consistency: Consistency | null,
): Promise<{ readonly resolved: readonly ResolvedDependency[]; readonly isTruncated: boolean }> {
  const isAbsent = ({ service }: Callee): boolean => service !== null && !services.has(service);
  const discardIfOutdated = (callees: readonly Callee[] | undefined): readonly Callee[] | undefined =>
    shouldValidateCache && callees?.some(isAbsent) === true ? undefined : callees;
  const entries = dependencies.map((dependency) => {
    const spanCondition = buildDependencyCondition(dependency);
    const activeHours = listActiveRanges(dependency, steps);
    const dependencyKey = formatQuery({ traces: { kind: 'some', spans: spanCondition }, lastMs: null });
    return {
      dependency,
      dependencyKey,
      calls: { spans: spanCondition, hours: activeHours },
      callees: hasExactBackends(dependency)
        ? dependency.backends
        : discardIfOutdated(calleeResolver.getCached(dependencyKey, activeHours, visibility)),
    };
  });
  const getResolved = (): ResolvedDependency[] =>
    entries.map(({ dependency, callees = [] }) => ({ ...dependency, callees }));
  const unresolvedEntries = entries.filter(({ callees }) => callees === undefined);
  if (unresolvedEntries.length === 0) return { resolved: getResolved(), isTruncated: false };
  const { isTruncated } = await searches.withSearchView(limits.searchStreamMs, consistency, async (options) => {
    for (let index = 0; index < unresolvedEntries.length; index += searchConcurrency)
      await Promise.all(
        unresolvedEntries.slice(index, index + searchConcurrency).map(async (entry) => {
          entry.callees = await calleeResolver.resolve(entry.dependencyKey, entry.calls, options);
        }),
      );
    return { isTruncated: options.clock.monotonicMs() >= options.deadlineMs };
  });
  return { resolved: getResolved(), isTruncated };
}

/** Returns steps of one hour, or of several hours for a long range. Only the spans within `time` are counted. */
function toHourlySteps(time: TimeRangeNs): TimeSteps {
  const [firstMs, lastMs] = [Number(time.fromNs / nsPerMs), Number(time.toNs / nsPerMs)];
  const fromMs = hourMs * Math.floor(firstMs / hourMs);
  const stepMs = hourMs * Math.ceil((lastMs + 1 - fromMs) / hourMs / maxSteps);
  return { fromMs, stepMs, count: Math.ceil((lastMs + 1 - fromMs) / stepMs), time };
}

function listActiveRanges({ series: { calls } }: MapDependency, { fromMs, stepMs }: TimeSteps): TimeRangeNs[] {
  const getStepStartNs = (step: number): bigint => BigInt(fromMs + stepMs * step) * nsPerMs;
  return calls
    .flatMap((count, step) =>
      count === 0 ? [] : { fromNs: getStepStartNs(step), toNs: getStepStartNs(step + 1) - 1n },
    )
    .toReversed();
}

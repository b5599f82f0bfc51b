/**
 * Finds the services behind an address if the two spans of its calls are in different cells, where no cell can join
 * them. The gateway reads a few of those traces whole, and joins them itself.
 */
import { limits } from '../../common/limits.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { CallGraphSum, markEstimate } from '../../query/service-map/call-graph-merge.ts';
import {
  type BackendCalls,
  CallGraphBuilder,
  type JoinedCalls,
  scaleCallMetrics,
} from '../../query/service-map/call-graph.ts';
import {
  buildDependencyCondition,
  findDependencies,
  hasExactBackends,
  type MapDependency,
} from '../../query/service-map/service-map-builder.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';
import { getStepRange, toStepGrid } from '../../query/time/step-grid.ts';
import type { TimeSteps } from '../../query/time/time-steps.ts';
import { search, type SearchOptions } from '../../query/search/search.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../../query/time/time-range.ts';
import type { CompletedDependencies } from '../../service/service-map.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import type { FederatedSearchService } from './federated-searches.ts';

interface SplitCallRequest {
  readonly steps: TimeSteps;
  readonly consistency: Consistency | null;
  readonly nowMs: number;
}

/** An address may be served by two services in equal parts. Fewer traces would often miss one of the two. */
const tracesPerAddress = 8;
/** The callee's spans arrive slightly later than the caller's, so older calls are preferred. */
const lateSpanGraceMs = 2 * minuteMs;
const searchConcurrency = 4;

/** A database or a broker needs no second span. */
const mayBeSplit = (dependency: MapDependency): boolean =>
  dependency.backends.length === 0 ||
  (!hasExactBackends(dependency) &&
    dependency.backends.some(({ service, database, broker }) => (service ?? database ?? broker) === null));

export async function findSplitCalls(
  dependencies: readonly MapDependency[],
  request: SplitCallRequest,
  searches: Pick<FederatedSearchService, 'withSearchView'>,
): Promise<CompletedDependencies> {
  const pending = dependencies.filter(mayBeSplit);
  // A search must wait for a permit.
  if (pending.length === 0) return { dependencies, isTruncated: false };
  return searches.withSearchView(limits.searchStreamMs, request.consistency, async (options) => {
    const isPastDeadline = (): boolean => options.clock.monotonicMs() >= options.deadlineMs;
    const completed = new Map<MapDependency, MapDependency>();
    const complete = async (dependency: MapDependency): Promise<void> => {
      const backends = await joinSampleTraces(dependency, request, options);
      // The cells have seen more calls, so their counts are better unless they lack a service.
      const known = new Set(dependency.backends.map(({ service }) => service));
      if (known.size === 0 || backends.some(({ service }) => service !== null && !known.has(service)))
        completed.set(dependency, { ...dependency, backends: addMissingServices(backends, dependency.backends) });
    };
    while (pending.length > 0 && !isPastDeadline())
      await Promise.all(pending.splice(0, searchConcurrency).map(complete));
    return { dependencies: dependencies.map((item) => completed.get(item) ?? item), isTruncated: isPastDeadline() };
  });
}

/** A service that only the cells found is too rare for the traces, so it counts as one of their calls. */
const addMissingServices = (backends: readonly BackendCalls[], ofCells: readonly BackendCalls[]): BackendCalls[] => [
  ...backends,
  ...ofCells
    .filter(({ service }) => service !== null && backends.every((backend) => backend.service !== service))
    .map((backend) => ({ ...backend, ...scaleCallMetrics(backend, 1 / backend.calls) })),
];

async function joinSampleTraces(
  dependency: MapDependency,
  request: SplitCallRequest,
  options: SearchOptions,
): Promise<readonly BackendCalls[]> {
  const traces = { kind: 'some', spans: buildDependencyCondition(dependency) } as const;
  const sum = new CallGraphSum();
  for (const time of listSearchRanges(dependency, request)) {
    const calls = new Map<string, JoinedCalls>();
    const visit = function* (traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
      const builder = new CallGraphBuilder(request.steps.time);
      yield* builder.addTrace(spans);
      calls.set(traceId, builder.result());
    };
    // A search can visit more traces than it returns.
    for await (const { traceId } of search(
      { traces, time, limit: tracesPerAddress, after: null },
      { ...options, visit },
    ))
      await options.executor.run(sum.add(calls.get(traceId) as JoinedCalls));
    if (calls.size > 0) break;
  }
  const [{ backends }] = findDependencies([dependency.series], sum.result().backends) as [MapDependency];
  return backends.map(markEstimate);
}

/** Returns the parts of the two newest steps with calls that are past the grace period, and then the newest step. */
function listSearchRanges({ series }: MapDependency, { steps, nowMs }: SplitCallRequest): TimeRangeNs[] {
  const grid = toStepGrid(steps);
  const settled = { fromNs: 0n, toNs: BigInt(Math.floor(nowMs - lateSpanGraceMs)) * nsPerMs };
  const newest = series.calls.flatMap((count, step) => (count === 0 ? [] : getStepRange(grid, step))).toReversed();
  return [...newest.slice(0, 2).map((range) => intersectTimeRanges(range, settled)), ...newest.slice(0, 1)].filter(
    ({ fromNs, toNs }) => fromNs <= toNs,
  );
}

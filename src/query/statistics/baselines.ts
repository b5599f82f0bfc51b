/**
 * Latency baselines per operation, against which slow calls are compared. They come from rollups, so only span labels
 * can select the operations, and the time range is extended to whole minutes.
 */
import {
  type DurationHistogram,
  HistogramAccumulator,
  mergeDurations,
  computeQuantileNs,
} from '../../common/duration-histogram.ts';
import type { CountAccuracy, OperationBaseline } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import { getDistinguishingAddress } from '../../otlp/peer-address.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import { formatSpanQuery } from '../language/format-query.ts';
import { spanKinds } from '../language/keywords.ts';
import { everySpan, type SpanCondition, type TraceCondition, matchName } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { computeCompleteFromMs } from '../rollups/rollups.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../time/time-range.ts';
import { aggregate } from '../aggregators/aggregate.ts';
import type { Aggregation, Aggregator, Group, SpanClass, SpanSummary } from '../aggregators/aggregator.ts';
import { mergeByKey, mergeMoreFlags, mergeSummarisedFrom, toMoreFlag, type RollupCoverage } from '../merge.ts';
import { toCountBounds, getMaxDuplicates } from '../count-bounds.ts';
import { getClassLabels, labelProjection, labelScopeKeys, roundLikeRollups } from '../rollups/span-labels.ts';

const maxListedOperations = 200;

interface BaselineAccumulator extends OperationBaseline {
  calls: number;
  readonly fineDurations: HistogramAccumulator;
}

interface Baselines {
  readonly operations: readonly OperationBaseline[];
  /** The durations of all calls that can match, including those of unlisted operations. */
  readonly all: DurationHistogram;
  readonly hasMore: boolean;
}

export interface BaselinesResult extends RollupCoverage, TimeRangeMs, Omit<Baselines, 'hasMore'> {
  readonly counted: CountAccuracy;
}

export const baselineAggregation: Aggregation<
  { readonly time: TimeRangeMs; readonly query: TraceCondition },
  Baselines,
  BaselinesResult
> = {
  create: ({ query }) => new BaselineAggregator(query),
  merge(results, { time }) {
    const { fromMs, toMs } = results[0] ?? time;
    return { fromMs, toMs, ...mergeBaselines(results) };
  },
};

/** Covers every minute that `time` touches. Throws a PatternError if the query has an invalid or oversized pattern. */
export async function computeBaselines(
  view: ReadView,
  time: TimeRangeMs,
  query: TraceCondition,
): Promise<BaselinesResult> {
  const range = {
    fromMs: Math.floor(time.fromMs / minuteMs) * minuteMs,
    toMs: Math.ceil(time.toMs / minuteMs) * minuteMs,
  };
  const request = { condition: everySpan, grid: toSingleStepGrid(toTimeRangeNs(range)) };
  const result = await aggregate(view, request, () => baselineAggregation.create({ time, query }));
  const { operations, all, hasMore, counted } = result;
  const summarisedFrom = computeCompleteFromMs(result.uncountedWindows);
  return { ...range, operations, all, counted, summarisedFrom, ...toMoreFlag(hasMore) };
}

/** Merges the baselines of several cells. All results must cover the same time range. */
function mergeBaselines(results: readonly BaselinesResult[]): Omit<BaselinesResult, 'fromMs' | 'toMs'> {
  const mergedOperations = mergeByKey(
    results.flatMap(({ operations }) => operations),
    toOperationKey,
    (a, b) => ({ ...a, calls: a.calls + b.calls, fineDurations: mergeDurations([a.fineDurations, b.fineDurations]) }),
  );
  const operations = selectBusiest(mergedOperations);
  const all = mergeDurations(results.map((result) => result.all));
  return {
    operations,
    all,
    counted: toCountBounds(sumCounts(all.counts), sumCounts(results.map(getMaxDuplicates))),
    summarisedFrom: mergeSummarisedFrom(results),
    ...mergeMoreFlags(results, operations.length < mergedOperations.length),
  };
}

interface OperationGroup extends Group {
  /** Null if the operation cannot be listed. */
  readonly operation: Omit<OperationBaseline, 'calls' | 'fineDurations'> | null;
}

class BaselineAggregator implements Aggregator<Baselines, OperationGroup> {
  readonly projection = labelProjection;
  readonly scopeKeys = labelScopeKeys;
  readonly measure = 'durations';
  spanCount = 0;
  readonly #pruner: Pruner;
  readonly #operations = new Map<string, BaselineAccumulator>();
  readonly #allDurations = new HistogramAccumulator();
  #hasUnlistedOperations = false;

  constructor(query: TraceCondition) {
    this.#pruner = compilePruner(getPrimarySpanCondition(query));
  }

  classify(spans: SpanClass): OperationGroup | null {
    const labels = getClassLabels(spans);
    if (labels !== null && this.#pruner.evaluate(labels) === false) return null;
    if (labels === null || labels.isOverflow || labels.isTruncated) return { key: '', operation: null };
    const { service, operation: name, to } = labels;
    const operation = { service, name, kind: spanKinds[labels.kind] ?? 'unknown', to };
    return { key: toOperationKey(operation), operation };
  }

  add({ key, operation }: OperationGroup, _step: number, spans: SpanSummary): void {
    const durations = roundLikeRollups(spans);
    this.spanCount += spans.count;
    this.#allDurations.add(durations);
    let accumulator = this.#operations.get(key);
    if (accumulator === undefined && operation !== null && this.#operations.size < limits.statisticsSeriesMax)
      this.#operations.set(key, (accumulator = { ...operation, calls: 0, fineDurations: new HistogramAccumulator() }));
    if (accumulator === undefined) this.#hasUnlistedOperations = true;
    else {
      accumulator.calls += spans.count;
      accumulator.fineDurations.add(durations);
    }
  }

  result(): Baselines {
    const hasMore = this.#hasUnlistedOperations || this.#operations.size > maxListedOperations;
    return { operations: selectBusiest([...this.#operations.values()]), all: this.#allDurations, hasMore };
  }
}

const toOperationKey = ({ service, name, kind, to }: Omit<OperationBaseline, 'calls' | 'fineDurations'>): string =>
  [service, name, kind, to].join('\0');

/** Returns the operations to list, in descending order of call count. */
const selectBusiest = (operations: readonly OperationBaseline[]): OperationBaseline[] =>
  operations
    .filter(({ calls }) => calls > 0)
    .toSorted((a, b) => b.calls - a.calls || (toOperationKey(a) < toOperationKey(b) ? -1 : 1))
    .slice(0, maxListedOperations);

/** With fewer calls than this, the slowest 5% would be less than one call. */
const minCallsForThreshold = 20;
const slowQuantile = 0.95;

/**
 * Builds a condition that matches calls slower than the p95 of their operation and called address. Each address gets
 * its own threshold, because all requests to a slow server are slow. `operations` must list the busiest first. A
 * gateway sends the condition to its cells as a query string, so the operations that exceed a length limit are dropped.
 */
export function buildSlowCallCondition(operations: readonly OperationBaseline[]): SpanCondition {
  const operationsWithKnownKind = operations.filter(({ kind }) => spanKinds.some((kindName) => kindName === kind));
  const byName = Map.groupBy(operationsWithKnownKind, ({ service, name, kind }) =>
    toOperationKey({ service, name, kind, to: '' }),
  );
  const slowCallConditions: SpanCondition[] = [];
  let queryLength = 0;
  const groups = [...byName.values()].flatMap((operationBaselines) => {
    const byAddress = Map.groupBy(operationBaselines, ({ name, to }) => getDistinguishingAddress(name, to));
    return Array.from(byAddress, ([address, baselines]) => ({
      baselines,
      addressConditions: buildAddressConditions(address, [...byAddress.keys()]),
    }));
  });
  for (const { baselines, addressConditions } of groups) {
    const [{ service, name, kind }] = baselines as [OperationBaseline, ...OperationBaseline[]];
    const durations = mergeDurations(baselines.map(({ fineDurations }) => fineDurations));
    const thresholdNs = computeQuantileNs(durations, slowQuantile);
    if (
      thresholdNs === null ||
      sumCounts(durations.counts) < minCallsForThreshold ||
      durations.longestNs <= thresholdNs
    )
      continue;
    const condition: SpanCondition = {
      kind: 'and',
      operands: [
        matchName('service', service),
        matchName('operation', name),
        { kind: 'span-kind', value: spanKinds.findIndex((kindName) => kindName === kind) },
        ...addressConditions,
        { kind: 'duration', operator: '>', ns: BigInt(thresholdNs) },
      ],
    };
    queryLength += formatSpanQuery(condition).length;
    if (queryLength > limits.suggestedQueryCharactersMax) break;
    slowCallConditions.push(condition);
  }
  return { kind: 'or', operands: slowCallConditions };
}

/** Distinguishes calls to `address` from those to the other `addresses`. An empty address selects the remainder. */
function buildAddressConditions(address: string, addresses: readonly string[]): readonly SpanCondition[] {
  if (addresses.length === 1) return [];
  if (address !== '') return [matchName('to', address)];
  return addresses.filter((other) => other !== '').map((other) => ({ kind: 'not', operands: matchName('to', other) }));
}

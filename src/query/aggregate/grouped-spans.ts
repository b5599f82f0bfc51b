/**
 * Groups the spans that match a query by a field or an attribute, and reports the counts, errors and durations of each
 * group.
 */
import { fineBucketCount, toFineBucket } from '../../common/duration-buckets.ts';
import {
  type DurationHistogram,
  HistogramAccumulator,
  mergeDurations,
  scaleHistogram,
  toSingleValueHistogram,
} from '../../common/duration-histogram.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { statusCode as statusCodes } from '../../otlp/constants.ts';
import { type SpanFields, statusTag } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import { toDurationHistogram, countRollupSpans, sumCounts, computeMaxSeries, addToCount } from '../counts.ts';
import { replacementCharacter } from '../filter/summary-predicates.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { GroupKey } from '../language/group-key.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { BatchVisitor } from '../scan/pack-scan.ts';
import type { SpanBatchTimes } from '../scan/span-times.ts';
import { findStepIndex, type TimeSteps } from '../scan/time-steps.ts';
import { aggregate, type Aggregated, type Aggregator } from './aggregate.ts';
import {
  type SpanGroupValues,
  createGroupValueReader,
  type GroupValueReader,
  fieldsLostInOverflow,
  getLabelValue,
} from './group-values.ts';
import {
  addCounts,
  compareStrings,
  mergeByKey,
  mergeCountAccuracy,
  mergeMoreFlags,
  mergeSummarisedFrom,
  type RollupCoverage,
} from './merge.ts';
import { labelProjection } from './scanned-rollups.ts';
import { hasAttribute } from '../language/record-condition.ts';

export interface SpanSeries {
  /** The number of spans in each step. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** One histogram for the whole time range. */
  readonly fineDurations: DurationHistogram;
}

export interface SpanGroup extends SpanSeries {
  readonly value: string;
}

export interface SpanGroups {
  /** In descending order of size. */
  readonly groups: readonly SpanGroup[];
  /** The spans that have the attribute but are in none of the listed groups, or null if there are none. */
  readonly others: SpanSeries | null;
  /** The spans that lack the attribute, or null if there are none. */
  readonly without: SpanSeries | null;
  /** Whether the counts of a group may be too low. */
  readonly hasMore: boolean;
}

export interface GroupRequest {
  readonly key: GroupKey;
  readonly steps: TimeSteps;
  /** Maximum number of groups to list. */
  readonly limit: number;
}

/** Beyond this many distinct values, the smallest groups are folded into `others`. */
const maxDistinctValues = 20_000;

export interface SpanGroupsResult extends RollupCoverage, Omit<SpanGroups, 'hasMore'> {
  readonly counted: CountAccuracy;
}

export function groupSpans(
  view: ReadView,
  query: TraceCondition,
  groupRequest: GroupRequest,
): Promise<Aggregated<SpanGroups>> {
  const { key, steps } = groupRequest;
  const request = {
    condition: getPrimarySpanCondition(query),
    time: steps.time,
    steps,
    ...('attribute' in key && { needsSpans: true, visitedRecords: hasAttribute(key.attribute) }),
  };
  return aggregate(view, request, () => new GroupAggregator(groupRequest));
}

interface StepSpans {
  readonly step: number;
  readonly durations: DurationHistogram;
  readonly isError: boolean;
  readonly spanCount: number;
}

/** All zeros, except between a counter's first `add` and its `finish`. */
const bucketCounts = new Uint32Array(fineBucketCount);

/**
 * Builds the histogram of many durations by counting them in a dense array, which is faster than merging each one.
 * Counters share that array, so a counter must be finished before another is used.
 */
class DurationCounter {
  #firstBucket = fineBucketCount;
  #lastBucket = -1;
  #longestNs = 0;

  add(durationNs: number): void {
    const bucket = toFineBucket(durationNs);
    bucketCounts[bucket] = (bucketCounts[bucket] as number) + 1;
    this.#firstBucket = Math.min(this.#firstBucket, bucket);
    this.#lastBucket = Math.max(this.#lastBucket, bucket);
    if (durationNs > this.#longestNs) this.#longestNs = durationNs;
  }

  finish(): DurationHistogram {
    const buckets: number[] = [];
    const counts: number[] = [];
    for (let bucket = this.#firstBucket; bucket <= this.#lastBucket; bucket += 1) {
      if (bucketCounts[bucket] === 0) continue;
      buckets.push(bucket);
      counts.push(bucketCounts[bucket] as number);
      bucketCounts[bucket] = 0;
    }
    return { longestNs: this.#longestNs, buckets, counts };
  }
}

/** Accumulates the counts of one group. The steps are stored sparsely, because most groups have few spans. */
class SeriesAccumulator {
  spanCount = 0;
  readonly #calls = new Map<number, number>();
  readonly #errors = new Map<number, number>();
  readonly #durations = new HistogramAccumulator();

  add({ step, durations, isError, spanCount }: StepSpans): void {
    this.#addToStep(step, spanCount, isError);
    this.#durations.add(durations);
  }

  #addToStep(step: number, spanCount: number, isError: boolean): void {
    this.spanCount += spanCount;
    addToCount(this.#calls, step, spanCount);
    if (isError) addToCount(this.#errors, step, spanCount);
  }

  /** Adds the spans that start in one of the steps, and returns their number. */
  addTimes(times: SpanBatchTimes, steps: TimeSteps, isError: boolean): number {
    const countBefore = this.spanCount;
    const durations = new DurationCounter();
    // Consecutive spans usually start in the same step.
    let [runStep, runLength] = [-1, 0];
    for (let spanIndex = 0; spanIndex < times.length; spanIndex += 1) {
      const step = findStepIndex(steps, times.getStartMs(spanIndex));
      if (step < 0) continue;
      if (step !== runStep) {
        if (runLength > 0) this.#addToStep(runStep, runLength, isError);
        runStep = step;
        runLength = 0;
      }
      runLength += 1;
      durations.add(times.getDurationNs(spanIndex));
    }
    if (runLength > 0) this.#addToStep(runStep, runLength, isError);
    this.#durations.add(durations.finish());
    return this.spanCount - countBefore;
  }

  merge(other: SeriesAccumulator): void {
    this.spanCount += other.spanCount;
    this.#durations.add(other.#durations);
    for (const [step, spanCount] of other.#calls) addToCount(this.#calls, step, spanCount);
    for (const [step, spanCount] of other.#errors) addToCount(this.#errors, step, spanCount);
  }

  toSeries(stepCount: number, scale: number): SpanSeries {
    const applyScale = (spanCount = 0): number => Math.round(spanCount * scale);
    const toStepCounts = (counts: ReadonlyMap<number, number>): number[] =>
      Array.from({ length: stepCount }, (_, step) => applyScale(counts.get(step)));
    const fineDurations = scaleHistogram(this.#durations, scale);
    return { calls: toStepCounts(this.#calls), errors: toStepCounts(this.#errors), fineDurations };
  }
}

function hasSpanInSteps(times: SpanBatchTimes, steps: TimeSteps): boolean {
  for (let span = 0; span < times.length; span += 1) if (findStepIndex(steps, times.getStartMs(span)) >= 0) return true;
  return false;
}

export class GroupAggregator implements Aggregator<SpanGroups> {
  readonly #request: GroupRequest;
  readonly #reader: GroupValueReader;
  /** One entry per distinct set of values. A span usually has one value, but an array can give it several. */
  readonly #valueSets = new Map<string, { readonly values: readonly string[]; readonly sum: SeriesAccumulator }>();
  readonly #otherSpans = new SeriesAccumulator();
  readonly #spansWithoutAttribute = new SeriesAccumulator();
  readonly batchVisitor: BatchVisitor;
  hasMore = false;
  spanCount = 0;

  constructor(request: GroupRequest) {
    this.#request = request;
    this.#reader = createGroupValueReader(request.key);
    const { key, steps } = request;
    this.batchVisitor = {
      projection: 'field' in key ? labelProjection : { fieldTags: [statusTag], attributeKeys: [key.attribute] },
      addBatch: (scope, bytes, fields, times) => {
        if (!hasSpanInSteps(times, steps)) return;
        const accumulator = this.#getAccumulator(this.#reader.read(scope, bytes, fields));
        this.spanCount += accumulator.addTimes(times, steps, fields.statusCode === statusCodes.error);
      },
    };
  }

  addRollup(labels: RollupLabels, row: Rollup): void {
    const { key, steps } = this.#request;
    if (!('field' in key)) return;
    if (labels.isOverflow && fieldsLostInOverflow.has(key.field)) this.hasMore = true;
    const value = getLabelValue(key.field, labels);
    this.#add(value === null ? [] : [value], {
      step: findStepIndex(steps, row.minute * minuteMs),
      durations: toDurationHistogram(row),
      isError: labels.status === statusCodes.error,
      spanCount: countRollupSpans(row),
    });
  }

  addSpan(scope: BlockScope, bytes: Buffer, fields: SpanFields): void {
    const { startNs, durationNs, statusCode } = fields;
    this.#add(this.#reader.read(scope, bytes, fields), {
      step: findStepIndex(this.#request.steps, Number(startNs / nsPerMs)),
      durations: toSingleValueHistogram(durationNs),
      isError: statusCode === statusCodes.error,
      spanCount: 1,
    });
  }

  #add(values: SpanGroupValues, batch: StepSpans): void {
    if (batch.step < 0) return;
    this.spanCount += batch.spanCount;
    this.#getAccumulator(values).add(batch);
  }

  #getAccumulator(values: SpanGroupValues): SeriesAccumulator {
    if (values === null) return this.#spansWithoutAttribute;
    const [value] = values;
    if (value === undefined) return this.#otherSpans;
    if (this.#valueSets.size >= maxDistinctValues) this.#evictSmallGroups();
    // No value contains the replacement character (see group-values.ts), so it can separate them.
    const key = values.length === 1 ? value : values.toSorted().join(replacementCharacter);
    let entry = this.#valueSets.get(key);
    if (entry === undefined) this.#valueSets.set(key, (entry = { values, sum: new SeriesAccumulator() }));
    return entry.sum;
  }

  /** Folds the smaller half of the groups into `others`. */
  #evictSmallGroups(): void {
    this.hasMore = true;
    const entries = [...this.#valueSets].toSorted(([, a], [, b]) => a.sum.spanCount - b.sum.spanCount);
    for (const [key, { sum }] of entries.slice(0, maxDistinctValues / 2)) {
      this.#otherSpans.merge(sum);
      this.#valueSets.delete(key);
    }
  }

  /** A span with several values counts toward each of them, and toward `others` only if none of them is listed. */
  result(scale: number): SpanGroups {
    const { steps, limit } = this.#request;
    const spanCounts = new Map<string, number>();
    for (const { values, sum } of this.#valueSets.values())
      for (const value of values) addToCount(spanCounts, value, sum.spanCount);
    const valuesBySize = [...spanCounts].toSorted(
      ([a, countA], [b, countB]) => countB - countA || compareStrings(a, b),
    );
    const listedGroups = new Map(valuesBySize.slice(0, limit).map(([value]) => [value, new SeriesAccumulator()]));
    const others = new SeriesAccumulator();
    others.merge(this.#otherSpans);
    for (const { values, sum } of this.#valueSets.values()) {
      for (const value of values) listedGroups.get(value)?.merge(sum);
      if (!values.some((value) => listedGroups.has(value))) others.merge(sum);
    }
    const toOptionalSeries = (sum: SeriesAccumulator): SpanSeries | null =>
      sum.spanCount === 0 ? null : sum.toSeries(steps.count, scale);
    return {
      groups: Array.from(listedGroups, ([value, sum]) => ({ value, ...sum.toSeries(steps.count, scale) })),
      others: toOptionalSeries(others),
      without: toOptionalSeries(this.#spansWithoutAttribute),
      hasMore: this.hasMore,
    };
  }
}

/** Drops the other fields of a cell's response, such as a query that lists only that cell's values. */
const pickCounts = ({ calls, errors, fineDurations }: SpanSeries): SpanSeries => ({ calls, errors, fineDurations });

const addSeries = <Series extends SpanSeries>(a: Series, b: SpanSeries): Series => ({
  ...a,
  calls: addCounts(a.calls, b.calls),
  errors: addCounts(a.errors, b.errors),
  fineDurations: mergeDurations([a.fineDurations, b.fineDurations]),
});

const sumSeries = (list: readonly SpanSeries[]): SpanSeries | null =>
  list.length === 0 ? null : list.map(pickCounts).reduce((a, b) => addSeries(a, b));

/**
 * Merges the groups of several cells. Each result should list as many groups as its cell allows. A span with several
 * values counts in `others` once for each value that `limit` cuts off.
 */
export function mergeGroups(results: readonly SpanGroupsResult[], limit: number): SpanGroupsResult {
  const cellGroups = results.flatMap(({ groups }) =>
    groups.map((group) => ({ value: group.value, ...pickCounts(group) })),
  );
  const mergedGroups = mergeByKey(cellGroups, ({ value }) => value, addSeries)
    .map((group) => ({ group, spans: sumCounts(group.calls) }))
    .toSorted((a, b) => b.spans - a.spans || compareStrings(a.group.value, b.group.value))
    .map(({ group }) => group);
  // A cell that truncated its list may have unlisted spans of a value that another cell lists.
  const isTruncated = results.some(({ groups }) => groups.length >= computeMaxSeries(groups[0]?.calls.length ?? 1));
  return {
    groups: mergedGroups.slice(0, limit),
    others: sumSeries([...mergedGroups.slice(limit), ...results.flatMap(({ others }) => others ?? [])]),
    without: sumSeries(results.flatMap(({ without }) => without ?? [])),
    counted: mergeCountAccuracy(
      results.map(({ groups, others, without, counted }) => ({
        counts: [...groups, others, without].map((series) => sumCounts(series?.calls ?? [])),
        counted,
      })),
    ),
    summarisedFrom: mergeSummarisedFrom(results),
    ...mergeMoreFlags(results, isTruncated),
  };
}

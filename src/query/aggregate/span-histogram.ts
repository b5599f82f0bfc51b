/** Counts the spans that match a query, by start time and duration. */
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { statusCode as statusCodes } from '../../otlp/constants.ts';
import { type SpanFields, statusTag } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import { getDurationBucket } from '../../store/blocks/summarizer.ts';
import { addToBucket, sumCounts } from '../counts.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { type SpanVisitor, type SpanSlice, visitEachSpan } from '../scan/span-slice.ts';
import type { BatchVisitor } from '../scan/pack-scan.ts';
import type { Sample } from '../scan/sample.ts';
import { findStepIndex, type TimeSteps } from '../scan/time-steps.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { aggregate, type Aggregated, type Aggregator } from './aggregate.ts';
import { addHistogramsByStep, addCounts, mergeCountAccuracy, mergeOptionalSamples, mergeProgress } from './merge.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';

export interface HistogramCounts {
  /** The number of matching spans in each step. */
  readonly counts: readonly number[];
  /** The number of matching spans with status error in each step. */
  readonly errors: readonly number[];
  /** `counts` by duration: `[step][k]` counts durations in (2^(k-1), 2^k] ns, and `[step][0]` those up to 1 ns. */
  readonly durations: readonly (readonly number[])[];
  /** `errors` by duration, in the same buckets. */
  readonly errorDurations: readonly (readonly number[])[];
}

export class HistogramAggregator implements Aggregator<HistogramCounts> {
  readonly #steps: TimeSteps;
  readonly #durations: readonly number[][];
  readonly #errorDurations: readonly number[][];
  spanCount = 0;

  constructor(steps: TimeSteps) {
    this.#steps = steps;
    this.#durations = Array.from({ length: steps.count }, () => []);
    this.#errorDurations = Array.from({ length: steps.count }, () => []);
  }

  addRollup({ status }: RollupLabels, { minute, buckets, counts }: Rollup): void {
    const step = findStepIndex(this.#steps, minute * minuteMs);
    if (step < 0) return;
    // An indexed loop, because `entries` would allocate for each of the millions of buckets in a week.
    for (let i = 0; i < buckets.length; i += 1)
      this.#add(step, toCoarseBucket(buckets[i] as number), status === statusCodes.error, counts[i] as number);
  }

  addSpan(_: BlockScope, __: Buffer, { startNs, durationNs, statusCode }: SpanFields): void {
    const step = findStepIndex(this.#steps, Number(startNs / nsPerMs));
    if (step >= 0) this.#add(step, getDurationBucket(durationNs), statusCode === statusCodes.error, 1);
  }

  readonly batchVisitor: BatchVisitor = {
    projection: { fieldTags: [statusTag] },
    addBatch: (_, __, { statusCode }, times) => {
      for (let span = 0; span < times.length; span += 1) {
        const step = findStepIndex(this.#steps, times.getStartMs(span));
        if (step >= 0)
          this.#add(step, getDurationBucket(times.getDurationNs(span)), statusCode === statusCodes.error, 1);
      }
    },
  };

  #add(step: number, bucket: number, isError: boolean, spanCount: number): void {
    this.spanCount += spanCount;
    addToBucket(this.#durations[step] as number[], bucket, spanCount);
    if (isError) addToBucket(this.#errorDurations[step] as number[], bucket, spanCount);
  }

  result(scale: number): HistogramCounts {
    const applyScale = (steps: readonly number[][]): number[][] =>
      steps.map((buckets) => buckets.map((spanCount) => Math.round(spanCount * scale)));
    const [durations, errorDurations] = [applyScale(this.#durations), applyScale(this.#errorDurations)];
    return { counts: durations.map(sumCounts), errors: errorDurations.map(sumCounts), durations, errorDurations };
  }
}

export type SpanHistogram = Aggregated<HistogramCounts>;

export interface HistogramResult extends HistogramCounts {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly counted: CountAccuracy;
  /** The time in ns from which the counts are complete, or null if they are complete for the whole range. */
  readonly searchedTo: string | null;
  readonly sample?: Sample;
}

export function computeSpanHistogram(
  view: ReadView,
  query: TraceCondition,
  steps: TimeSteps,
  onProgress?: (partial: SpanHistogram) => void,
): Promise<SpanHistogram> {
  const request = { condition: getPrimarySpanCondition(query), time: steps.time, steps };
  return aggregate(view, request, () => new HistogramAggregator(steps), onProgress);
}

export function mergeSpanHistograms(results: readonly HistogramResult[]): Omit<HistogramResult, 'fromMs' | 'stepMs'> {
  const searchedToNs = mergeProgress(
    results.map(({ searchedTo }) => (searchedTo === null ? null : BigInt(searchedTo))),
  );
  return {
    counts: results.map(({ counts }) => counts).reduce((a, b) => addCounts(a, b)),
    errors: results.map(({ errors }) => errors).reduce((a, b) => addCounts(a, b)),
    durations: results.map(({ durations }) => durations).reduce((a, b) => addHistogramsByStep(a, b)),
    errorDurations: results.map(({ errorDurations }) => errorDurations).reduce((a, b) => addHistogramsByStep(a, b)),
    counted: mergeCountAccuracy(results),
    searchedTo: searchedToNs === null ? null : String(searchedToNs),
    ...mergeOptionalSamples(results),
  };
}

/**
 * Passes the spans of whole traces to an aggregator if they meet the primary span condition and start in the time
 * range.
 */
export class TraceSpanFeeder {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #aggregator: { readonly addSpan: SpanVisitor };

  /** Throws a PatternError if the query has an invalid or oversized pattern. */
  constructor(query: TraceCondition, time: TimeRangeNs, aggregator: { readonly addSpan: SpanVisitor }) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(query));
    this.#time = time;
    this.#aggregator = aggregator;
  }

  add(spans: readonly SpanSlice[]): Generator<void, void, void> {
    const { fromNs, toNs } = this.#time;
    return visitEachSpan(spans, (scope, bytes, fields) => {
      // Skip placeholders, which only hold the log records of missing spans.
      if (isRecordScope(scope)) return;
      const { startNs } = fields;
      if (startNs >= fromNs && startNs <= toNs && this.#matcher.forScope(scope).matches(bytes, fields))
        this.#aggregator.addSpan(scope, bytes, fields);
    });
  }
}

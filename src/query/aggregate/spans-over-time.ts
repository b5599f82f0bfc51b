/** The histogram: how many spans match a query, by start time and duration. */
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { statusCode as statusCodes } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import { bucketOf } from '../../store/blocks/summariser.ts';
import { addToBucket, sumCounts } from '../counts.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { SpanVisitor } from '../scan/block-scan.ts';
import type { Sample } from '../scan/sample.ts';
import { findStepIndex, type TimeSteps } from '../scan/time-steps.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { aggregate, type Aggregated, type Aggregator } from './aggregate.ts';
import { addBucketCounts, addCounts, mergeCounted, mergeOptionalSamples, mergeProgress } from './merge.ts';

export interface CountedOverTime {
  /** Matching spans in each step. */
  readonly counts: readonly number[];
  /** Those with status error. */
  readonly errors: readonly number[];
  /** `counts` by duration: `[step][k]` counts durations in (2^(k-1), 2^k] ns, `[0]` those up to 1 ns. */
  readonly durations: readonly (readonly number[])[];
  /** The same for `errors`. */
  readonly errorDurations: readonly (readonly number[])[];
}

/** Spans by step and duration: all, and those with status error. */
export class StepSum implements Aggregator<CountedOverTime> {
  readonly #steps: TimeSteps;
  readonly #all: readonly number[][];
  readonly #errors: readonly number[][];
  spans = 0;

  constructor(steps: TimeSteps) {
    this.#steps = steps;
    this.#all = Array.from({ length: steps.count }, () => []);
    this.#errors = Array.from({ length: steps.count }, () => []);
  }

  addRollup({ status }: RollupLabels, { minute, buckets, counts }: Rollup): void {
    const step = findStepIndex(this.#steps, minute * minuteMs);
    if (step < 0) return;
    // A week has millions of buckets, and `entries` would make an object for each.
    for (let at = 0; at < buckets.length; at += 1)
      this.#add(step, toCoarseBucket(buckets[at] as number), status === statusCodes.error, counts[at] as number);
  }

  addSpan(_: Scope, __: Buffer, { startNs, durationNs, statusCode }: SpanFields): void {
    const step = findStepIndex(this.#steps, Number(startNs / nsPerMs));
    if (step >= 0) this.#add(step, bucketOf(durationNs), statusCode === statusCodes.error, 1);
  }

  #add(step: number, bucket: number, isError: boolean, spans: number): void {
    this.spans += spans;
    addToBucket(this.#all[step] as number[], bucket, spans);
    if (isError) addToBucket(this.#errors[step] as number[], bucket, spans);
  }

  result(scale: number): CountedOverTime {
    const scaled = (steps: readonly number[][]): number[][] =>
      steps.map((buckets) => buckets.map((spans) => Math.round(spans * scale)));
    const [durations, errorDurations] = [scaled(this.#all), scaled(this.#errors)];
    return { counts: durations.map(sumCounts), errors: errorDurations.map(sumCounts), durations, errorDurations };
  }
}

export type SpansOverTime = Aggregated<CountedOverTime>;

export interface HistogramAnswer extends CountedOverTime {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly counted: CountAccuracy;
  /** The time in ns from which the counts are complete, or null if all are. */
  readonly searchedTo: string | null;
  readonly sample?: Sample;
}

/** See `aggregate`. */
export function spansOverTime(
  view: ReadView,
  query: TraceCondition,
  steps: TimeSteps,
  onProgress?: (partial: SpansOverTime) => void,
): Promise<SpansOverTime> {
  return aggregate(
    view,
    { condition: getPrimarySpanCondition(query), time: steps.time, steps },
    () => new StepSum(steps),
    onProgress,
  );
}

export function mergeHistograms(results: readonly HistogramAnswer[]): Omit<HistogramAnswer, 'fromMs' | 'stepMs'> {
  const searchedToNs = mergeProgress(
    results.map(({ searchedTo }) => (searchedTo === null ? null : BigInt(searchedTo))),
  );
  return {
    counts: results.map(({ counts }) => counts).reduce((a, b) => addCounts(a, b)),
    errors: results.map(({ errors }) => errors).reduce((a, b) => addCounts(a, b)),
    durations: results.map(({ durations }) => durations).reduce((a, b) => addBucketCounts(a, b)),
    errorDurations: results.map(({ errorDurations }) => errorDurations).reduce((a, b) => addBucketCounts(a, b)),
    counted: mergeCounted(results),
    searchedTo: searchedToNs === null ? null : String(searchedToNs),
    ...mergeOptionalSamples(results),
  };
}

const spansPerStep = 64;

/** Counts the same spans in whole traces. */
export class SpansOfTraces {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #sum: { readonly addSpan: SpanVisitor };
  readonly #fields = new SpanFields();

  /** Throws a PatternError if the query has a pattern that is wrong or too large. */
  constructor(query: TraceCondition, time: TimeRangeNs, sum: { readonly addSpan: SpanVisitor }) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(query));
    this.#time = time;
    this.#sum = sum;
  }

  /** A job that can pause. */
  *add(spans: readonly SpanSlice[]): Generator<void, void, void> {
    const fields = this.#fields;
    const { fromNs, toNs } = this.#time;
    for (const [at, { scope, bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      fields.read(bytes, start, end);
      const { startNs } = fields;
      if (startNs >= fromNs && startNs <= toNs && this.#matcher.forScope(scope).matches(bytes, fields))
        this.#sum.addSpan(scope, bytes, fields);
    }
  }
}

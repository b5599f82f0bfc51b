/** Counts the spans that match a query, by start time and duration. */
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import type { CountAccuracy } from '../../common/api-types.ts';
import { statusCode as statusCodes } from '../../otlp/constants.ts';
import { statusTag } from '../../otlp/span-fields.ts';
import { addToBucket, sumCounts } from '../counts.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { toStepGrid } from '../time/step-grid.ts';
import type { TimeSteps } from '../time/time-steps.ts';
import { aggregate, type Aggregated } from '../aggregators/aggregate.ts';
import {
  type Aggregation,
  type Aggregator,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
} from '../aggregators/aggregator.ts';
import { addHistogramsByStep, addCounts, mergeCountAccuracy, mergeProgress } from '../merge.ts';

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

const [failedSpans, otherSpans]: [Group, Group] = [{ key: 'failed' }, { key: 'other' }];

class HistogramAggregator implements Aggregator<HistogramCounts> {
  readonly projection = { fieldTags: [statusTag] };
  readonly scopeKeys = [];
  readonly measure = 'durations';
  spanCount = 0;
  readonly #durations: readonly number[][];
  readonly #errorDurations: readonly number[][];

  constructor(steps: TimeSteps) {
    this.#durations = Array.from({ length: steps.count }, () => []);
    this.#errorDurations = Array.from({ length: steps.count }, () => []);
  }

  classify(spans: SpanClass): Group | typeof needsSpans {
    const status = spans.kind === 'span' ? spans.fields.statusCode : spans.labels?.status;
    return status === undefined ? needsSpans : status === statusCodes.error ? failedSpans : otherSpans;
  }

  add(group: Group, step: number, { count, buckets, counts }: SpanSummary): void {
    this.spanCount += count;
    // An indexed loop, because `entries` would allocate for each of the millions of buckets in a week.
    for (let i = 0; i < buckets.length; i += 1) {
      const bucket = toCoarseBucket(buckets[i] as number);
      addToBucket(this.#durations[step] as number[], bucket, counts[i] as number);
      if (group === failedSpans) addToBucket(this.#errorDurations[step] as number[], bucket, counts[i] as number);
    }
  }

  result(): HistogramCounts {
    const [durations, errorDurations] = structuredClone([this.#durations, this.#errorDurations] as const);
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
}

export const histogramAggregation: Aggregation<TimeSteps, HistogramCounts, HistogramResult> = {
  create: (steps) => new HistogramAggregator(steps),
  merge: (results, { fromMs, stepMs }) => ({ fromMs, stepMs, ...mergeSpanHistograms(results) }),
};

export function computeSpanHistogram(
  view: ReadView,
  query: TraceCondition,
  steps: TimeSteps,
  onProgress?: (partial: SpanHistogram) => void,
): Promise<SpanHistogram> {
  const request = { condition: getPrimarySpanCondition(query), grid: toStepGrid(steps), steps };
  return aggregate(view, request, () => histogramAggregation.create(steps), onProgress);
}

function mergeSpanHistograms(results: readonly HistogramResult[]): Omit<HistogramResult, 'fromMs' | 'stepMs'> {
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
  };
}

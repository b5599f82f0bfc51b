/** Evaluates a condition on rollup rows, by their duration buckets. */
import { getBucketUpperBoundNs, fineBucketCount } from '../../common/duration-buckets.ts';
import type { RollupLabels, Rollups } from '../../store/blocks/rollups.ts';
import type { RowHistogram } from '../../store/index/row-durations.ts';
import type { DurationBounds, Pruner } from './pruning.ts';

/** True if all spans match, false if none does, and null if the rollup cannot decide. */
type Verdict = boolean | null;

interface BucketMatch {
  /** A copy of the row's histogram, without the buckets that cannot match. */
  readonly histogram: RowHistogram;
  /** Whether all remaining spans are known to match. */
  readonly isDecided: boolean;
}

const boundsByBucket: readonly DurationBounds[] = Array.from({ length: fineBucketCount }, (_, bucket) => ({
  shortestNs: bucket === 0 ? 0 : getBucketUpperBoundNs(bucket - 1) + 1,
  longestNs: bucket === fineBucketCount - 1 ? Infinity : getBucketUpperBoundNs(bucket),
}));

export class RollupFilter {
  readonly #pruner: Pick<Pruner, 'evaluate'>;
  readonly #labels: readonly (RollupLabels | null)[];
  readonly #bucketVerdicts = new Map<number, Verdict>();

  constructor(pruner: Pick<Pruner, 'evaluate'>, { labels }: Pick<Rollups, 'labels'>) {
    this.#pruner = pruner;
    this.#labels = labels;
  }

  /** For a row of a series that its labels do not decide. Returns null if no span of the row can match. */
  matchBuckets(series: number, { longestUs, buckets, counts }: RowHistogram): BucketMatch | null {
    const verdicts = Array.from(buckets, (bucket) => this.#evaluateBucket(series, bucket));
    const mayMatch = (_: number, index: number): boolean => verdicts[index] !== false;
    const histogram = { longestUs, buckets: buckets.filter(mayMatch), counts: counts.filter(mayMatch) };
    return histogram.buckets.length === 0 ? null : { histogram, isDecided: !verdicts.includes(null) };
  }

  #evaluateBucket(series: number, bucket: number): Verdict {
    const key = series * fineBucketCount + bucket;
    const cached = this.#bucketVerdicts.get(key);
    if (cached !== undefined) return cached;
    const verdict = this.#pruner.evaluate(this.#labels[series] ?? null, boundsByBucket[bucket]);
    this.#bucketVerdicts.set(key, verdict);
    return verdict;
  }
}

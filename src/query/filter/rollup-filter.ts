/** Evaluates a condition on rollup rows, by their labels and duration buckets. */
import { getBucketUpperBoundNs, fineBucketCount } from '../../common/duration-buckets.ts';
import type { RollupLabels, Rollup, Rollups } from '../../store/blocks/rollups.ts';
import type { DurationBounds, Pruner } from './pruning.ts';

/** True if all spans match, false if none does, and null if the rollup cannot decide. */
type Verdict = boolean | null;

interface RollupMatch {
  /** The row without the buckets that cannot match. */
  readonly row: Rollup;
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
  readonly #seriesVerdicts: (Verdict | undefined)[] = [];
  readonly #bucketVerdicts = new Map<number, Verdict>();

  constructor(pruner: Pick<Pruner, 'evaluate'>, { labels }: Pick<Rollups, 'labels'>) {
    this.#pruner = pruner;
    this.#labels = labels;
  }

  /** Returns false if the labels rule out all spans of the row. */
  mayMatch({ series }: Rollup): boolean {
    return this.#getSeriesVerdict(series) !== false;
  }

  #getSeriesVerdict(series: number): Verdict {
    let verdict = this.#seriesVerdicts[series];
    if (verdict === undefined) this.#seriesVerdicts[series] = verdict = this.#evaluate(series);
    return verdict;
  }

  /** Returns null if no span of the row can match. */
  match(row: Rollup): RollupMatch | null {
    const { series, buckets, counts } = row;
    const seriesVerdict = this.#getSeriesVerdict(series);
    if (seriesVerdict !== null) return seriesVerdict ? { row, isDecided: true } : null;
    const verdicts = Array.from(buckets, (bucket) => this.#evaluateBucket(series, bucket));
    const mayMatch = (_: number, index: number): boolean => verdicts[index] !== false;
    const filtered = { ...row, buckets: buckets.filter(mayMatch), counts: counts.filter(mayMatch) };
    return filtered.buckets.length === 0 ? null : { row: filtered, isDecided: !verdicts.includes(null) };
  }

  #evaluateBucket(series: number, bucket: number): Verdict {
    const key = series * fineBucketCount + bucket;
    const cached = this.#bucketVerdicts.get(key);
    if (cached !== undefined) return cached;
    const verdict = this.#evaluate(series, boundsByBucket[bucket]);
    this.#bucketVerdicts.set(key, verdict);
    return verdict;
  }

  #evaluate(series: number, durations?: DurationBounds): Verdict {
    return this.#pruner.evaluate(this.#labels[series] ?? null, durations);
  }
}

/** Whether the spans of rows meet a condition: by their labels, and by the bucket of their duration. */
import { fineBucketEnd, fineBuckets } from '../../common/duration-buckets.ts';
import type { RollupLabels, Rollup, Rollups } from '../../store/blocks/rollups.ts';
import type { DurationBounds, Pruner } from './pruning.ts';

/** All spans do (true), none does (false), or some may (null). */
type Verdict = boolean | null;

interface MatchingRow {
  /** The row without the buckets whose spans do not meet the condition. */
  readonly row: Rollup;
  /** All that are left do; otherwise some may. */
  readonly isDecided: boolean;
}

const boundsByBucket: readonly DurationBounds[] = Array.from({ length: fineBuckets }, (_, bucket) => ({
  shortestNs: bucket === 0 ? 0 : fineBucketEnd(bucket - 1) + 1,
  longestNs: bucket === fineBuckets - 1 ? Infinity : fineBucketEnd(bucket),
}));

export class RowVerdicts {
  readonly #pruner: Pick<Pruner, 'decide'>;
  readonly #labels: readonly (RollupLabels | null)[];
  readonly #ofSeries: (Verdict | undefined)[] = [];
  readonly #ofBuckets = new Map<number, Verdict>();

  constructor(pruner: Pick<Pruner, 'decide'>, { labels }: Pick<Rollups, 'labels'>) {
    this.#pruner = pruner;
    // Each name of an operation can be among the others.
    this.#labels = labels.map((each) => (each?.isOthers === true ? { ...each, isCut: true } : each));
  }

  /** null: none of its spans meets the condition. */
  matching(row: Rollup): MatchingRow | null {
    const { series, buckets, counts } = row;
    let ofSeries = this.#ofSeries[series];
    if (ofSeries === undefined) this.#ofSeries[series] = ofSeries = this.#decide(series);
    if (ofSeries !== null) return ofSeries ? { row, isDecided: true } : null;
    const verdicts = Array.from(buckets, (bucket) => this.#ofBucket(series, bucket));
    const isLeft = (_: number, at: number): boolean => verdicts[at] !== false;
    const left = { ...row, buckets: buckets.filter(isLeft), counts: counts.filter(isLeft) };
    return left.buckets.length === 0 ? null : { row: left, isDecided: !verdicts.includes(null) };
  }

  #ofBucket(series: number, bucket: number): Verdict {
    const key = series * fineBuckets + bucket;
    const known = this.#ofBuckets.get(key);
    if (known !== undefined) return known;
    const verdict = this.#decide(series, boundsByBucket[bucket]);
    this.#ofBuckets.set(key, verdict);
    return verdict;
  }

  #decide(series: number, durations?: DurationBounds): Verdict {
    return this.#pruner.decide(this.#labels[series] ?? null, durations);
  }
}

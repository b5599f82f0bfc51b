/**
 * Rollups count spans by start minute, labels and duration. Blocks store their own rollups from format level 3 on, and
 * an index window merges those of its blocks. All counts over time are derived from them, so they agree with the spans
 * that a search returns.
 */
import type { SeriesLabels } from './series-labels.ts';

export { toFineBucket, fineBucketCount } from '../../common/duration-buckets.ts';

/** The labels of a series in a rollup, which also distinguishes service versions and remote addresses. */
export interface RollupLabels extends SeriesLabels {
  /** The `service.version` attribute, or empty if there is none. */
  readonly version: string;
  /**
   * The remote address: the target of a call, or the source of a consumed message. Empty if there is none, or if no
   * attribute identifies it.
   */
  readonly to: string;
  /**
   * Whether this series collects the spans that exceeded the block's series limit. Their operation, version and address
   * are unknown.
   */
  readonly isOverflow: boolean;
}

/** One rollup row: the spans of a series that started in the same minute. */
export interface Rollup {
  /** Minutes since the Unix epoch. */
  readonly minute: number;
  /** An index into `Rollups.labels`. */
  readonly series: number;
  /** The longest duration, rounded up. */
  readonly longestUs: number;
  /**
   * A sparse duration histogram. `buckets` holds the indexes of the non-empty buckets (see `toFineBucket`) in ascending
   * order, and `counts` holds the span count of each.
   */
  readonly buckets: Uint16Array;
  readonly counts: Uint32Array;
}

export interface Rollups {
  /**
   * Indexed by series ID. Null marks the catch-all series, which holds the spans of services whose names are too long
   * to store. It is distinct from an overflow series.
   */
  readonly labels: readonly (RollupLabels | null)[];
  /** A row is valid only until the next one is read. */
  readonly rows: Iterable<Rollup>;
}

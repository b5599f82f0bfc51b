/**
 * How many spans started in each minute, by their labels and by how long they took. Blocks say it of themselves from format level 3
 * on, and an index window joins what its blocks say. Everything that is counted over time comes from here, so it agrees with the
 * spans that a search finds.
 */
import type { Labels } from './series-labels.ts';

export { toCoarseBucket, toFineBucket, fineBucketCount } from '../../common/duration-buckets.ts';

/** What the spans of a series have in common. */
export interface RollupLabels extends Labels {
  /** `service.version`; empty: none. */
  readonly version: string;
  /** What a call went to, or where a message came from: see `readPeerAddress`. Empty: nowhere, or no attribute says it. */
  readonly to: string;
  /** A block has too many series: these spans have any operation, version and address. */
  readonly isOthers: boolean;
}

/** The spans of a series that started in the same minute. */
export interface Rollup {
  /** Since the Unix epoch. */
  readonly minute: number;
  /** Its place in `labels`. */
  readonly series: number;
  /** The longest duration, rounded up. */
  readonly longestUs: number;
  /** `toFineBucket` of the durations, ascending, and the number of spans in each. */
  readonly buckets: Uint16Array;
  readonly counts: Uint32Array;
}

export interface Rollups {
  /** null: spans with any labels, which are those of services with very long names (long-service.ts). */
  readonly labels: readonly (RollupLabels | null)[];
  /** A row is only valid until the next one is read. */
  readonly rows: Iterable<Rollup>;
}

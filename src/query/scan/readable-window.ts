/** What statistics look through: windows of the indexes, with the blocks behind them. */
import type { Entry, LogIndex } from '../../raft/types.ts';
import type { SpanRows } from '../../store/blocks/span-rows.ts';
import type { SpanTimes } from '../../store/index/index-records.ts';
import type { RepeatedSpans } from '../../store/index/recent-exports.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import { minuteMs } from './time-steps.ts';

export interface ReadableWindow {
  /** The name of its log: see `SearchedLog`. */
  readonly log: string;
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** Bytes of its entries. */
  readonly bytes: number;
  /** The entry time of the last one. */
  readonly timeMs: number;
  /** When its spans start. */
  readonly times: SpanTimes;
  /** null: the window has expired. */
  readonly summary: () => Promise<WindowSummary | null>;
  /** How many spans started in each minute; null: the window has expired, or nobody has counted them yet. */
  readonly rows: () => Promise<SpanRows | null>;
  /** The sum of an hour that has its rows, if there is one. */
  readonly hour: ReadableHour | null;
  /** Those of its spans that may have been stored before. They are in its rows, too. */
  readonly repeated: readonly RepeatedSpans[];
  /** One shard of the filters of all its blocks, one after the other; null: the window has expired. */
  readonly filterShard: (shard: number) => Promise<Uint8Array | null>;
  /** null: the entry has expired. */
  readonly read: (index: LogIndex) => Promise<Entry | null>;
}

export interface ReadableHour {
  /** The same object for all windows that it has. */
  readonly sum: object;
  /** How many spans started in each hour, under its first minute; null: some have expired. */
  readonly rows: () => Promise<SpanRows | null>;
}

/**
 * Spans of these windows are not counted yet. From this time on, in ms, there are none: the first minute after the newest of
 * them. null: there are no such windows.
 */
export function completeFrom(uncounted: readonly Pick<ReadableWindow, 'times'>[]): number | null {
  // Clocks that are far ahead would say that nothing is complete.
  const newestIn = ({ near, far }: SpanTimes): number => (near.min <= near.max ? near.max : far.max);
  // There can be more windows than a function takes arguments.
  const newest = uncounted.reduce((latest, { times }) => Math.max(latest, newestIn(times)), 0);
  return uncounted.length === 0 ? null : minuteMs * (Math.floor(newest / minuteMs) + 1);
}

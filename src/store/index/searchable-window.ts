/**
 * A window of the index as searches and statistics see it: when its spans start, a summary of its blocks, their filters, and how
 * many spans started in each minute. A window of an early version has none of these until summary-backfill.ts has made them, and
 * all its blocks are candidates until then.
 */
import type { Codec } from '../../platform/codec.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { LogIndex } from '../../raft/types.ts';
import { nearRangeMs, emptyTimeRange } from '../blocks/block-summary.ts';
import { filterShards } from '../blocks/value-filter.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import type { EntryStats } from '../log/entry.ts';
import {
  encodeTimes,
  filterKey,
  rowsKey,
  sealRecord,
  type SpanTimes,
  type StoredWindow,
  summaryKey,
  timesKey,
} from './index-records.ts';
import type { IndexWindow } from './index-window.ts';
import type { HourSum } from './hour-sums.ts';
import type { RepeatedSpans } from './recent-exports.ts';
import type { SummaryReader } from './summary-reader.ts';
import type { WindowRollups } from './window-rows.ts';
import { WindowSummary } from './window-summary.ts';

/** Its methods resolve with null if the window has expired, and reject with `DamagedError`. */
export interface SearchableWindow {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly weight: EntryStats;
  /** When the spans of its blocks start. */
  readonly times: SpanTimes;
  readonly summary: (limiter: Limiter) => Promise<WindowSummary | null>;
  /** One shard of the filters of all its blocks, one after the other. */
  readonly filterShard: (shard: number, limiter: Limiter) => Promise<Uint8Array | null>;
  /** The spans of the entries from `first` to `last`, by minute. Also null if `hasAllRows` is false. */
  readonly rows: (limiter: Limiter) => Promise<WindowRollups | null>;
  /** The sum of an hour that has its rows, if there is one. */
  readonly hour: SearchableHour | null;
  /** Those of its spans that may have been stored before. They are in its rows, too. */
  readonly repeated: readonly RepeatedSpans[];
  /** Whether all its blocks are in its rows. Those of earlier versions are counted in the background. */
  readonly hasAllRows: boolean;
}

export interface SearchableHour {
  /** The same object for all windows of the hour. */
  readonly sum: HourSum;
  /** Each with the first minute of its hour. */
  readonly rows: (limiter: Limiter) => Promise<WindowRollups | null>;
}

/** The largest OTLP timestamp. */
const latestTimestampMs = Math.ceil(2 ** 64 / 1e6);
const noFilters = new Uint8Array(0);

/** Runs a read of the index, or rejects. */
export type Ask = <Result>(look: () => Promise<Result>) => Promise<Result>;

/** The window as it is now. Entries can be added to it before its rows are asked for, and must not be in them. */
export function searchableInMemory(window: IndexWindow, ask: Ask): SearchableWindow {
  const { first, last, weight, summary } = window;
  const hasAllRows = window.uncounted.size === 0;
  const rows = window.noteRows();
  return {
    first,
    last,
    weight,
    times: summary,
    summary: () => ask(async () => summary),
    filterShard: (shard) => ask(async () => summary.filterShard(shard)),
    rows: () => ask(async () => (hasAllRows ? rows() : null)),
    repeated: [...window.repeated],
    hour: null,
    hasAllRows,
  };
}

interface StoredReads {
  readonly summaries: SummaryReader;
  /** Reads from the window, or resolves with null if the window is gone. */
  readonly stored: <Result>(window: StoredWindow, look: () => Promise<Result>) => Promise<Result | null>;
}

/** A week has tens of thousands of windows, and each answer looks at all of them. So these objects are few and small. */
export function searchableOnDisk(
  windows: readonly StoredWindow[],
  { summaries, stored }: StoredReads,
): SearchableWindow[] {
  let hour: SearchableHour | null = null;
  return windows.map((window) => {
    const { hour: sum } = window;
    if (sum === null) hour = null;
    else if (sum !== hour?.sum) hour = { sum, rows: (limiter) => stored(window, () => summaries.hour(sum, limiter)) };
    const { first, last, times, weight, hasRows: hasAllRows, repeated } = window;
    const rows = async (limiter: Limiter): Promise<WindowRollups | null> =>
      hasAllRows ? stored(window, () => summaries.rows(window, limiter)) : null;
    if (times === null) return { ...unsummarised(window), rows, hour };
    const summary = (limiter: Limiter): Promise<WindowSummary | null> =>
      stored(window, () => summaries.summary(window, limiter));
    const filterShard = (shard: number, limiter: Limiter): Promise<Uint8Array | null> =>
      stored(window, async () => {
        const filters = await summaries.filterShard(window, shard, limiter);
        // The search may have read the summary before, which does not fit to these filters. So they hide nothing.
        return window.replaced === null ? filters : new Uint8Array(window.replaced.shardBytes).fill(0xff);
      });
    return { first, last, weight, times, summary, filterShard, rows, hour, repeated, hasAllRows };
  });
}

function unsummarised(window: StoredWindow): Omit<SearchableWindow, 'rows' | 'hour'> {
  const { first, last, weight, repeated, hasRows: hasAllRows } = window;
  // Windows from early versions are assumed to have correct clocks; otherwise every search would start by scanning all of them. A
  // window with rollups has probably lost its time record, and its counts are reported as exact, so it must match any time (rule S1).
  const latestMs = hasAllRows ? latestTimestampMs : weight.timeMs;
  return {
    first,
    last,
    weight,
    repeated,
    hasAllRows,
    times: { near: { min: 0, max: latestMs + nearRangeMs.after }, far: emptyTimeRange },
    summary: async () => WindowSummary.unknown(first, last, latestMs),
    filterShard: async () => noFilters,
  };
}

export function recordAt(key: Uint8Array, bytes: Uint8Array): KeyValueOperation {
  return { type: 'put', key, value: sealRecord(key, bytes) };
}

/** What a window on disk needs to be searched by its summary. Its times come first. */
export function summaryRecords(number: number, summary: WindowSummary, codec: Codec): KeyValueOperation[] {
  // A window without blocks has no filters.
  const shards = Array.from({ length: summary.blocks.length === 0 ? 0 : filterShards }, (_, shard) =>
    recordAt(filterKey(number, shard), summary.filterShard(shard)),
  );
  return [
    recordAt(timesKey(number), encodeTimes(summary)),
    recordAt(summaryKey(number), summary.encode(codec)),
    ...shards,
  ];
}

/** Goes into the same batch as the record of the window, which says that it is there. */
export const rowsRecord = (number: number, rows: WindowRollups, codec: Codec): KeyValueOperation =>
  recordAt(rowsKey(number), rows.encode(codec));

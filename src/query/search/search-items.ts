/** The items in the queue of a search (see search.ts). The bound of each is the highest rank that it can produce. */
import type { TraceSummary } from '../filter/trace-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ScanWindow, TraceIdPage } from '../read-view.ts';
import type { BoundedItem } from '../scan/best-first-queue.ts';
import type { CandidateBlock, EntryTest } from '../scan/candidate-blocks.ts';
import type { BoundedRun, RemainingEntries } from '../scan/run-scan.ts';
import type { SpanScan } from '../scan/span-scan.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import type { SearchJoin } from './search-join.ts';

/** The scan for the spans that meet the driving predicate, or for the log records that can make a span meet it. */
export interface SearchScan {
  readonly spanScan: SpanScan;
  readonly time: TimeRangeNs;
  /** The condition on spans, if a join may replace this scan. */
  readonly joinDriver: SpanCondition | null;
  /** Converts an upper bound on the times of what the scan finds to one on the start times of the spans. */
  readonly toBoundNs: (timeNs: bigint) => bigint;
}

export interface WindowItem extends BoundedItem {
  readonly kind: 'window';
  readonly scan: SearchScan;
  readonly window: ScanWindow;
  readonly includes: EntryTest | null;
}

export interface RunItem extends BoundedItem {
  readonly kind: 'run';
  readonly scan: SearchScan;
  /** Its bound is on the times of what the scan finds. Everything above it has been found. */
  readonly run: BoundedRun<ScanWindow>;
  /** The number of traces to ask for. */
  readonly limit: number;
  /** The entries that have been left to the windows. */
  readonly deferred: RemainingEntries;
}

interface GroupItem extends BoundedItem {
  readonly kind: 'group';
  readonly scan: SearchScan;
  readonly blocks: readonly CandidateBlock[];
}

export interface RemoteItem extends BoundedItem {
  readonly kind: 'remote';
  readonly scan: SearchScan;
  readonly pages: AsyncGenerator<TraceIdPage, void, void>;
}

export interface JoinItem extends BoundedItem {
  readonly kind: 'join';
  readonly join: SearchJoin;
  readonly driver: SpanCondition;
}

export interface TraceItem extends BoundedItem {
  readonly kind: 'trace';
  /** The 16 bytes of the trace ID as a latin1 string. */
  readonly id: string;
}

interface ResultItem extends BoundedItem {
  readonly kind: 'result';
  readonly summary: TraceSummary;
  /** The start time of the newest span that met the driving predicate. */
  readonly newestMatchNs: bigint;
}

export type QueueItem = RunItem | WindowItem | GroupItem | RemoteItem | JoinItem | TraceItem | ResultItem;

/**
 * Breaks ties between equal bounds. Results come last, because other items could yield the same rank with a lower trace
 * ID.
 */
export const kindOrder = {
  remote: '0',
  join: '0',
  run: '0',
  window: '0',
  group: '0',
  trace: '1',
  result: '2',
} as const;

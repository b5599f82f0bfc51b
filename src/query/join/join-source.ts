/** The operations of which a join consists. A node runs them on its logs, and a gateway in all of its cells. */
import type { Gap } from '../../common/gaps.ts';
import type { KeyPartition } from '../budget/key-partition.ts';
import type { SpanCondition } from '../language/query.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import type { SpanBatch } from '../tasks/span-batch.ts';
import type { TraceIdSet } from '../tasks/trace-id-set.ts';
import type { TimeRangeNs } from '../time/time-range.ts';

/** A list of traces, in which one can occur more than once. */
export interface TraceBatch {
  /** 16 bytes per trace. */
  readonly ids: Uint8Array;
  /** Per trace: the two times that `FindRequest.times` selects, rounded to doubles. Empty if it selects none. */
  readonly timesNs: Float64Array;
}

export type RowVisitor = (row: number, firstNs: number, lastNs: number) => void;

export interface TraceSink {
  /** A search among this set may report the rows of its traces instead of their IDs, which saves looking them up. */
  readonly byRow?: { readonly set: TraceIdSet; readonly visit: RowVisitor };
  /** A search stops once this is true. */
  readonly isFull: boolean;
  /** The number of distinct traces that fit. */
  readonly maxSize: number;
  add(batch: TraceBatch): Generator<void, void, void>;
}

/** Selects the traces that have a matching span or log record. */
export interface FindRequest {
  readonly condition: SpanCondition;
  /** See `SpanScanOptions`. */
  readonly contents: 'joined' | 'spans' | 'records';
  /** The start times of the spans. For log records, those of the spans that they may belong to. */
  readonly time: TimeRangeNs;
  /** The times of the log records themselves. By default, any. */
  readonly recordTime?: TimeRangeNs | undefined;
  /**
   * Reports bounds on the starts of the matching spans, which may be up to a second too wide, or, with `extent`, their
   * first start and last end.
   */
  readonly times?: 'starts' | 'extent' | undefined;
  readonly among?: TraceIdSet | undefined;
  /** Where the spans of `among` probably are. It affects only the cost, and must not be combined with `times`. */
  readonly near?: TimeRangeNs | undefined;
  readonly partition?: KeyPartition | undefined;
  /** Whether the search counts as one scan in the progress of a long query. */
  readonly isTracked?: boolean;
  readonly deadlineMs: number;
}

export interface FindEnd {
  /** `unsupported` means that a cell cannot evaluate the condition. */
  readonly state: 'complete' | 'timeout' | 'full' | 'unsupported';
  /** Unless the search is complete, spans that start at or before this time may be missing. */
  readonly searchedToNs: bigint;
  /** The approximate share of the data that was searched. */
  readonly share: number;
  /** Spans that arrived before this time have expired. 0 if none has. */
  readonly retainedFromMs: number;
}

export interface WholeTrace {
  /** A job that returns the deduplicated spans, joined with their log records. */
  readonly spans: Generator<void, SpanSlice[], void>;
  /** Nonempty if part of the trace has expired, or may have. */
  readonly gaps: readonly Gap[];
}

export interface JoinSource {
  /** The largest set of traces that the operations accept. */
  readonly maxTraces: number;
  find(request: FindRequest, sink: TraceSink): Promise<FindEnd>;
  /** Finds the partly expired traces of a set. Resolves with false if there may be more. */
  findExpired(among: TraceIdSet, sink: TraceSink, deadlineMs: number): Promise<boolean>;
  readTrace(traceId: Uint8Array): Promise<WholeTrace>;
  /** Whether a trace with these spans may have lost others, although `WholeTrace.gaps` is empty. Returns a job. */
  mayLackSpans?(spans: readonly SpanSlice[]): Generator<void, boolean, void>;
}

export type SpanRequest = Pick<FindRequest, 'condition' | 'time' | 'deadlineMs'> & { readonly among: TraceIdSet };

export interface RemoteJoinSource extends JoinSource {
  /** Reads the matching spans, with all copies and without log records. Resolves with the reason if it cannot. */
  readSpans(request: SpanRequest): Promise<readonly SpanBatch[] | Exclude<FindEnd['state'], 'complete'>>;
}

/** What a node knows about the traces that have lost spans to retention (rule D3 in docs/protocol.md). */
export interface TraceExpiry extends Pick<JoinSource, 'findExpired'> {
  readonly getRetainedFromMs: () => number;
  /** Returns the value of `WholeTrace.gaps`. */
  readonly findGaps: (traceId: Uint8Array) => Promise<readonly Gap[]>;
}

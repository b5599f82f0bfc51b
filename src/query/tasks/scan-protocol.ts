/** The data that the main thread and a worker exchange for one task of a scan. */
import type { Task } from '../../platform/compute.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockMarks } from '../../store/index/duplicate-marks.ts';
import type { SegmentCache } from '../../store/segments/segment-cache.ts';
import type { SegmentIdentity } from '../../store/segments/segment.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import type { TraceValues } from '../vector/trace-values.ts';
import type { PortableVisibility } from '../visibility.ts';
import type { PortableCondition } from './portable-condition.ts';
import type { AssembledSpans } from './span-batch.ts';
import type { SharedTraceIds } from './trace-id-set.ts';

/** Restricts a scan by trace ID: the probe side of a semi-join or an anti-join. */
export interface TraceFilter {
  readonly mode: 'only' | 'except';
  readonly traceIds: SharedTraceIds;
}

/** What all tasks of a scan have in common. A worker compiles it once. */
export interface ScanSpec {
  readonly id: number;
  readonly condition: PortableCondition;
  readonly visibility: PortableVisibility;
  readonly time: TimeRangeNs;
  /** A worker must not retain it beyond a task. */
  readonly traces?: TraceFilter | undefined;
}

/**
 * Diverts the traces that have relevant log records from a task. It returns their spans whole, besides its own output,
 * and the main thread joins them with the records.
 */
export interface TraceDiversion {
  /** Selects the spans that may meet the scan's condition once they are joined. */
  readonly spec: ScanSpec;
  /** Null diverts all traces. */
  readonly traceIds: SharedTraceIds | null;
  /** If present, a span stays in its columns if the records of its trace only repeat its own values of these attributes. */
  readonly recordedValues: (TraceValues & { readonly keys: readonly string[] }) | null;
}

/** A block that has duplicate marks. */
export interface MarkedBlock {
  readonly index: LogIndex;
  /** Changes whenever the marks do. */
  readonly version: string;
  /** A span whose original is at or before this entry is no longer a duplicate. */
  readonly expiredThrough: number;
  /** Whether only an original from the same writer counts. */
  readonly isPerWriter: boolean;
  /** Whether only copies are hidden, and not superseded versions. */
  readonly keepsVersions: boolean;
}

export interface TaskSegment extends SegmentIdentity {
  /** Whether the segment is known to have no deleted trace, which saves reading its trace IDs. */
  readonly isPurged: boolean;
  /** If false, the task need not read the segment's trace IDs for a diversion. */
  readonly mayHaveDivertedTraces: boolean;
  /** The blocks to scan. */
  readonly indexes: readonly LogIndex[];
  /** Empty unless the scan is distinct. */
  readonly markedBlocks: readonly MarkedBlock[];
}

export interface ScanInput<Params> {
  readonly spec: ScanSpec;
  readonly diversion: TraceDiversion | null;
  readonly params: Params;
  readonly segments: readonly TaskSegment[];
  /** Whether to select the marked copies instead of hiding them. */
  readonly selectsCopies: boolean;
  /** The newest deletion, or null if there is none. */
  readonly tombstoneIndex: number | null;
  /** The capacity of the worker's column cache. If it is 0, the task caches nothing. */
  readonly cacheBytes: number;
  readonly maxOutputBytes: number;
}

export type ScanOutcome<Output> =
  | {
      readonly kind: 'done';
      readonly output: Output;
      readonly outputBytes: number;
      readonly diverted: AssembledSpans | null;
      readonly scannedSpans: Readonly<SegmentCache['scannedSpans']>;
    }
  /** The task exceeded a limit on its time or memory. */
  | { readonly kind: 'abandoned' }
  /** The packs of these segments have been dropped or are corrupt. */
  | { readonly kind: 'unavailable'; readonly positions: readonly number[] };

export interface TenantTrace {
  readonly traceId: Uint8Array;
  readonly tenant: string;
}

/** A `position` refers to `ScanInput.segments`. */
export type ScanHost = {
  readonly readPack: (position: number) => Promise<Uint8Array | null>;
  readonly readMarks: (position: number, index: LogIndex) => Promise<BlockMarks['marks']>;
  /** Returns the offsets of the fingerprints that a deleted trace has. */
  readonly findDeletedFingerprints: (fingerprints: Float64Array) => Promise<number[]>;
  readonly areDeleted: (traces: readonly TenantTrace[]) => Promise<boolean[]>;
};

export type ScanTask<Params, Output> = Task<ScanInput<Params>, ScanOutcome<Output>, ScanHost>;

export interface TaskRun extends SegmentIdentity {
  /** The entries to scan, as offsets from the first one of the run. */
  readonly entryRanges: readonly (readonly [start: number, end: number])[];
  /** Whether the run is known to have no deleted trace. */
  readonly isPurged: boolean;
}

export interface RunInput<Params> extends Pick<
  ScanInput<Params>,
  'spec' | 'diversion' | 'params' | 'tombstoneIndex' | 'cacheBytes'
> {
  readonly runs: readonly TaskRun[];
  /** Has a bit set for the fingerprint of each deleted trace. Only the runs that are not purged need it. */
  readonly deletedFilter: Uint8Array | null;
}

/** The result for a nonempty prefix of the runs. */
export interface RunOutput<Output> {
  /** Null if no span was selected. */
  readonly output: Output | null;
  /** The steps of the output are relative to this one. */
  readonly firstStep: number;
  /** Per run: the offsets of the requested entries that the output lacks, or null if it lacks all of them. */
  readonly deferredEntries: readonly (Int32Array | null)[];
  readonly columnarSpanCount: number;
}

export type RunHost = Pick<ScanHost, 'findDeletedFingerprints'> & {
  /** A `position` refers to `RunInput.runs`. The result for a run is null if its index is gone or corrupt. */
  readonly readChunks: (
    requests: readonly { readonly position: number; readonly chunks: readonly number[] }[],
  ) => Promise<(Uint8Array[] | null)[]>;
};

export type RunTask<Params, Output> = Task<RunInput<Params>, Output, RunHost>;

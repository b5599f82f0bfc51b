/** Values by trace, in shared memory, which a scan compares or substitutes without assembling a span. */
import type { SharedTraceIds } from '../tasks/trace-id-set.ts';

/** Values by the row of a trace in a set. */
export interface TraceValues {
  /** Per value and row: the offset in `bytes` of its length (i32) and itself, or a negative constant. */
  readonly offsets: readonly Int32Array[];
  readonly bytes: Uint8Array;
}

/** The values of some keys on the only root span of each trace, encoded as in key-values.ts. */
export interface SharedRoots extends TraceValues {
  readonly traceIds: SharedTraceIds;
  readonly tenantOffsets: Int32Array;
}

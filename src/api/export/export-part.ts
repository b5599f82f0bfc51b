/** The pieces in which the spans and groups of an export reach its response. */
import type { Gap } from '../../common/gaps.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';

/**
 * Runs one long query of an export. `read` is called again if a deletion makes its snapshot stale. If deletions leave too
 * little time for it, the export fails, unless the result omits the gap of its timeout.
 */
export type RunQuery = <Result extends { readonly gaps: readonly Gap[] } | null>(
  read: (reads: TraceReadApi) => Promise<Result>,
) => Promise<Result>;

export type ExportText = string | Buffer;

export interface ExportPart {
  /** Whole lines. A buffer has them in UTF-8. */
  readonly data?: ExportText;
  readonly rows?: number;
  /** A lower bound on the rows of the whole export. */
  readonly minTotalRows?: number;
  /** The share of the export that is done after this part. */
  readonly fraction?: number;
  readonly gaps?: readonly Gap[];
  /** Caveats that do not make the export incomplete. Repetitions are dropped. */
  readonly warnings?: readonly string[];
  /** The notes of `EncodedRows`. Repetitions are counted. */
  readonly notes?: readonly string[];
}

/** The labels of a series, and the byte that packs all of them except the names. */
import { rootBit, statusBit } from './summary-constants.ts';

/**
 * The spans of a series have the same service, operation, kind and status, and are either all roots or all non-roots.
 */
export interface SeriesLabels {
  readonly service: string;
  readonly operation: string;
  /**
   * Whether `operation` is only a prefix of the span name. If that prefix is empty, the spans may have any operation.
   */
  readonly isTruncated: boolean;
  /** The OTLP SpanKind. Unknown kinds map to 7. */
  readonly kind: number;
  /** The OTLP status code. Unknown codes map to 3. */
  readonly status: number;
  readonly isRoot: boolean;
}

/** The bit position of each label. `overflow` exists only in format 2 (see `RollupLabels.isOverflow`). */
export const labelBits = { kind: 0, status: statusBit, root: rootBit, truncated: 6, overflow: 7 } as const;

export const decodeLabelBits = (bits: number): Omit<SeriesLabels, 'service' | 'operation'> => ({
  isTruncated: ((bits >>> labelBits.truncated) & 1) === 1,
  kind: (bits >>> labelBits.kind) & 7,
  status: (bits >>> labelBits.status) & 3,
  isRoot: ((bits >>> labelBits.root) & 1) === 1,
});

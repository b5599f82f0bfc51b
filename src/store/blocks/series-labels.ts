/** What the spans of a series have in common, and the byte that keeps all of it but names. */
import { rootBit, statusBit } from './summary-numbers.ts';

/** Spans of one service that have the same name, kind and status, and are all roots or all not. */
export interface Labels {
  readonly service: string;
  readonly operation: string;
  /** `operation` is only the beginning of the name. If it is empty, too, these are spans of any operation. */
  readonly isCut: boolean;
  /** SpanKind of OTLP; 7 for every unknown kind. */
  readonly kind: number;
  /** Status.code of OTLP; 3 for every unknown code. */
  readonly status: number;
  readonly isRoot: boolean;
}

/** Where each label stands in the byte. `others`: only in format 2, see `RollupLabels.isOthers`. */
export const labelBits = { kind: 0, status: statusBit, root: rootBit, cut: 6, others: 7 } as const;

/** The labels in a byte. */
export const labelsIn = (bits: number): Omit<Labels, 'service' | 'operation'> => ({
  isCut: ((bits >>> labelBits.cut) & 1) === 1,
  kind: (bits >>> labelBits.kind) & 7,
  status: (bits >>> labelBits.status) & 3,
  isRoot: ((bits >>> labelBits.root) & 1) === 1,
});

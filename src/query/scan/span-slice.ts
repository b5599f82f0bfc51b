/** The two forms in which scans pass spans on: borrowed for one call, or retained. */
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';

/** `fields` describes the span in `bytes`. Both are overwritten after the call, unless the visitor uses `copySpan`. */
export type SpanVisitor = (scope: BlockScope, bytes: Buffer, fields: SpanFields) => void;

/** A span in its stored encoding. The protobuf message is bytes[start, end). */
export interface SpanSlice {
  readonly scope: BlockScope;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

/** Copies a span that a `SpanVisitor` has received. */
export const copySpan = (scope: BlockScope, bytes: Buffer, { start, end }: SpanFields): SpanSlice => ({
  scope,
  bytes: Buffer.from(bytes.subarray(start, end)),
  start: 0,
  end: end - start,
});

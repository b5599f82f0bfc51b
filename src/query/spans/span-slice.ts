/** The two forms in which scans pass spans on: borrowed for one call, or retained. */
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';

/**
 * `fields` describes the span in `bytes`. Both are valid only during the call; use `copySpan` to retain the span. A
 * distinct scan also passes the timestamp of the span's log entry.
 */
export type SpanVisitor = (scope: BlockScope, bytes: Buffer, fields: SpanFields, entryTimeMs?: number) => void;

/** A span in its stored encoding. The protobuf message is bytes[start, end). */
export interface SpanSlice {
  readonly scope: BlockScope;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
  /** Set in a whole trace if aggregations count another version of the span (see span-versions.ts). */
  readonly isSuperseded?: true;
}

/** The result is equal for spans that have the same amounts. */
export type AmountFormatter = (scope: BlockScope, bytes: Buffer, fields: SpanFields) => string;

export const omitSuperseded = (spans: readonly SpanSlice[]): SpanSlice[] =>
  spans.filter(({ isSuperseded }) => isSuperseded !== true);

const spansPerYield = 64;

/** Reads the fields of each span, and passes the span to `visit`. Yields periodically. */
export function* visitEachSpan(
  spans: readonly SpanSlice[],
  visit: (scope: BlockScope, bytes: Buffer, fields: SpanFields, slice: SpanSlice) => void,
): Generator<void, void, void> {
  const fields = new SpanFields();
  for (const [index, slice] of spans.entries()) {
    if (index % spansPerYield === 0) yield;
    fields.read(slice.bytes, slice.start, slice.end);
    visit(slice.scope, slice.bytes, fields, slice);
  }
}

/** Copies a span that a `SpanVisitor` has received. */
export const copySpan = (scope: BlockScope, bytes: Buffer, { start, end }: SpanFields): SpanSlice => ({
  scope,
  bytes: Buffer.from(bytes.subarray(start, end)),
  start: 0,
  end: end - start,
});

/**
 * Iterates over the spans of a block without decoding them, for lookups, searches and statistics. `SpanCursor`
 * describes the layout.
 */
import { SpanFields } from '../../otlp/span-fields.ts';
import type { SliceRange, SpanBlock } from '../../store/blocks/block-reader.ts';
import { type Fingerprint, computeFingerprint, mix32 } from '../../store/blocks/fingerprint.ts';
import { type BlockScope, getScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { Visibility } from '../visibility.ts';

export interface StoredSpan {
  readonly bytes: Buffer;
  readonly fields: SpanFields;
  /** All spans of a block that have the same resource and scope share this object. */
  readonly scope: BlockScope;
}

/** Low, because matching a pattern can be slow even for a single span. */
const spansPerYield = 16;

/**
 * Calls `visit` for each visible span. `visit` must not retain the span: its `fields` are reused for later spans, and
 * so are its `bytes` if `scratch` is given. Throws a `CorruptionError` or a `WireError`.
 */
export function visitBlockSpans(
  block: SpanBlock,
  visibility: Visibility,
  visit: (span: StoredSpan) => void,
  scratch?: Uint8Array,
): Generator<void, void, void> {
  return visitSlices(block.frames(scratch), visibility, visit);
}

/** Like `visitBlockSpans`, for the traces whose fingerprint `isSelected` accepts. */
export function visitSelectedTraces(
  block: SpanBlock,
  visibility: Visibility,
  isSelected: (fingerprint: Fingerprint) => boolean,
  visit: (span: StoredSpan) => void,
): Generator<void, void, void> {
  const slices = function* (): Generator<SliceRange, void, void> {
    for (const slice of block.slices()) if (isSelected(slice.fingerprint)) yield slice;
  };
  return visitSlices(slices(), visibility, visit);
}

/** Like `visitBlockSpans`, for all spans in the given frames, regardless of permissions. */
export function visitFrameSpans(
  block: SpanBlock,
  frames: readonly number[],
  visit: (span: StoredSpan) => void,
): Generator<void, void, void> {
  const slices = function* (): Generator<SliceRange, void, void> {
    for (const frame of frames) yield { ...block.frame(frame), start: 0, scopes: block.scopes };
  };
  return visitSlices(slices(), Visibility.all, visit);
}

/** Like `visitBlockSpans`, for the spans of one trace. */
export function visitTraceSpans(
  block: SpanBlock,
  { traceId, visibility }: { readonly traceId: Uint8Array; readonly visibility: Visibility },
  visit: (span: StoredSpan) => void,
): Generator<void, void, void> {
  return visitSlices(block.traceSlices(computeFingerprint(traceId)), visibility, (span) => {
    const offset = span.fields.traceIdOffset;
    // Two traces can share a fingerprint.
    for (let byte = 0; byte < traceId.length; byte += 1) if (span.bytes[offset + byte] !== traceId[byte]) return;
    visit(span);
  });
}

function* visitSlices(
  slices: Iterable<SliceRange>,
  visibility: Visibility,
  visit: (span: StoredSpan) => void,
): Generator<void, void, void> {
  const fields = new SpanFields();
  const isScopeVisible: boolean[] = [];
  for (const { raw, start, end, scopes } of slices) {
    const bytes = Buffer.from(raw.buffer, raw.byteOffset, raw.length);
    const cursor = new SpanCursor(raw, start, end);
    for (let spanNumber = 1; cursor.next(); spanNumber += 1) {
      if (spanNumber % spansPerYield === 0) yield;
      const scope = getScope(scopes, cursor.scope);
      if (!(isScopeVisible[cursor.scope] ??= visibility.allowsScope(scope))) continue;
      fields.read(bytes, cursor.start, cursor.end);
      visit({ bytes, fields, scope });
    }
    yield;
  }
}

/**
 * Hashes a trace ID and a span ID into 53 bits. Among 130,000 spans, the probability of a collision is about one in a
 * million.
 */
export function computeSpanKey(bytes: Uint8Array, traceIdOffset: number, spanIdOffset: number): number {
  const fingerprint = computeFingerprint(bytes, traceIdOffset);
  const idHigh = readWord(bytes, spanIdOffset);
  const idLow = readWord(bytes, spanIdOffset + 4);
  // IDs can be counters, so all their bits must affect the key.
  const high = ((fingerprint / 2 ** 32) ^ idHigh ^ mix32(idLow)) & 0x1f_ffff;
  return high * 2 ** 32 + ((fingerprint ^ idLow ^ mix32(idHigh)) >>> 0);
}

function readWord(bytes: Uint8Array, offset: number): number {
  return (
    ((bytes[offset] as number) << 24) |
    ((bytes[offset + 1] as number) << 16) |
    ((bytes[offset + 2] as number) << 8) |
    (bytes[offset + 3] as number)
  );
}

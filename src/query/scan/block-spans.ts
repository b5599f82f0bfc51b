/**
 * The way from a block to its spans, in the bytes they are stored in: for lookups, searches and statistics. See `SpanCursor`
 * for the layout.
 */
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockReader, OpenSlices } from '../../store/blocks/block-reader.ts';
import { type Fingerprint, computeFingerprint } from '../../store/blocks/fingerprint.ts';
import { type Scope, scopeAt } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { Visibility } from '../visibility.ts';

export interface StoredSpan {
  readonly bytes: Buffer;
  readonly fields: SpanFields;
  /** The same object for all spans of the block that have this resource and scope. */
  readonly scope: Scope;
}

/** Patterns can take long for a single span. */
const spansPerStep = 16;

/**
 * Calls `take` for each visible span. The object that it gets holds the next span afterwards. A job that can pause.
 * Throws `DamagedError` or `WireError`. With `room`, the bytes of a span may also be gone once `take` returns.
 */
export function walkingSpans(
  block: BlockReader,
  visibility: Visibility,
  take: (span: StoredSpan) => void,
  room?: Uint8Array,
): Generator<void, void, void> {
  return walking(block.frames(room), visibility, take);
}

/** The same for the spans of some traces. */
export function walkingTraces(
  block: BlockReader,
  visibility: Visibility,
  isMeant: (fingerprint: Fingerprint) => boolean,
  take: (span: StoredSpan) => void,
): Generator<void, void, void> {
  const slices = function* (): Generator<OpenSlices, void, void> {
    for (const slice of block.slices()) if (isMeant(slice.fingerprint)) yield slice;
  };
  return walking(slices(), visibility, take);
}

/** The same for the spans in some of the frames. */
export function walkingFrames(
  block: BlockReader,
  frames: readonly number[],
  take: (span: StoredSpan) => void,
): Generator<void, void, void> {
  const slices = function* (): Generator<OpenSlices, void, void> {
    for (const frame of frames) yield { ...block.frame(frame), start: 0, scopes: block.scopes };
  };
  return walking(slices(), Visibility.all, take);
}

/** The same for the spans of one trace. `opener`: see `BlockReader.slicesOf`. */
export function walkingTrace(
  block: BlockReader,
  { traceId, visibility }: { readonly traceId: Uint8Array; readonly visibility: Visibility },
  take: (span: StoredSpan) => void,
  opener?: Pick<BlockReader, 'frame'>,
): Generator<void, void, void> {
  return walking(block.slicesOf(computeFingerprint(traceId), opener), visibility, (span) => {
    const at = span.fields.traceIdOffset;
    // Two traces can share a fingerprint.
    for (let byte = 0; byte < traceId.length; byte += 1) if (span.bytes[at + byte] !== traceId[byte]) return;
    take(span);
  });
}

function* walking(
  slices: Iterable<OpenSlices>,
  visibility: Visibility,
  take: (span: StoredSpan) => void,
): Generator<void, void, void> {
  const fields = new SpanFields();
  const { isRestricted } = visibility;
  const areVisible: boolean[] = [];
  for (const { raw, start, end, scopes } of slices) {
    const bytes = Buffer.from(raw.buffer, raw.byteOffset, raw.length);
    const cursor = new SpanCursor(raw, start, end);
    for (let span = 1; cursor.next(); span += 1) {
      if (span % spansPerStep === 0) yield;
      const scope = scopeAt(scopes, cursor.scope);
      if (isRestricted && !(areVisible[cursor.scope] ??= visibility.allowsScope(scope))) continue;
      fields.read(bytes, cursor.start, cursor.end);
      take({ bytes, fields, scope });
    }
    yield;
  }
}

/** 53 bits made of a trace id and a span id. Two spans of a sample share them in about one sample of a million. */
export function spanKey(bytes: Uint8Array, traceIdAt: number, spanIdAt: number): number {
  const high = uint32At(bytes, spanIdAt) ^ Math.imul(uint32At(bytes, traceIdAt + 8), 0x85ebca6b);
  const low = uint32At(bytes, spanIdAt + 4) ^ Math.imul(uint32At(bytes, traceIdAt + 12), 0x9e3779b1);
  return (high & 0x1f_ffff) * 2 ** 32 + (low >>> 0);
}

function uint32At(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)
  );
}

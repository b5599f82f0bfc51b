import { CorruptionError } from '../storage-errors.ts';
import { VarintReader } from '../varint.ts';

/**
 * Iterates over the spans in a frame's slices without allocating per span. frame-writer.ts defines the layout, and the
 * only other reader is wasm/summarise.ts.
 */
export class SpanCursor {
  /** The scope ID of the current span. */
  scope = 0;
  /** The current span's message is raw[start, end). */
  start = 0;
  end = 0;
  readonly #reader: VarintReader;
  readonly #slicesEnd: number;

  /** Reads the slices in raw[start, end). `start` must be at a slice boundary. */
  constructor(raw: Uint8Array, start: number, end: number) {
    this.#reader = new VarintReader(raw);
    this.end = start;
    this.#slicesEnd = end;
  }

  /** Advances to the next span, or returns false at the end. Throws `CorruptionError` if the span is truncated. */
  next(): boolean {
    if (this.end >= this.#slicesEnd) return false;
    const reader = this.#reader;
    reader.offset = this.end;
    this.scope = reader.readVarint();
    const length = reader.readVarint();
    this.start = reader.offset;
    this.end = this.start + length;
    if (!reader.isValid || this.end > this.#slicesEnd)
      throw new CorruptionError('block', 'slice ends in the middle of a span');
    return true;
  }
}

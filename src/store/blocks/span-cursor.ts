import { CorruptionError } from '../storage-errors.ts';
import { VarintReader } from '../varint.ts';

/**
 * Goes from span to span through slices of a frame, without an object for each. frame-writer.ts writes their layout, and
 * besides this class only wasm/summarise.ts reads it.
 */
export class SpanCursor {
  /** The number of the span's scope. */
  scope = 0;
  /** The span message is raw[start, end). */
  start = 0;
  end = 0;
  readonly #reader: VarintReader;
  readonly #slicesEnd: number;

  /** Reads the slices in raw[start, end), which begin with a slice. */
  constructor(raw: Uint8Array, start: number, end: number) {
    this.#reader = new VarintReader(raw);
    this.end = start;
    this.#slicesEnd = end;
  }

  /** Goes to the next span. Returns false after the last one. Throws `DamagedError` if it is cut. */
  next(): boolean {
    if (this.end >= this.#slicesEnd) return false;
    const reader = this.#reader;
    reader.offset = this.end;
    this.scope = reader.next();
    const length = reader.next();
    this.start = reader.offset;
    this.end = this.start + length;
    if (!reader.ok || this.end > this.#slicesEnd)
      throw new CorruptionError('a block', 'a slice does not hold whole spans');
    return true;
  }
}

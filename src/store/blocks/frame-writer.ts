/**
 * Packs slices into frames, compresses each full frame, and collects the frame and slice lists for the block directory.
 *
 * A frame is a sequence of slices. A slice is a sequence of spans, each stored as a scope ID varint, a length varint
 * and the span's bytes. The last frame ends with the block's scopes, each stored as two length-prefixed byte strings.
 * Every lookup must decompress that frame in addition to the one with its trace, so the last frame holds slices only if
 * it stays small or is the only frame.
 */
import type { Codec } from '../../platform/codec.ts';
import { invariant } from '../../raft/invariant.ts';
import { ByteWriter, measureVarint, type VarintReader, writeVarint } from '../varint.ts';
import type { BlockScope } from './scope-table.ts';

export interface ClosedFrame {
  readonly rawBytes: number;
  readonly compressed: Uint8Array;
  readonly sliceCount: number;
}

export class FrameWriter {
  readonly closedFrames: ClosedFrame[] = [];
  /** Per slice, in frame order: the ID of its trace in the block's `FingerprintTable`, and its raw size. */
  readonly sliceTraces: number[] = [];
  readonly sliceLengths: number[] = [];
  readonly #codec: Codec;
  readonly #onFrame: ((raw: Uint8Array, end: number) => void) | undefined;
  readonly #targetFrameBytes: number;
  #frameBuffer: Buffer;
  #offset = 0;
  #sliceStart = 0;
  #sliceCount = 0;

  /**
   * `buffer` holds the current frame, and must not be used elsewhere until the last frame is closed. `onFrame` receives
   * the slices of each frame, raw[0, end), before compression.
   */
  constructor(
    codec: Codec,
    targetFrameBytes: number,
    buffer: Buffer,
    onFrame?: (raw: Uint8Array, end: number) => void,
  ) {
    this.#onFrame = onFrame;
    this.#codec = codec;
    this.#targetFrameBytes = targetFrameBytes;
    this.#frameBuffer = buffer;
  }

  get closedRawBytes(): number {
    return this.closedFrames.reduce((sum, { rawBytes }) => sum + rawBytes, 0);
  }
  /** The size of the current slice so far. */
  get sliceBytes(): number {
    return this.#offset - this.#sliceStart;
  }

  wouldOverflowFrame(bytes: number): boolean {
    return this.#offset + bytes > this.#targetFrameBytes;
  }

  /** Closes the current frame if a slice of this size does not fit. Returns whether the frame was closed. */
  closeFrameIfFull(bytes: number): boolean {
    if (this.#offset === 0 || !this.wouldOverflowFrame(bytes)) return false;
    this.closeFrame();
    return true;
  }

  /** Appends the span in source[start, end) to the current slice. */
  writeSpan(scopeId: number, source: Buffer, start: number, end: number): void {
    this.#reserve(measureVarint(scopeId) + measureVarint(end - start) + end - start);
    this.#offset = writeVarint(this.#frameBuffer, this.#offset, scopeId);
    this.#offset = writeVarint(this.#frameBuffer, this.#offset, end - start);
    this.#offset += source.copy(this.#frameBuffer, this.#offset, start, end);
  }

  endSlice(trace: number): void {
    invariant(this.sliceBytes > 0, 'a slice must not be empty');
    this.sliceTraces.push(trace);
    this.sliceLengths.push(this.sliceBytes);
    this.#sliceCount += 1;
    this.#sliceStart = this.#offset;
  }

  /** Compresses the current frame, whose slices end at `slicesEnd`, and starts a new one. */
  closeFrame(slicesEnd = this.#offset): void {
    invariant(this.sliceBytes === 0, 'a slice must not cross a frame boundary');
    this.#onFrame?.(this.#frameBuffer, slicesEnd);
    const raw = this.#frameBuffer.subarray(0, this.#offset);
    this.closedFrames.push({
      rawBytes: raw.length,
      compressed: this.#codec.compress(raw),
      sliceCount: this.#sliceCount,
    });
    this.#offset = 0;
    this.#sliceStart = 0;
    this.#sliceCount = 0;
  }

  /** Appends the scopes and closes the last frame. */
  finish(scopes: readonly BlockScope[]): void {
    const totalScopeBytes = scopes.reduce(
      (sum, { resourceBytes, scopeBytes }) => sum + resourceBytes.length + scopeBytes.length,
      0,
    );
    if (this.#offset > 0 && this.closedFrames.length > 0 && this.#offset + totalScopeBytes > this.#targetFrameBytes / 2)
      this.closeFrame();
    const slicesEnd = this.#offset;
    const encodedScopes = encodeScopes(scopes);
    this.#reserve(encodedScopes.length);
    this.#frameBuffer.set(encodedScopes, this.#offset);
    this.#offset += encodedScopes.length;
    this.#sliceStart = this.#offset;
    this.closeFrame(slicesEnd);
  }

  #reserve(bytes: number): void {
    if (this.#offset + bytes <= this.#frameBuffer.length) return;
    const newBuffer = Buffer.allocUnsafeSlow(Math.max(this.#offset + bytes, 2 * this.#frameBuffer.length));
    this.#frameBuffer.copy(newBuffer, 0, 0, this.#offset);
    this.#frameBuffer = newBuffer;
  }
}

/** Encodes the scopes as they are stored at the end of the last frame. */
export function encodeScopes(scopes: readonly BlockScope[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { resourceBytes, scopeBytes } of scopes)
    for (const bytes of [resourceBytes, scopeBytes]) {
      writer.writeVarint(bytes.length);
      writer.writeBytes(bytes);
    }
  return writer.bytes;
}

/** The inverse of `encodeScopes`, for the rest of the reader's bytes. The caller must check `reader.isValid`. */
export function decodeScopes(reader: VarintReader): BlockScope[] {
  const scopes = [];
  while (!reader.isAtEnd)
    scopes.push({
      resourceBytes: reader.readBytes(reader.readVarint()),
      scopeBytes: reader.readBytes(reader.readVarint()),
    });
  return scopes;
}

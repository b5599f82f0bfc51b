/**
 * Implements `Codec` with Node.js's zstd, which compresses spans 5x at about 0.9 µs per span. A negative level would
 * save 12% of that time but produce 13% more bytes.
 */
import { constants, createZstdCompress, createZstdDecompress, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { KiB } from '../../common/units.ts';
import type { Codec } from '../codec.ts';

/**
 * The zstd parameters: level 3's strategy, with tables sized for small frames. The output is 3% smaller than at level
 * 1, for 0.15 µs more per span.
 */
const params = {
  [constants.ZSTD_c_compressionLevel]: 1,
  [constants.ZSTD_c_strategy]: constants.ZSTD_dfast,
  [constants.ZSTD_c_minMatch]: 5,
  [constants.ZSTD_c_hashLog]: 14,
  [constants.ZSTD_c_chainLog]: 14,
};
/** The smallest output chunk size that zlib accepts. */
const minChunkBytes = 64;
/** The largest input for the shared compressor. Most frames are smaller, and larger ones use a new context. */
const maxSharedInputBytes = 128 * KiB;

export const realCodec: Codec = {
  compress(raw) {
    if (compressor === undefined) compressor = FrameCompressor.create();
    const frame = raw.length <= maxSharedInputBytes ? compressor?.compress(raw) : undefined;
    return frame ?? compressWithNewContext(raw);
  },
  decompress(frame, rawBytes, scratch) {
    if (decompressor === undefined) decompressor = FrameDecompressor.create();
    const raw = decompressor?.decompress(frame, rawBytes, scratch);
    if (raw !== undefined) return raw;
    // Discard the shared context, which may be mid-frame. Only a fresh one can determine whether the frame is corrupt.
    if (decompressor !== null) decompressor = undefined;
    return decompressWithNewContext(frame, rawBytes);
  },
};

function decompressWithNewContext(frame: Uint8Array, rawBytes: number): Uint8Array {
  const raw = zstdDecompressSync(frame, {
    chunkSize: Math.max(rawBytes, minChunkBytes),
    maxOutputLength: Math.max(rawBytes, 1),
  });
  if (raw.length !== rawBytes) throw new Error(`frame decompressed to ${raw.length} bytes, expected ${rawBytes}`);
  return toUint8Array(raw);
}

/** Returns the worst-case compressed size (ZSTD_compressBound, rounded up). */
const compressBound = (rawBytes: number): number => rawBytes + (rawBytes >>> 7) + 128;

function compressWithNewContext(raw: Uint8Array): Uint8Array {
  // Pledging the size lets zstd choose suitable tables. A single worst-case output chunk avoids concatenation.
  return toUint8Array(
    zstdCompressSync(raw, { params, chunkSize: compressBound(raw.length), pledgedSrcSize: raw.length }),
  );
}

/** The undocumented internals of a Node.js compression stream that this file uses. */
interface StreamInternals {
  readonly _handle: {
    writeSync(
      flush: number,
      input: Uint8Array,
      inputOffset: number,
      inputBytes: number,
      output: Uint8Array,
      outputOffset: number,
      outputBytes: number,
    ): void;
  };
  /** The remaining output space and the unconsumed input bytes after a write. */
  readonly _writeState: Uint32Array;
}

const getInternals = (stream: NodeJS.EventEmitter, onError: () => void): StreamInternals =>
  stream.on('error', onError) as unknown as StreamInternals;

/**
 * Compresses all frames with one zstd context and one output buffer. `zstdCompressSync` allocates both for every frame,
 * which costs 30% of its time and triggers full garbage collections. The output is identical.
 */
class FrameCompressor {
  readonly #internals = getInternals(createZstdCompress({ params }), () => (this.#hasFailed = true));
  readonly #output = Buffer.allocUnsafeSlow(compressBound(maxSharedInputBytes));
  #hasFailed = false;

  /** Returns null if this version of Node.js has different internals. */
  static create(): FrameCompressor | null {
    try {
      const instance = new FrameCompressor();
      const probe = Buffer.from('frame after frame, frame after frame');
      // If the context retained state from the first frame, the second would differ.
      const [first, second] = [instance.compress(probe), instance.compress(probe)];
      const expected = compressWithNewContext(probe);
      const isCorrect = [first, second].every((frame) => frame !== undefined && Buffer.compare(frame, expected) === 0);
      return isCorrect ? instance : null;
    } catch {
      return null;
    }
  }

  /** Returns undefined if the frame was not produced in a single write, which permanently disables this compressor. */
  compress(raw: Uint8Array): Uint8Array | undefined {
    if (this.#hasFailed) return undefined;
    const { _handle: handle, _writeState: state } = this.#internals;
    const output = this.#output;
    handle.writeSync(constants.ZSTD_e_end, raw, 0, raw.length, output, 0, output.length);
    const [unusedOutputBytes = 0, unreadInputBytes = 0] = state;
    this.#hasFailed ||= unreadInputBytes > 0 || unusedOutputBytes === 0 || unusedOutputBytes === output.length;
    return this.#hasFailed ? undefined : new Uint8Array(output.subarray(0, output.length - unusedOutputBytes));
  }
}

/** Shared by the whole process and created lazily. Null if this version of Node.js does not support it. */
let compressor: FrameCompressor | null | undefined;

/** A sentinel that no successful write leaves in `_writeState`. */
const stateUnset = 0xffff_ffff;

/**
 * Decompresses all frames with one zstd context, because a new context per frame is 50% slower. The context is
 * discarded after any unexpected result, because it may be in the middle of a frame.
 */
class FrameDecompressor {
  readonly #internals = getInternals(createZstdDecompress(), () => (this.#hasFailed = true));
  #hasFailed = false;

  /** Returns null if this version of Node.js has different internals. */
  static create(): FrameDecompressor | null {
    try {
      const instance = new FrameDecompressor();
      const probe = Buffer.from('frame after frame, frame after frame');
      const frame = compressWithNewContext(probe);
      const results = [instance.decompress(frame, probe.length), instance.decompress(frame, probe.length)];
      return results.every((raw) => raw !== undefined && Buffer.compare(raw, probe) === 0) ? instance : null;
    } catch {
      return null;
    }
  }

  /** Returns undefined unless `frame` is a single complete frame of exactly `rawBytes` uncompressed bytes. */
  decompress(frame: Uint8Array, rawBytes: number, scratch?: Uint8Array): Uint8Array | undefined {
    if (this.#hasFailed) return undefined;
    const { _handle: handle, _writeState: state } = this.#internals;
    // Provide one spare byte, because a full output buffer would not reveal whether the frame has ended.
    const canUseScratch = scratch !== undefined && scratch.length > rawBytes;
    const output = canUseScratch
      ? scratch.subarray(0, rawBytes + 1)
      : new Uint8Array(Buffer.allocUnsafeSlow(rawBytes + 1).buffer);
    // If zstd rejects the frame, it leaves the state untouched and reports the error asynchronously.
    state.fill(stateUnset);
    handle.writeSync(constants.ZSTD_e_end, frame, 0, frame.length, output, 0, output.length);
    const [unusedOutputBytes, unreadInputBytes] = state;
    this.#hasFailed ||= unusedOutputBytes !== 1 || unreadInputBytes !== 0;
    return this.#hasFailed ? undefined : output.subarray(0, rawBytes);
  }
}

/** Shared by the whole process, like the compressor. */
let decompressor: FrameDecompressor | null | undefined;

/** Returns a plain Uint8Array view, because `Buffer.slice` does not copy as callers expect. */
function toUint8Array(buffer: Buffer): Uint8Array {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.length);
}

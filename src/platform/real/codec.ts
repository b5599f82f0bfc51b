/** The zstd of Node.js: 5x smaller, at about 0.9 us a span. A negative level saves 12 % of that time, and costs 13 % more bytes. */
import { constants, createZstdCompress, createZstdDecompress, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { KiB } from '../../common/units.ts';
import type { Codec } from '../codec.ts';

/** The method of level 3, with tables that suit small frames: 3 % fewer bytes than level 1, for 0.15 us more a span. */
const params = {
  [constants.ZSTD_c_compressionLevel]: 1,
  [constants.ZSTD_c_strategy]: constants.ZSTD_dfast,
  [constants.ZSTD_c_minMatch]: 5,
  [constants.ZSTD_c_hashLog]: 14,
  [constants.ZSTD_c_chainLog]: 14,
};
/** The least size of an output piece that zlib accepts. */
const chunkBytesMin = 64;
/** Most frames are smaller. A larger one gets a compressor of its own. */
const reusedBytesMax = 128 * KiB;

export const realCodec: Codec = {
  compress(raw) {
    if (compressor === undefined) compressor = FrameCompressor.make();
    const frame = raw.length <= reusedBytesMax ? compressor?.compress(raw) : undefined;
    return frame ?? compressOnce(raw);
  },
  decompress(frame, rawBytes, room) {
    if (decompressor === undefined) decompressor = FrameDecompressor.make();
    const raw = decompressor?.decompress(frame, rawBytes, room);
    if (raw !== undefined) return raw;
    // Only a new context can tell whether the frame is damaged.
    if (decompressor !== null) decompressor = undefined;
    return decompressOnce(frame, rawBytes);
  },
};

function decompressOnce(frame: Uint8Array, rawBytes: number): Uint8Array {
  const raw = zstdDecompressSync(frame, {
    chunkSize: Math.max(rawBytes, chunkBytesMin),
    maxOutputLength: Math.max(rawBytes, 1),
  });
  if (raw.length !== rawBytes) throw new Error(`a frame holds ${raw.length} bytes instead of ${rawBytes}`);
  return plain(raw);
}

/** The greatest length of a frame of `rawBytes` raw bytes (ZSTD_compressBound, rounded up). */
const frameBytesMax = (rawBytes: number): number => rawBytes + (rawBytes >>> 7) + 128;

function compressOnce(raw: Uint8Array): Uint8Array {
  // With the size known, zstd chooses tables that fit. One output piece of the greatest length saves joining pieces.
  return plain(zstdCompressSync(raw, { params, chunkSize: frameBytesMax(raw.length), pledgedSrcSize: raw.length }));
}

/** The inside of a compression stream of Node.js, as far as it is used here. Its documentation does not promise it. */
interface StreamHandle {
  readonly _handle: {
    writeSync(
      flush: number,
      from: Uint8Array,
      at: number,
      bytes: number,
      to: Uint8Array,
      out: number,
      room: number,
    ): void;
  };
  /** Room left in the output, and bytes left in the input, after a write. */
  readonly _writeState: Uint32Array;
}

/**
 * Compresses all frames with one zstd context and one output buffer. `zstdCompressSync` creates both for every frame:
 * this costs 30 % of its time, and its garbage makes V8 run full collections. The compressed bytes are the same.
 */
class FrameCompressor {
  readonly #stream = createZstdCompress({ params });
  readonly #inner: StreamHandle;
  readonly #output = Buffer.allocUnsafeSlow(frameBytesMax(reusedBytesMax));
  #failed = false;

  private constructor() {
    this.#inner = this.#stream as unknown as StreamHandle;
    this.#stream.on('error', () => (this.#failed = true));
  }

  /** Null when this version of Node.js has other internals. */
  static make(): FrameCompressor | null {
    try {
      const made = new FrameCompressor();
      const probe = Buffer.from('frame after frame, frame after frame');
      // If the context kept anything of the first frame, the second one would differ.
      const [first, second] = [made.compress(probe), made.compress(probe)];
      const expected = compressOnce(probe);
      const isSound = [first, second].every((frame) => frame !== undefined && Buffer.compare(frame, expected) === 0);
      return isSound ? made : null;
    } catch {
      return null;
    }
  }

  /** Undefined when the frame did not come out in one piece. After that, this compressor is not used again. */
  compress(raw: Uint8Array): Uint8Array | undefined {
    if (this.#failed) return undefined;
    const { _handle: handle, _writeState: state } = this.#inner;
    const output = this.#output;
    handle.writeSync(constants.ZSTD_e_end, raw, 0, raw.length, output, 0, output.length);
    const [room = 0, left = 0] = state;
    this.#failed ||= left > 0 || room === 0 || room === output.length;
    return this.#failed ? undefined : new Uint8Array(output.subarray(0, output.length - room));
  }
}

/** One for the whole process, created when it is first needed. Null when this Node.js does not allow one. */
let compressor: FrameCompressor | null | undefined;

/** A value that no write leaves in the state. */
const stateUnset = 0xffff_ffff;

/**
 * Decompresses all frames with one zstd context: a new one for each frame takes half as long again. After anything
 * unexpected, the context is given up: it may be in the middle of a frame.
 */
class FrameDecompressor {
  readonly #stream = createZstdDecompress();
  readonly #inner: StreamHandle;
  #failed = false;

  private constructor() {
    this.#inner = this.#stream as unknown as StreamHandle;
    this.#stream.on('error', () => (this.#failed = true));
  }

  /** Null when this version of Node.js has other internals. */
  static make(): FrameDecompressor | null {
    try {
      const made = new FrameDecompressor();
      const probe = Buffer.from('frame after frame, frame after frame');
      const frame = compressOnce(probe);
      const opened = [made.decompress(frame, probe.length), made.decompress(frame, probe.length)];
      return opened.every((raw) => raw !== undefined && Buffer.compare(raw, probe) === 0) ? made : null;
    } catch {
      return null;
    }
  }

  /** Undefined unless `frame` is one complete frame of exactly `rawBytes` raw bytes. */
  decompress(frame: Uint8Array, rawBytes: number, room?: Uint8Array): Uint8Array | undefined {
    if (this.#failed) return undefined;
    const { _handle: handle, _writeState: state } = this.#inner;
    // One byte more than needed: a full output does not show whether the frame has ended.
    const fits = room !== undefined && room.length > rawBytes;
    const output = fits ? room.subarray(0, rawBytes + 1) : new Uint8Array(Buffer.allocUnsafeSlow(rawBytes + 1).buffer);
    // When zstd rejects the frame, the state stays as it was, and the error comes in a later turn.
    state.fill(stateUnset);
    handle.writeSync(constants.ZSTD_e_end, frame, 0, frame.length, output, 0, output.length);
    const [unused, left] = state;
    this.#failed ||= unused !== 1 || left !== 0;
    return this.#failed ? undefined : output.subarray(0, rawBytes);
  }
}

/** One for the whole process, like the compressor. */
let decompressor: FrameDecompressor | null | undefined;

/** The same bytes as a plain Uint8Array, because `slice` of a Buffer does not copy. */
function plain(buffer: Buffer): Uint8Array {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.length);
}

/**
 * Framing on a byte stream:
 *
 *   body length u32 | header length u32 | CRC-32 of those eight bytes and the header | header | body
 *
 * The header describes the frame, and the body holds raw entries or blocks. Network input is untrusted: lengths are
 * checked before memory is allocated, and the first error throws a `FrameError`, after which the stream is unusable.
 */
import { limits } from '../../common/limits.ts';
import { crc32 } from '../../platform/digest.ts';
import { findValueEnd, type HeaderFields, FrameError, unpackFields } from './frame-header.ts';

export interface Frame {
  readonly header: Uint8Array;
  readonly body: Uint8Array;
  /** The unpacked header, cached by `getHeaderFields`. */
  fields?: HeaderFields;
}

const prefixBytes = 12;

/**
 * Returns a frame's unpacked header, which is cached so that the signal decoder and the message decoder unpack it only
 * once. Throws `FrameError`.
 */
export function getHeaderFields(frame: Frame): HeaderFields {
  frame.fields ??= unpackFields(frame.header);
  return frame.fields;
}

/** Returns the chunks to write for one frame. `body` is not copied, and must not be modified afterward. */
export function encodeFrame(header: Uint8Array, body: readonly Uint8Array[] = []): Uint8Array[] {
  const bodyBytes = body.reduce((sum, chunk) => sum + chunk.length, 0);
  if (header.length > limits.frameHeaderBytesMax || prefixBytes + header.length + bodyBytes > limits.frameBytesMax) {
    throw new RangeError(
      `message exceeds the frame size limit (header: ${header.length} bytes, body: ${bodyBytes} bytes)`,
    );
  }
  const prefixAndHeader = new Uint8Array(prefixBytes + header.length);
  const view = new DataView(prefixAndHeader.buffer);
  view.setUint32(0, bodyBytes);
  view.setUint32(4, header.length);
  prefixAndHeader.set(header, prefixBytes);
  view.setUint32(8, computeChecksum(prefixAndHeader.subarray(0, 8), header));
  return [prefixAndHeader, ...body];
}

function computeChecksum(lengths: Uint8Array, header: Uint8Array): number {
  return crc32(header, crc32(lengths));
}

/** Splits a byte stream into frames. */
export class FrameReader {
  /** The body bytes of all frames so far, including an incomplete one. */
  totalBodyBytes = 0;
  readonly #onFrame: (frame: Frame) => void;
  #maxFrameBytes: number;
  /** Buffers the prefix and header of the current frame while they are incomplete. */
  #partialHeader: Uint8Array = new Uint8Array(0);
  #header: Uint8Array | null = null;
  #body: Uint8Array = new Uint8Array(0);
  #bodyBytesRead = 0;
  #stopped = false;

  constructor(options: { readonly maxFrameBytes: number; readonly onFrame: (frame: Frame) => void }) {
    this.#maxFrameBytes = options.maxFrameBytes;
    this.#onFrame = options.onFrame;
  }

  /** Raises the frame size limit once the peer has identified itself. */
  setMaxFrameBytes(maxFrameBytes: number): void {
    this.#maxFrameBytes = maxFrameBytes;
  }

  /** Stops delivering frames, including any that remain in the bytes currently being pushed. */
  stop(): void {
    this.#stopped = true;
    this.#partialHeader = this.#body = new Uint8Array(0);
  }

  /** Consumes the next bytes of the stream and delivers every frame that they complete. Throws `FrameError`. */
  push(bytes: Uint8Array): void {
    let remaining = bytes;
    while (remaining.length > 0 && !this.#stopped) {
      remaining = this.#header === null ? this.#readHeader(remaining) : this.#readBody(remaining);
    }
  }

  #readHeader(bytes: Uint8Array): Uint8Array {
    // A complete prefix and header are read without copying. Otherwise they are buffered until the rest arrives.
    const buffered =
      this.#partialHeader.length === 0 ? bytes : new Uint8Array(Buffer.concat([this.#partialHeader, bytes]));
    const view = new DataView(buffered.buffer, buffered.byteOffset, buffered.length);
    const headerBytes = buffered.length < prefixBytes ? 0 : view.getUint32(4);
    if (buffered.length >= prefixBytes) this.#checkLengths(view.getUint32(0), headerBytes);
    const header = buffered.subarray(prefixBytes, prefixBytes + headerBytes);
    // The checksum needs the complete header. Until then, a corrupt length would swallow the following frames.
    if ((findValueEnd(header) ?? headerBytes) < headerBytes) throw new FrameError('trailing bytes in header');
    if (buffered.length < prefixBytes + headerBytes || buffered.length < prefixBytes) {
      this.#partialHeader = buffered === bytes ? bytes.slice() : buffered;
      return new Uint8Array(0);
    }
    if (view.getUint32(8) !== computeChecksum(buffered.subarray(0, 8), header))
      throw new FrameError('frame checksum mismatch');
    this.#partialHeader = new Uint8Array(0);
    // Give the body its own exactly sized buffer, because entries are cached and must not pin socket buffers.
    this.#body = allocateUninitialized(view.getUint32(0));
    this.#bodyBytesRead = 0;
    this.#header = this.#body.length === 0 ? header : header.slice();
    if (this.#body.length === 0) this.#emitFrame();
    return buffered.subarray(prefixBytes + headerBytes);
  }

  #checkLengths(bodyBytes: number, headerBytes: number): void {
    if (headerBytes === 0 || headerBytes > limits.frameHeaderBytesMax) {
      throw new FrameError(`header size must be 1 to ${limits.frameHeaderBytesMax} bytes, got ${headerBytes}`);
    }
    const frameBytes = prefixBytes + headerBytes + bodyBytes;
    if (frameBytes > this.#maxFrameBytes) {
      throw new FrameError(`frame size must be at most ${this.#maxFrameBytes} bytes, got ${frameBytes}`);
    }
  }

  #readBody(bytes: Uint8Array): Uint8Array {
    const chunk = bytes.subarray(0, this.#body.length - this.#bodyBytesRead);
    this.#body.set(chunk, this.#bodyBytesRead);
    this.#bodyBytesRead += chunk.length;
    this.totalBodyBytes += chunk.length;
    if (this.#bodyBytesRead === this.#body.length) this.#emitFrame();
    return bytes.subarray(chunk.length);
  }

  #emitFrame(): void {
    const frame = { header: this.#header ?? new Uint8Array(0), body: this.#body };
    this.#header = null;
    this.#body = new Uint8Array(0);
    this.#onFrame(frame);
  }
}

/** Allocates without zeroing, which would cost as much as verifying the bytes. The caller overwrites every byte. */
function allocateUninitialized(length: number): Uint8Array {
  return new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
}

/**
 * Reuses the buffers for the bodies of requests. New buffers for each body would be more than half of what a node
 * allocates at its peak. They are outside of V8's heap, and V8 would answer them with several full garbage collections
 * a second.
 *
 * A caller gives a buffer back only when it knows that nothing points into it any more. A buffer that is not given back
 * is garbage collected.
 */
import { limits } from '../../common/limits.ts';
import type { Reserve } from './request-body.ts';

/**
 * The smallest buffer. Sizes are powers of two, so a buffer has at most about twice the size that was asked for. That
 * full size is reserved.
 */
const classBytesMin = 16 * 1024;

export class RequestBuffers {
  readonly #spare = new Map<number, ArrayBuffer[]>();
  /**
   * Buffers in use. Only these can be given back, and only once: if two requests shared a buffer, one of them would be
   * acknowledged with the spans of the other.
   */
  readonly #out = new WeakSet<ArrayBufferLike>();
  #spareBytes = 0;

  /** A buffer for a body of `bytes`. It is not cleared. */
  take(bytes: number, reserve: Reserve): Uint8Array {
    const classBytes = classOf(bytes);
    // Small buffers cost little to allocate. Large ones are not worth keeping, and are left to the garbage collector.
    if (classBytes === null || !reserve(classBytes)) return Buffer.allocUnsafe(bytes);
    const spare = this.#spare.get(classBytes)?.pop();
    if (spare !== undefined) this.#spareBytes -= classBytes;
    const buffer = spare ?? Buffer.allocUnsafeSlow(classBytes).buffer;
    this.#out.add(buffer);
    return new Uint8Array(buffer, 0, bytes);
  }

  /** Takes back a buffer into which nothing points any more. Ignores bytes that `take` did not give out. */
  release(taken: Uint8Array): void {
    const { buffer } = taken;
    if (!this.#out.delete(buffer) || !(buffer instanceof ArrayBuffer)) return;
    const { byteLength } = buffer;
    if (this.#spareBytes + byteLength > limits.spareBufferBytesMax) return;
    const spare = this.#spare.get(byteLength);
    if (spare === undefined) this.#spare.set(byteLength, [buffer]);
    else spare.push(buffer);
    this.#spareBytes += byteLength;
  }
}

/** The size of the buffer for `bytes`; null when they are too few or too many to reuse a buffer. */
function classOf(bytes: number): number | null {
  if (bytes < classBytesMin / 2 || bytes > limits.spareBufferBytesMax / 8) return null;
  let classBytes = classBytesMin;
  while (classBytes < bytes) classBytes *= 2;
  return classBytes;
}

/**
 * A pool of buffers for request bodies. Without it, these buffers would be more than half of a node's allocations at
 * peak load. They live outside the V8 heap, and would trigger several full garbage collections per second.
 *
 * Callers release a buffer only when they are certain that no view of it is still in use. A buffer that is never
 * released is garbage collected.
 */
import { limits } from '../../common/limits.ts';
import type { ReserveMemory } from './request-body.ts';

/** Size classes are powers of two, so a buffer is at most about twice the requested size. The full size is reserved. */
const minSizeClassBytes = 16 * 1024;

export class RequestBufferPool {
  readonly #freeLists = new Map<number, ArrayBuffer[]>();
  /**
   * Only these buffers can be released, and only once: if two requests shared a buffer, one would be acknowledged with
   * the other's spans.
   */
  readonly #inUse = new WeakSet<ArrayBufferLike>();
  #freeBytes = 0;

  /** Returns an uninitialized buffer of `bytes`. */
  acquire(bytes: number, reserve: ReserveMemory): Uint8Array {
    const classBytes = getSizeClass(bytes);
    // Small buffers are cheap to allocate, and large ones are not worth keeping.
    if (classBytes === null || !reserve(classBytes)) return Buffer.allocUnsafe(bytes);
    const pooled = this.#freeLists.get(classBytes)?.pop();
    if (pooled !== undefined) this.#freeBytes -= classBytes;
    const buffer = pooled ?? Buffer.allocUnsafeSlow(classBytes).buffer;
    this.#inUse.add(buffer);
    return new Uint8Array(buffer, 0, bytes);
  }

  /** Returns a buffer to the pool. Ignores buffers that did not come from it. */
  release(bytes: Uint8Array): void {
    const { buffer } = bytes;
    if (!this.#inUse.delete(buffer) || !(buffer instanceof ArrayBuffer)) return;
    const { byteLength } = buffer;
    if (this.#freeBytes + byteLength > limits.spareBufferBytesMax) return;
    const freeList = this.#freeLists.get(byteLength);
    if (freeList === undefined) this.#freeLists.set(byteLength, [buffer]);
    else freeList.push(buffer);
    this.#freeBytes += byteLength;
  }
}

/** Returns the size class for `bytes`, or null if the size is too small or too large to be pooled. */
function getSizeClass(bytes: number): number | null {
  if (bytes < minSizeClassBytes / 2 || bytes > limits.spareBufferBytesMax / 8) return null;
  let classBytes = minSizeClassBytes;
  while (classBytes < bytes) classBytes *= 2;
  return classBytes;
}

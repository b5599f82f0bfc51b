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
  readonly #buffersInUse = new WeakSet<ArrayBufferLike>();
  #freeBytes = 0;

  /** Returns an uninitialized buffer of `sizeBytes`. */
  acquire(sizeBytes: number, reserve: ReserveMemory): Uint8Array {
    const classBytes = getSizeClass(sizeBytes);
    // Small buffers are cheap to allocate, and large ones are not worth keeping.
    if (classBytes === null || !reserve(classBytes)) return Buffer.allocUnsafe(sizeBytes);
    const pooledBuffer = this.#freeLists.get(classBytes)?.pop();
    if (pooledBuffer !== undefined) this.#freeBytes -= classBytes;
    const buffer = pooledBuffer ?? Buffer.allocUnsafeSlow(classBytes).buffer;
    this.#buffersInUse.add(buffer);
    return new Uint8Array(buffer, 0, sizeBytes);
  }

  /** Returns a buffer to the pool. Ignores buffers that did not come from it. */
  release(bytes: Uint8Array): void {
    const { buffer } = bytes;
    if (!this.#buffersInUse.delete(buffer) || !(buffer instanceof ArrayBuffer)) return;
    const { byteLength } = buffer;
    if (this.#freeBytes + byteLength > limits.spareBufferBytesMax) return;
    this.#freeLists.getOrInsert(byteLength, []).push(buffer);
    this.#freeBytes += byteLength;
  }
}

/** Returns the size class for `sizeBytes`, or null if the size is too small or too large to be pooled. */
function getSizeClass(sizeBytes: number): number | null {
  if (sizeBytes < minSizeClassBytes / 2 || sizeBytes > limits.spareBufferBytesMax / 8) return null;
  let classBytes = minSizeClassBytes;
  while (classBytes < sizeBytes) classBytes *= 2;
  return classBytes;
}

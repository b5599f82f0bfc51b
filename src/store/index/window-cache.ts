/**
 * A cache of decoded per-window records that evicts the oldest window first. Searches scan from the newest window to
 * the oldest, so with LRU eviction, a scan larger than the cache would evict every window before the next search could
 * reuse it.
 */
import type { Limiter } from '../../platform/semaphore.ts';

interface Sized {
  /** The approximate memory usage. */
  readonly memoryBytes: number;
}

export interface WindowCacheOptions<Value> {
  /** Loads the value for a window on a cache miss. */
  readonly read: (windowNumber: number, limiter: Limiter) => Promise<Value>;
  readonly maxBytes: number;
}

export class WindowCache<Value extends Sized> {
  readonly #options: WindowCacheOptions<Value>;
  /** Keyed by window number. */
  readonly #entries = new Map<number, { readonly value: Value; readonly bytes: number }>();
  #cachedBytes = 0;
  /** Reads in progress, keyed by window number. A failed read resolves with null. */
  readonly #pendingReads = new Map<number, Promise<Value | null>>();

  constructor(options: WindowCacheOptions<Value>) {
    this.#options = options;
  }

  /** Returns the cached value, or loads it. Rejects if the `read` option rejects. */
  async get(windowNumber: number, limiter: Limiter): Promise<Value> {
    const cached = this.#entries.get(windowNumber);
    if (cached !== undefined) return cached.value;
    // Share concurrent reads: a dashboard sends many queries at once, and all of them need the same windows.
    const concurrentRead = this.#pendingReads.get(windowNumber);
    if (concurrentRead !== undefined) return (await concurrentRead) ?? this.get(windowNumber, limiter);
    const pendingRead = this.#options.read(windowNumber, limiter);
    const sharedRead = pendingRead.catch(() => null);
    this.#pendingReads.set(windowNumber, sharedRead);
    const isCurrent = (): boolean => this.#pendingReads.get(windowNumber) === sharedRead;
    try {
      const value = await pendingRead;
      if (isCurrent()) this.#insert(windowNumber, value);
      return value;
    } finally {
      if (isCurrent()) this.#pendingReads.delete(windowNumber);
    }
  }

  /** Call this when the window has changed on disk. Reads in progress may still return the old value. */
  invalidate(windowNumber: number): void {
    this.#pendingReads.delete(windowNumber);
    this.#evict(windowNumber);
  }

  #evict(windowNumber: number): void {
    this.#cachedBytes -= this.#entries.get(windowNumber)?.bytes ?? 0;
    this.#entries.delete(windowNumber);
  }

  #insert(windowNumber: number, value: Value): void {
    if (this.#entries.has(windowNumber)) return;
    const { memoryBytes: bytes } = value;
    this.#entries.set(windowNumber, { value, bytes });
    this.#cachedBytes += bytes;
    while (this.#cachedBytes > this.#options.maxBytes && this.#entries.size > 1)
      this.#evict(Math.min(...this.#entries.keys()));
  }
}

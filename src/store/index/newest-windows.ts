/**
 * Keeps something of the newest index windows in memory, decoded, and reads the others from the disk. Searches go from the newest
 * window to the oldest one. If this kept what was used last, a search through more windows than fit would throw out each before
 * the next search asks for it.
 */
import type { Limiter } from '../../platform/semaphore.ts';

interface Kept {
  /** About how much memory it takes. */
  readonly memoryBytes: number;
}

export interface NewestWindowsOptions<Value> {
  /** Reads what is wanted of the window with this number. */
  readonly read: (number: number, limiter: Limiter) => Promise<Value>;
  readonly bytesMax: number;
}

export class NewestWindows<Value extends Kept> {
  readonly #options: NewestWindowsOptions<Value>;
  /** By number of the window. */
  readonly #kept = new Map<number, { readonly value: Value; readonly bytes: number }>();
  #keptBytes = 0;
  /** Reads under way, by number of the window. One that fails resolves with null. */
  readonly #reads = new Map<number, Promise<Value | null>>();

  constructor(options: NewestWindowsOptions<Value>) {
    this.#options = options;
  }

  /** Rejects like `read`. */
  async get(number: number, limiter: Limiter): Promise<Value> {
    const kept = this.#kept.get(number);
    if (kept !== undefined) return kept.value;
    // A dashboard asks many questions at once, and they all need the same windows.
    const other = this.#reads.get(number);
    if (other !== undefined) return (await other) ?? this.get(number, limiter);
    const read = this.#options.read(number, limiter);
    const shared = read.catch(() => null);
    this.#reads.set(number, shared);
    const isCurrent = (): boolean => this.#reads.get(number) === shared;
    try {
      const value = await read;
      if (isCurrent()) this.#keep(number, value);
      return value;
    } finally {
      if (isCurrent()) this.#reads.delete(number);
    }
  }

  /** The window has changed on the disk. Reads under way may still return what it was. */
  forget(number: number): void {
    this.#reads.delete(number);
    this.#keptBytes -= this.#kept.get(number)?.bytes ?? 0;
    this.#kept.delete(number);
  }

  #keep(number: number, value: Value): void {
    if (this.#kept.has(number)) return;
    const { memoryBytes: bytes } = value;
    this.#kept.set(number, { value, bytes });
    this.#keptBytes += bytes;
    while (this.#keptBytes > this.#options.bytesMax && this.#kept.size > 1) {
      const oldest = Math.min(...this.#kept.keys());
      this.#keptBytes -= this.#kept.get(oldest)?.bytes ?? 0;
      this.#kept.delete(oldest);
    }
  }
}

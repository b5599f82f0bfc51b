/**
 * Frees the dead buffers of a worker thread. V8 collects them only after 64 MiB have accumulated, and malloc rarely
 * returns memory to the kernel, so that garbage would permanently add to the size of the process.
 */
import { getHeapStatistics } from 'node:v8';
import { limits } from '../../common/limits.ts';

/** Includes WebAssembly memories. */
const readBufferBytes = (): number => getHeapStatistics().external_memory;

export class BufferCollector {
  /** The lowest size of the buffers since the last full collection. */
  #liveBytes = 0;

  /** Does nothing without `--expose-gc`. */
  collectIfGrown(): void {
    if (!this.#hasGrown()) return;
    // Most dead buffers are young, and a minor collection is much faster than a full one.
    globalThis.gc?.({ type: 'minor' });
    if (readBufferBytes() - this.#liveBytes < limits.workerGarbageBytesMax / 2) return;
    globalThis.gc?.();
    this.#liveBytes = readBufferBytes();
  }

  #hasGrown(): boolean {
    const bytes = readBufferBytes();
    this.#liveBytes = Math.min(this.#liveBytes, bytes);
    return bytes - this.#liveBytes >= limits.workerGarbageBytesMax;
  }
}

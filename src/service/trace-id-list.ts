/** Trace ids, 16 bytes each, in one piece of memory: a million of them need 16 MB. */
import { traceIdBytes } from '../otlp/constants.ts';

export class TraceIdList {
  #bytes = Buffer.alloc(1_024 * traceIdBytes);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** All of them, one after the other. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#size * traceIdBytes);
  }

  /** Takes ids of 32 hex digits. */
  add(traceIds: readonly string[]): void {
    const size = this.#size + traceIds.length;
    if (size * traceIdBytes > this.#bytes.length) {
      const larger = Buffer.alloc(Math.max(size * traceIdBytes, 2 * this.#bytes.length));
      larger.set(this.bytes);
      this.#bytes = larger;
    }
    for (const [at, id] of traceIds.entries()) this.#bytes.write(id, (this.#size + at) * traceIdBytes, 'hex');
    this.#size = size;
  }
}

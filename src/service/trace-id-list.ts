/** A growable list of 16-byte trace IDs in a single buffer, so that a million IDs take 16 MB. */
import { traceIdBytes } from '../otlp/constants.ts';

export class TraceIdList {
  #bytes = Buffer.alloc(1_024 * traceIdBytes);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The concatenated IDs. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#size * traceIdBytes);
  }

  /** Each ID must be 32 hex digits. */
  add(traceIds: readonly string[]): void {
    const size = this.#size + traceIds.length;
    if (size * traceIdBytes > this.#bytes.length) {
      const larger = Buffer.alloc(Math.max(size * traceIdBytes, 2 * this.#bytes.length));
      larger.set(this.bytes);
      this.#bytes = larger;
    }
    for (const [index, id] of traceIds.entries()) this.#bytes.write(id, (this.#size + index) * traceIdBytes, 'hex');
    this.#size = size;
  }
}

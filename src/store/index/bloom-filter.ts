/** A Bloom filter over the traces in a window: 10 bits per trace and seven probes, for about 1% false positives. */
import { type Fingerprint, mix32 } from '../blocks/fingerprint.ts';

const bitsPerTrace = 10;
const probeCount = 7;

export class BloomFilter {
  readonly bytes: Uint8Array;
  readonly #bitCount: number;

  /** Wraps existing filter bits. */
  constructor(bytes: Uint8Array) {
    if (bytes.length === 0) throw new RangeError('a Bloom filter must not be empty');
    this.bytes = bytes;
    this.#bitCount = bytes.length * 8;
  }

  /** Creates an empty filter sized for this many traces. */
  static withCapacity(traceCount: number): BloomFilter {
    return new BloomFilter(new Uint8Array(Math.ceil((Math.max(1, traceCount) * bitsPerTrace) / 8)));
  }

  add(fingerprint: Fingerprint): void {
    const stride = getProbeStride(fingerprint);
    let hash = fingerprint >>> 0;
    for (let probe = 0; probe < probeCount; probe += 1) {
      const position = hash % this.#bitCount;
      this.bytes[position >>> 3] = (this.bytes[position >>> 3] as number) | (1 << (position & 7));
      hash = (hash + stride) >>> 0;
    }
  }

  mayContain(fingerprint: Fingerprint): boolean {
    const stride = getProbeStride(fingerprint);
    let hash = fingerprint >>> 0;
    for (let probe = 0; probe < probeCount; probe += 1) {
      const position = hash % this.#bitCount;
      if (((this.bytes[position >>> 3] as number) & (1 << (position & 7))) === 0) return false;
      hash = (hash + stride) >>> 0;
    }
    return true;
  }
}

/** The stride for double hashing. It is odd, and also depends on fingerprint bits that the first probe does not use. */
function getProbeStride(fingerprint: Fingerprint): number {
  return (mix32((fingerprint >>> 0) ^ Math.floor(fingerprint / 0x1_0000)) | 1) >>> 0;
}

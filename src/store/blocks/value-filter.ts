/**
 * A block's Bloom filter over the hashes of its attributes. It is split into 16 equal shards, selected by the top four
 * bits of the hash, so a search reads only one shard of each filter. A per-block salt makes the false positives for a
 * value independent across blocks.
 */
import { mix32 } from './fingerprint.ts';

export const filterShardCount = 16;
const bitsPerHash = 9;
const probeCount = 5;
/** A shard has at most 2^16 bits. */
const maxShardBytes = 8_192;
/** A smaller shard would saturate after a few hashes. */
const minShardBytes = 4;

export const getFilterShard = (hash: number): number => hash >>> 28;

/** Returns the shard size for a filter with `hashCount` hashes and a total size of at most `maxBytes`. */
export function computeShardBytes(hashCount: number, maxBytes: number): number {
  const bytes = Math.ceil(Math.min((hashCount * bitsPerHash) / 8, maxBytes) / filterShardCount);
  return Math.max(minShardBytes, Math.min(maxShardBytes, bytes));
}

/** The Bloom filter of one block, or a single shard of that filter. */
export class ValueFilter {
  readonly #bytes: Uint8Array;
  readonly #shardBytes: number;
  readonly #salt: number;

  constructor(bytes: Uint8Array, shardBytes: number, salt: number) {
    this.#bytes = bytes;
    this.#shardBytes = shardBytes;
    this.#salt = salt;
  }

  /**
   * Adds `hash` to the shard at `shardOffset`. If `serviceHash` is given, the pair of attribute and service is added
   * instead.
   */
  add(shardOffset: number, hash: number, serviceHash = 0): void {
    const bytes = this.#bytes;
    const shardBits = this.#shardBytes * 8;
    const mixedHash = mix32(hash ^ serviceHash ^ this.#salt);
    for (let probe = 0; probe < probeCount; probe += 1) {
      const bit = getProbeBit(mixedHash, probe, shardBits);
      bytes[shardOffset + (bit >>> 3)] = (bytes[shardOffset + (bit >>> 3)] as number) | (1 << (bit & 7));
    }
  }

  /** Tests the shard at `shardOffset`. There are no false negatives. */
  mayContain(shardOffset: number, hash: number, serviceHash = 0): boolean {
    const shardBits = this.#shardBytes * 8;
    const mixedHash = mix32(hash ^ serviceHash ^ this.#salt);
    for (let probe = 0; probe < probeCount; probe += 1) {
      const bit = getProbeBit(mixedHash, probe, shardBits);
      if (((this.#bytes[shardOffset + (bit >>> 3)] as number) & (1 << (bit & 7))) === 0) return false;
    }
    return true;
  }
}

/**
 * Returns the bit position of a probe, using double hashing: the low half of the hash is the start, and the high half
 * is the stride.
 */
function getProbeBit(mixedHash: number, probe: number, shardBits: number): number {
  const position = ((mixedHash & 0xffff) + probe * ((mixedHash >>> 16) | 1)) & 0xffff;
  return Math.imul(position, shardBits) >>> 16;
}

/** Checksums and hashes. These are pure functions, so production and the simulator share them. */
import { createHash, createHmac, type Hash, hash } from 'node:crypto';
import { crc32 as zlibCrc32 } from 'node:zlib';

/** CRC-32 (IEEE) of `bytes`, continued from `seed`. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return zlibCrc32(bytes, seed);
}

/** The length of a truncated digest from `sha256`. */
export const digestSizeBytes = 16;

/** The first 128 bits of SHA-256. */
export function sha256(bytes: Uint8Array): Uint8Array {
  return hash('sha256', bytes, 'buffer').subarray(0, digestSizeBytes);
}

/** The state of `sha256` after a prefix, which many inputs can continue from. */
export class Sha256Prefix {
  readonly #state: Hash;

  constructor(state = createHash('sha256')) {
    this.#state = state;
  }

  extend(bytes: Uint8Array): Sha256Prefix {
    return new Sha256Prefix(this.#state.copy().update(bytes));
  }

  finish(suffix: Uint8Array): Uint8Array {
    return this.#state.copy().update(suffix).digest().subarray(0, digestSizeBytes);
  }
}

/** `sha256` in hex. For short inputs it is much faster than formatting the bytes, because it allocates no buffer. */
export function sha256Hex(bytes: Uint8Array): string {
  return hash('sha256', bytes, 'hex').slice(0, 2 * digestSizeBytes);
}

/** The untruncated SHA-256 of the concatenated parts, for proofs that must resist collision attacks. */
export function fullSha256(...parts: readonly Uint8Array[]): Buffer {
  const digest = createHash('sha256');
  for (const part of parts) digest.update(part);
  return digest.digest();
}

/** The untruncated HMAC-SHA-256. */
export function hmacSha256(key: Uint8Array, bytes: Uint8Array): Uint8Array {
  return createHmac('sha256', key).update(bytes).digest();
}

/** Abstracts randomness, which is used for election timeouts, IDs and backoff (rule I1 in docs/protocol.md). */
export interface Random {
  /** A uniform integer in [0, bound). `bound` is at least 1 and at most 2^32. */
  below(bound: number): number;
  /** Returns unpredictable bytes, for incarnations, boot IDs and cluster IDs. */
  bytes(length: number): Uint8Array;
}

/** Adds up to ±10% of jitter, so that timers that start together do not expire together. */
export const addJitter = (value: number, random: Random): number => value * (0.9 + random.below(201) / 1_000);

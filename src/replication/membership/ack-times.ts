/**
 * How long the acknowledgements of the last seconds took. Nodes tell each other histograms, because counts of several
 * nodes can be added, and percentiles cannot.
 */
import type { Clock } from '../../platform/clock.ts';

/** Acknowledgements of one node, by how long each took: see `bucketOf`. */
export interface AckCounts {
  readonly overMs: number;
  readonly counts: readonly number[];
}

/** What clients see of the acknowledgements of one node, or of several nodes. */
export interface AckSummary {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Bucket n ends at 0.1 ms * 2^(n/4). The last one also has all that took longer than 5 s. */
const ackBuckets = 64;
const leastMs = 0.1;
const bucketsPerDouble = 4;
const halfWindowMs = 5_000;

const bucketOf = (tookMs: number): number =>
  Math.min(ackBuckets - 1, Math.max(0, Math.ceil(bucketsPerDouble * Math.log2(tookMs / leastMs))));

export class AckTimes {
  readonly #clock: Clock;
  #earlier = new Uint32Array(ackBuckets);
  #earlierSinceMs: number;
  #counts = new Uint32Array(ackBuckets);
  #sinceMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
    this.#earlierSinceMs = this.#sinceMs;
  }

  readonly add = (tookMs: number): void => {
    const bucket = bucketOf(tookMs);
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1;
  };

  /** The last five to ten seconds. Called several times a second, because it also forgets what is older. */
  get recent(): AckCounts {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#sinceMs >= halfWindowMs) {
      this.#earlier = this.#counts;
      this.#earlierSinceMs = this.#sinceMs;
      this.#counts = new Uint32Array(ackBuckets);
      this.#sinceMs = nowMs;
    }
    const counts: number[] = [];
    for (let bucket = 0; bucket < ackBuckets; bucket += 1)
      counts.push((this.#counts[bucket] ?? 0) + (this.#earlier[bucket] ?? 0));
    return { overMs: Math.round(nowMs - this.#earlierSinceMs), counts };
  }
}

/** Null if nothing was acknowledged. */
export function summarizeAcks(nodes: readonly AckCounts[]): AckSummary | null {
  const sumOf = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);
  const counts = Array.from({ length: ackBuckets }, (_, bucket) =>
    sumOf(nodes.map((node) => node.counts[bucket] ?? 0)),
  );
  const sum = sumOf(counts);
  if (sum === 0) return null;
  const perSecond = nodes.reduce((rate, node) => rate + (sumOf(node.counts) * 1_000) / Math.max(1_000, node.overMs), 0);
  const percentile = (share: number): number => {
    let left = share * sum;
    for (const [bucket, count] of counts.entries()) {
      // Within a bucket, the times are taken to be spread evenly.
      if (count >= left) return toMicros(leastMs * 2 ** ((bucket - 1 + left / count) / bucketsPerDouble));
      left -= count;
    }
    return toMicros(leastMs * 2 ** ((ackBuckets - 1) / bucketsPerDouble));
  };
  return { perSecond: Math.round(10 * perSecond) / 10, p50Ms: percentile(0.5), p99Ms: percentile(0.99) };
}

const toMicros = (ms: number): number => Math.round(1_000 * ms) / 1_000;

/** How long some calls took, as it is counted: the longest exactly, and all in the buckets of duration-buckets.ts. */
import { fineBucketEnd, fineBucketOf } from './duration-buckets.ts';

export interface DurationHistogram {
  /** Exact to the microsecond, and never too short. 0: there are none. */
  readonly longestNs: number;
  /** The numbers of the buckets that are not empty, ascending, and how many durations each has. */
  readonly buckets: ArrayLike<number>;
  readonly counts: ArrayLike<number>;
}

/** Several of them, added up. */
export class DurationSum implements DurationHistogram {
  longestNs = 0;
  readonly buckets: number[] = [];
  readonly counts: number[] = [];

  /** Both are in order, so one walk is enough. It begins with the first bucket that can be there, as single calls are added, too. */
  add({ longestNs, buckets, counts }: DurationHistogram): void {
    this.longestNs = Math.max(this.longestNs, longestNs);
    let at = this.#firstFrom(buckets[0] ?? 0);
    for (let next = 0; next < buckets.length; next += 1) {
      const bucket = buckets[next] as number;
      while (at < this.buckets.length && (this.buckets[at] as number) < bucket) at += 1;
      if (this.buckets[at] === bucket) this.counts[at] = (this.counts[at] as number) + (counts[next] as number);
      else {
        this.buckets.splice(at, 0, bucket);
        this.counts.splice(at, 0, counts[next] as number);
      }
    }
  }

  /** The place of the first bucket with this number or a higher one. */
  #firstFrom(bucket: number): number {
    let [from, to] = [0, this.buckets.length];
    while (from < to) {
      const middle = (from + to) >>> 1;
      if ((this.buckets[middle] as number) < bucket) from = middle + 1;
      else to = middle;
    }
    return from;
  }
}

export const singleDuration = (ns: number): DurationHistogram => {
  return { longestNs: ns, buckets: [fineBucketOf(ns)], counts: [1] };
};

/** As if each had been counted `scale` times. */
export const scaledDurations = (
  { longestNs, buckets, counts }: DurationHistogram,
  scale: number,
): DurationHistogram => {
  return { longestNs, buckets, counts: Array.from(counts, (count) => Math.round(count * scale)) };
};

/** null: no calls. */
export function joinedDurations(all: readonly (DurationHistogram | null)[]): DurationHistogram {
  const sum = new DurationSum();
  for (const one of all) if (one !== null) sum.add(one);
  return sum;
}

/** A rounding error must not ask for one call more. */
const tolerance = 1e-9;

/**
 * The time in ns within which a `share` of the calls ended; null without calls. It is never shorter than that, at most 6.25 %
 * longer, and never longer than the longest call.
 */
export function withinNs({ longestNs, buckets, counts }: DurationHistogram, share: number): number | null {
  let total = 0;
  for (let at = 0; at < counts.length; at += 1) total += counts[at] as number;
  let wanted = Math.max(1, Math.ceil(share * total - tolerance));
  for (let at = 0; at < buckets.length; at += 1) {
    wanted -= counts[at] as number;
    if (wanted <= 0) return Math.min(longestNs, fineBucketEnd(buckets[at] as number));
  }
  return null;
}

/** How many calls were surely shorter: those in lower buckets. */
export function shorterThan({ buckets, counts }: DurationHistogram, ns: number): number {
  const its = fineBucketOf(ns);
  let shorter = 0;
  for (let at = 0; at < buckets.length && (buckets[at] as number) < its; at += 1) shorter += counts[at] as number;
  return shorter;
}

/** The longest duration in ns, at the limit of a bucket, above which there are so many calls; 0: there are not so many. */
export function longestOver({ buckets, counts }: DurationHistogram, calls: number): number {
  let longer = 0;
  for (let at = buckets.length - 1; at >= 0; at -= 1) {
    longer += counts[at] as number;
    const bucket = buckets[at] as number;
    if (longer >= calls) return bucket === 0 ? 0 : fineBucketEnd(bucket - 1);
  }
  return 0;
}

/** From buckets that double, as nodes before version 0.4.0 send them. `counts[k]` has durations in (2^(k-1), 2^k] ns. */
export function fromDoublingBuckets(counts: readonly number[]): DurationHistogram | null {
  const used = [...counts.keys()].filter((bucket) => (counts[bucket] as number) > 0);
  const last = used.at(-1);
  if (last === undefined) return null;
  // The last sixteenth, because nobody knows that they were shorter.
  return {
    longestNs: 2 ** last,
    buckets: used.map((bucket) => 16 * bucket + 15),
    counts: used.map((bucket) => counts[bucket] as number),
  };
}

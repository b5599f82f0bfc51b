/** Time ranges of reads, and how they overlap the span times in the index. */
import { nsPerMs } from '../common/units.ts';
import type { TimeRange } from '../store/blocks/block-summary.ts';
import type { SpanTimes } from '../store/index/index-records.ts';

/** A closed range of span start times, in nanoseconds since the Unix epoch. */
export interface TimeRangeNs {
  readonly fromNs: bigint;
  readonly toNs: bigint;
}

/** A half-open range that excludes `toMs`, in milliseconds since the Unix epoch. */
export interface TimeRangeMs {
  readonly fromMs: number;
  readonly toMs: number;
}

export const allTime: TimeRangeNs = { fromNs: 0n, toNs: (1n << 64n) - 1n };

export const toTimeRangeNs = ({ fromMs, toMs }: TimeRangeMs): TimeRangeNs => ({
  fromNs: BigInt(Math.floor(fromMs)) * nsPerMs,
  toNs: BigInt(Math.floor(toMs)) * nsPerMs - 1n,
});

/**
 * A time in ns above which no span starts that is in `time`; null if there is none. If a client's clock is far ahead, its
 * spans are apart from the others (`far`), so they do not push this time up unless they are asked for.
 */
export function highestStart({ near, far }: SpanTimes, time: TimeRangeNs): bigint | null {
  const [nearNs, farNs] = [highestIn(near, time), highestIn(far, time)];
  return nearNs === null || (farNs !== null && farNs > nearNs) ? farNs : nearNs;
}

function highestIn({ min, max }: TimeRange, { fromNs, toNs }: TimeRangeNs): bigint | null {
  if (min > max) return null;
  // The times are in ms, and can be off by one.
  const [minNs, maxNs] = [BigInt(min - 1) * nsPerMs, BigInt(max + 2) * nsPerMs];
  if (minNs > toNs || maxNs < fromNs) return null;
  return maxNs < toNs ? maxNs : toNs;
}

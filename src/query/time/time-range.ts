/** Time ranges of reads, and how they overlap the span times in the index. */
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import type { SpanTimes, TimeRange } from '../../store/blocks/block-summary.ts';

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

/** The result is empty if its start is after its end. */
export const intersectTimeRanges = (a: TimeRangeNs, b: TimeRangeNs): TimeRangeNs => ({
  fromNs: a.fromNs > b.fromNs ? a.fromNs : b.fromNs,
  toNs: a.toNs < b.toNs ? a.toNs : b.toNs,
});

/**
 * Returns an upper bound in ns on the start times that lie within `time`, or null if none can. Spans from clients whose
 * clocks are far ahead are tracked separately (`far`), so they raise the bound only if `time` includes them.
 */
export function getStartUpperBound(
  { near, far, farRuns, records }: SpanTimes,
  time: TimeRangeNs,
  contents: 'spans' | 'records' = 'spans',
): bigint | null {
  if (contents === 'records') return records === undefined ? null : getRangeUpperBound(records, time);
  const newestFar = farRuns === undefined ? far : farRuns.findLast((run) => getRangeUpperBound(run, time) !== null);
  const nearNs = getRangeUpperBound(near, time);
  const farNs = newestFar === undefined ? null : getRangeUpperBound(newestFar, time);
  return nearNs === null || (farNs !== null && farNs > nearNs) ? farNs : nearNs;
}

function getRangeUpperBound({ min, max }: TimeRange, { fromNs, toNs }: TimeRangeNs): bigint | null {
  if (min > max) return null;
  // The index stores times in ms, which can be off by one.
  const [minNs, maxNs] = [BigInt(min - 1) * nsPerMs, BigInt(max + 2) * nsPerMs];
  if (minNs > toNs || maxNs < fromNs) return null;
  return maxNs < toNs ? maxNs : toNs;
}

const maxLookbackNs = 60n * nsPerMinute;

/**
 * Extends a range backward, for a search of examples in which a span's match depends on other spans of its trace. Those spans may
 * have started earlier. To bound the cost, the range at most doubles.
 */
export function withLookback({ fromNs, toNs }: TimeRangeNs): TimeRangeNs {
  const lengthNs = toNs - fromNs + 1n;
  const lookbackNs = lengthNs < maxLookbackNs ? lengthNs : maxLookbackNs;
  return { fromNs: fromNs > lookbackNs ? fromNs - lookbackNs : 0n, toNs };
}

/** Clamps `searchedToNs` to the start of the requested range, which a search can pass. */
export const clampProgress = (searchedToNs: bigint | null, { fromNs }: TimeRangeNs): bigint | null =>
  searchedToNs !== null && searchedToNs < fromNs ? fromNs : searchedToNs;

/** A log record is assumed to be dated, or else to arrive, at most this long before its span starts (rule S6 in docs/protocol.md). */
export const recordSkewNs = 60_000n * nsPerMs;

/** Returns the times or arrival times of the log records whose spans can start in the given range. It has no upper bound. */
export const toRecordTimeRange = ({ fromNs }: TimeRangeNs): TimeRangeNs => ({
  fromNs: fromNs > recordSkewNs ? fromNs - recordSkewNs : 0n,
  toNs: allTime.toNs,
});

/** The latest time that OTLP can represent. */
export const maxTimestampNs = (1n << 64n) - 1n;

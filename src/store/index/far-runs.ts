/**
 * A window stores one range for all its far spans, so a slow clock and a fast one make it cover everything between them,
 * including the present. The window's rollups show which minutes of that range have spans. The result is kept in memory
 * only, and is computed again after a restart.
 */
import { minuteMs } from '../../common/units.ts';
import { isEmptyRange, type SpanTimes, type TimeRange } from '../blocks/block-summary.ts';

/** A shorter range overlaps too few windows to matter. */
const minSplitRangeMs = 10 * minuteMs;
const maxRuns = 16;

export const needsFarRuns = ({ far, farRuns }: SpanTimes): boolean =>
  farRuns === undefined && far.max - far.min > minSplitRangeMs;

/** Splits the far range at its largest gaps. `startMinutes` must include the minute of each span in the window. */
export function withFarRuns(times: SpanTimes, startMinutes: Iterable<number>): SpanTimes {
  if (!needsFarRuns(times)) return times;
  const { far } = times;
  // The ends of `far` can be off by a millisecond, and thus lie in another minute than their spans.
  const minutes = [...new Set(startMinutes)]
    .toSorted((a, b) => a - b)
    .map((minute) => ({
      min: Math.max(minute * minuteMs, far.min - 1),
      max: Math.min((minute + 1) * minuteMs - 1, far.max + 1),
    }))
    .filter((range) => !isEmptyRange(range));
  const runStarts = minutes
    .map(({ min }, position) => ({ position, gapMs: min - (minutes[position - 1]?.max ?? -Infinity) }))
    .filter(({ gapMs }) => gapMs > 1)
    .toSorted((a, b) => b.gapMs - a.gapMs)
    .slice(0, maxRuns)
    .map(({ position }) => position)
    .toSorted((a, b) => a - b);
  const farRuns = runStarts.map((start, run) => ({
    min: (minutes[start] as TimeRange).min,
    max: (minutes[(runStarts[run + 1] ?? minutes.length) - 1] as TimeRange).max,
  }));
  return { ...times, farRuns };
}

/** Returns nonempty ranges that together cover the start times of all spans. */
export const listStartRanges = ({ near, far, farRuns = [far] }: SpanTimes): TimeRange[] =>
  [near, ...farRuns].filter((range) => !isEmptyRange(range));

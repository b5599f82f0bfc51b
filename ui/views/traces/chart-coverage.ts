/** Which part of the heatmap was not fully searched, so that empty cells there do not suggest that nothing happened. */
import type { TraceHistogram } from '../../charts/heatmap-grid.ts';
import { formatClock, type TimeZone, toMs } from '../../format.ts';

interface ChartCoverage {
  /** The chart is complete from this time on. Null if all of it is. */
  readonly completeFromMs: number | null;
  readonly note: string;
}

export function getChartCoverage(
  { fromMs, stepMs, counts, searchedTo, hasExpired }: TraceHistogram,
  expiredToMs: number,
  zone: TimeZone,
): ChartCoverage {
  const endMs = fromMs + stepMs * counts.length;
  const completeFromMs = Math.min(endMs, Math.max(expiredToMs, searchedTo === null ? 0 : toMs(searchedTo)));
  if (completeFromMs <= fromMs)
    return { completeFromMs: null, note: hasExpired === true ? 'Part of this time range has expired.' : '' };
  const subject =
    completeFromMs === endMs ? 'This time range' : `The hatched time before ${formatClock(completeFromMs, zone)}`;
  const reason = expiredToMs >= completeFromMs ? ', because spans have expired from the log' : '';
  return { completeFromMs, note: `${subject} was not fully searched${reason}.` };
}

/** Computes round wall-clock times for the ticks of a time axis. */
import { toWallMs } from '../../src/common/time-zone.ts';
import { dayMs, hourMs, minuteMs } from '../../src/common/units.ts';
import { formatTime, type TimeZone } from '../format.ts';
import { getRangeLength, type AxisRange } from './range.ts';

const tickIntervalsMs = [
  ...[1, 2, 5, 10, 15, 30].map((count) => count * 1_000),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * minuteMs),
  ...[1, 2, 3, 6, 12].map((count) => count * hourMs),
  ...[1, 2, 7, 14, 28, 56, 112].map((count) => count * dayMs),
];

export interface TimeTick {
  /** Milliseconds since the epoch. */
  readonly atMs: number;
  readonly text: string;
}

/** An event on a chart. `text` is the full description, and `label` a short form. */
export interface ChartMark extends TimeTick {
  readonly label: string;
}

/** Returns the ticks within a range in ms since the epoch. `maxTicks` is an approximate limit on their number. */
export function computeTimeTicks(range: AxisRange, maxTicks: number, zone: TimeZone): TimeTick[] {
  const stepMs = tickIntervalsMs.find((candidate) => getRangeLength(range) / candidate <= maxTicks) ?? dayMs * 365;
  // Align the ticks to midnight in the selected time zone.
  const getOffsetMs = (ms: number): number => toWallMs(zone, ms) - ms;
  const zoneOffsetMs = getOffsetMs(range.from);
  const ticks: TimeTick[] = [];
  for (
    let gridMs = Math.ceil((range.from + zoneOffsetMs) / stepMs) * stepMs - zoneOffsetMs;
    gridMs <= range.to;
    gridMs += stepMs
  ) {
    // A daylight saving change moves midnight, and a tick at 23:00 would be labeled with the previous date.
    const atMs = stepMs < dayMs ? gridMs : gridMs + zoneOffsetMs - getOffsetMs(gridMs);
    if (atMs > range.to) break;
    const [date = '', time = ''] = formatTime(atMs, zone, { date: true, fraction: false }).split(' ');
    const isMidnight = time === '00:00:00';
    ticks.push({
      atMs,
      text: stepMs >= dayMs || isMidnight ? date.slice(5) : stepMs < minuteMs ? time : time.slice(0, 5),
    });
  }
  return ticks;
}

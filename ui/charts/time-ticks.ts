/** Computes round wall-clock times for the ticks of a time axis. */
import type { TimeZone } from '../format.ts';
import { formatTime } from '../format.ts';
import { rangeLength, type Range } from './range.ts';

const second = 1_000;
const minute = 60 * second;
const hour = 60 * minute;
const day = 24 * hour;
const steps = [
  ...[1, 2, 5, 10, 15, 30].map((count) => count * second),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * minute),
  ...[1, 2, 3, 6, 12].map((count) => count * hour),
  ...[1, 2, 7, 14, 28, 56, 112].map((count) => count * day),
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

/** Returns about `maxTicks` ticks, or fewer, within a range in ms since the epoch. */
export function computeTimeTicks(range: Range, maxTicks: number, zone: TimeZone): TimeTick[] {
  const step = steps.find((candidate) => rangeLength(range) / candidate <= maxTicks) ?? day * 365;
  // Align the ticks to midnight in the selected time zone.
  const zoneOffsetMs = zone === 'utc' ? 0 : -new Date(range.from).getTimezoneOffset() * minute;
  const ticks: TimeTick[] = [];
  for (let atMs = Math.ceil((range.from + zoneOffsetMs) / step) * step - zoneOffsetMs; atMs <= range.to; atMs += step) {
    const [date = '', time = ''] = formatTime(atMs, zone, { date: true, fraction: false }).split(' ');
    const isMidnight = time === '00:00:00';
    ticks.push({ atMs, text: step >= day || isMidnight ? date.slice(5) : step < minute ? time : time.slice(0, 5) });
  }
  return ticks;
}

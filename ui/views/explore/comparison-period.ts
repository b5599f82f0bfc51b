/**
 * Finds the earlier period that Explore compares with. Days, weeks and months follow the calendar of the time zone, and
 * a period in progress is compared with the same part of the previous one.
 */
import {
  type CalendarStep,
  formatCalendarStep,
  getNominalStepMs,
  getPeriodStartMs,
  getRangeUnit,
  parseCalendarStep,
} from '../../../src/common/calendar.ts';
import { fromWallMs, toWallMs } from '../../../src/common/time-zone.ts';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { type AxisRange, getRangeLength } from '../../charts/range.ts';
import { formatInterval, pluralize, type TimeZone } from '../../format.ts';
import type { ViewPeriod } from '../../shared/period.ts';

/** How much earlier a period is: in calendar units, or in elapsed seconds. */
export type TimeShift = CalendarStep | { readonly unit: 's'; readonly count: number };

/** Parses `1mo`, `7d` or `3600s`. Returns null for any other text. */
export function parseShift(text: string): TimeShift | null {
  return /^[1-9]\d{0,9}s$/.test(text) ? { unit: 's', count: Number.parseInt(text) } : parseCalendarStep(text);
}

export const formatShift = (shift: TimeShift): string =>
  shift.unit === 's' ? `${shift.count}s` : formatCalendarStep(shift);

/** Returns `1 h earlier` or `1 month earlier`. */
export function describeShift(shift: TimeShift): string {
  if (shift.unit === 'mo') return `${pluralize(shift.count, 'month')} earlier`;
  return `${formatInterval(shift.unit === 's' ? 1_000 * shift.count : getNominalStepMs(shift))} earlier`;
}

const isStartOf = (unit: CalendarStep['unit'], ms: number, zone: TimeZone): boolean =>
  getPeriodStartMs(zone, unit, ms) === ms;

/** A range that ends at 23:59 or 23:59:59 is meant to cover that day. */
const roundUpToMidnight = (ms: number, zone: TimeZone): number =>
  Math.max(ms, getPeriodStartMs(zone, 'd', ms + minuteMs));

export const countDays = ({ from, to }: AxisRange, zone: TimeZone): number =>
  Math.floor(toWallMs(zone, to) / dayMs) - Math.floor(toWallMs(zone, from) / dayMs);

/** Returns the shift to the period just before this one. `step` is that of the result. */
export function findPreviousShift({ name, durationMs, endMs }: ViewPeriod, step: TimeShift, zone: TimeZone): TimeShift {
  if (name !== undefined) return { unit: getRangeUnit(name), count: 1 };
  if (endMs !== null) {
    const range = { from: endMs - durationMs, to: roundUpToMidnight(endMs, zone) };
    const consistsOf = (unit: CalendarStep['unit']): boolean =>
      isStartOf(unit, range.from, zone) && isStartOf(unit, range.to, zone);
    if (consistsOf('mo')) return { unit: 'mo', count: Math.round(countDays(range, zone) / (365.25 / 12)) };
    if (consistsOf('d')) return { unit: 'd', count: countDays(range, zone) };
  }
  // The node aligns the first step to a unit, so the steps line up only if the shift is a multiple of it.
  if (step.unit !== 's') {
    const unit = step.unit === 'w' ? 'w' : 'd';
    // A change of clocks can add an hour to a range of days.
    return { unit, count: Math.max(1, Math.ceil((durationMs - hourMs) / getNominalStepMs({ unit, count: 1 }))) };
  }
  const unitMs = [hourMs, minuteMs].find((ms) => (1_000 * step.count) % ms === 0) ?? 1_000;
  return { unit: 's', count: (Math.ceil(durationMs / unitMs) * unitMs) / 1_000 };
}

/** Keeps the time of day. A day that the earlier month lacks becomes the end of that month. */
function shiftWallTime(ms: number, { unit, count }: CalendarStep, zone: TimeZone): number {
  const wallMs = toWallMs(zone, ms);
  // Where clocks skip midnight, a day starts at 01:00.
  const date = new Date(isStartOf('d', ms, zone) ? wallMs - (wallMs % dayMs) : wallMs);
  if (unit !== 'mo') return fromWallMs(zone, date.getTime() - getNominalStepMs({ unit, count }));
  const monthEndMs = Date.UTC(date.getUTCFullYear(), date.getUTCMonth() - count + 1);
  return fromWallMs(zone, Math.min(monthEndMs, date.setUTCMonth(date.getUTCMonth() - count)));
}

/** The result is empty if the earlier month has none of the range's days. */
export function shiftRange(range: AxisRange, shift: TimeShift, zone: TimeZone): AxisRange {
  if (shift.unit === 's') return { from: range.from - 1_000 * shift.count, to: range.to - 1_000 * shift.count };
  const from = shiftWallTime(range.from, shift, zone);
  // An arbitrary range keeps its length across a change of clocks, so that its totals are comparable.
  if (shift.unit !== 'mo' && !isStartOf('d', range.from, zone)) return { from, to: from + getRangeLength(range) };
  const endMs = roundUpToMidnight(range.to, zone);
  return { from, to: shiftWallTime(endMs, shift, zone) - (endMs - range.to) };
}

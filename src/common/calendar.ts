/** Days, weeks and months in a named time zone, as time steps and as named ranges. Weeks start on Monday (ISO 8601). */
import { fromWallMs, toWallMs } from './time-zone.ts';
import { dayMs } from './units.ts';

/** The usual length of each unit. The actual lengths vary. */
const nominalUnitMs = { d: dayMs, w: 7 * dayMs, mo: 30 * dayMs } as const;

export interface CalendarStep {
  readonly unit: keyof typeof nominalUnitMs;
  readonly count: number;
}

/** Parses `1d`, `2w` or `3mo`. Returns null for any other text. */
export function parseCalendarStep(text: string): CalendarStep | null {
  const [, count, unit] = /^([1-9]\d{0,3})(d|w|mo)$/.exec(text) ?? [];
  return unit === undefined ? null : { unit: unit as CalendarStep['unit'], count: Number(count) };
}

export const formatCalendarStep = ({ count, unit }: CalendarStep): string => `${count}${unit}`;

export const getNominalStepMs = ({ count, unit }: CalendarStep): number => count * nominalUnitMs[unit];

/** Returns the start of the day, week or month that is `offset` units after the one that contains `ms`. */
export function getPeriodStartMs(timeZone: string, unit: CalendarStep['unit'], ms: number, offset = 0): number {
  const date = new Date(toWallMs(timeZone, ms));
  const [year, month, day] = [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
  const days = unit === 'd' ? offset : 7 * offset - ((date.getUTCDay() + 6) % 7);
  return fromWallMs(timeZone, unit === 'mo' ? Date.UTC(year, month + offset) : Date.UTC(year, month, day + days));
}

/** Returns the starts of the steps that overlap [fromMs, toMs). The first is that of the period that contains `fromMs`. */
export function listCalendarStarts(timeZone: string, step: CalendarStep, fromMs: number, toMs: number): number[] {
  const startsMs = [getPeriodStartMs(timeZone, step.unit, fromMs)];
  for (let offset = step.count; ; offset += step.count) {
    const startMs = getPeriodStartMs(timeZone, step.unit, fromMs, offset);
    if (startMs >= toMs) return startsMs;
    // A zone that moves across the date line skips a whole day.
    if (startMs !== startsMs.at(-1)) startsMs.push(startMs);
  }
}

const namedRanges = {
  today: ['d', 0],
  yesterday: ['d', -1],
  'this-week': ['w', 0],
  'last-week': ['w', -1],
  'this-month': ['mo', 0],
  'last-month': ['mo', -1],
} as const;

export type RangeName = keyof typeof namedRanges;
export const rangeNames = Object.keys(namedRanges) as [RangeName, ...RangeName[]];

export const isRangeName = (text: string): text is RangeName => Object.hasOwn(namedRanges, text);

export const getRangeUnit = (name: RangeName): CalendarStep['unit'] => namedRanges[name][0];

/** The end is exclusive. The current day, week or month ends now, so that its rates are not diluted by the future. */
export function resolveNamedRange(name: RangeName, timeZone: string, nowMs: number): { fromMs: number; toMs: number } {
  const [unit, offset] = namedRanges[name];
  const fromMs = getPeriodStartMs(timeZone, unit, nowMs, offset);
  const toMs = offset === 0 ? Math.max(fromMs + 1, Math.floor(nowMs)) : getPeriodStartMs(timeZone, unit, nowMs);
  return { fromMs, toMs };
}

/** The period that Explore compares with follows the calendar. */
import { afterEach, expect, test, vi } from 'vitest';
import { formatWallTime, fromWallMs } from '../../src/common/time-zone.ts';
import { toNs } from '../../ui/format.ts';
import { defaultSettings, updateSettings } from '../../ui/settings.ts';
import { getPeriod } from '../../ui/shared/period.ts';
import {
  findPreviousShift,
  formatShift,
  parseShift,
  shiftRange,
  type TimeShift,
} from '../../ui/views/explore/comparison-period.ts';

afterEach(() => {
  updateSettings(defaultSettings);
  vi.useRealTimers();
});

const berlin = 'Europe/Berlin';
const steps = ['3600s', '1d', '1w', '1mo'];
const parseTime = (text: string, zone = berlin): number =>
  fromWallMs(zone, Date.parse(`${text.padEnd(16, 'T00:00')}Z`));

/** Returns the wall times of the previous period. */
function findPrevious(parameters: Record<string, string>, step: string, zone = berlin): string {
  updateSettings({ zone });
  const period = getPeriod({ path: '', parameters });
  const to = period.endMs ?? Date.now();
  const shift = findPreviousShift(period, parseShift(step) as TimeShift, zone);
  // A link holds the shift as text.
  expect(parseShift(formatShift(shift))).toEqual(shift);
  const range = shiftRange({ from: to - period.durationMs, to }, shift, zone);
  return [range.from, range.to].map((ms) => formatWallTime(zone, ms).slice(0, 16).replace(' 00:00', '')).join(' to ');
}

test.each([
  ['last-month', '2027-01-10T08:00', '2026-11-01 to 2026-12-01'],
  ['last-month', '2027-04-01T08:00', '2027-02-01 to 2027-03-01'],
  ['this-month', '2027-01-10T08:00', '2026-12-01 to 2026-12-10 08:00'],
  ['this-month', '2027-03-30T08:00', '2027-02-01 to 2027-03-01'],
  ['this-month', '2028-03-29T08:00', '2028-02-01 to 2028-02-29 08:00'],
  // The first of February 2027 is a Monday.
  ['this-month', '2027-02-01T08:00', '2027-01-01 to 2027-01-01 08:00'],
  ['this-week', '2027-02-01T08:00', '2027-01-25 to 2027-01-25 08:00'],
  ['today', '2027-02-01T08:00', '2027-01-31 to 2027-01-31 08:00'],
  // The clocks change on 25 October 2026 and on 28 March 2027.
  ['today', '2026-10-25T12:00', '2026-10-24 to 2026-10-24 12:00'],
  ['yesterday', '2026-10-26T12:00', '2026-10-24 to 2026-10-25'],
  ['yesterday', '2027-03-30T12:00', '2027-03-28 to 2027-03-29'],
  ['last-week', '2027-03-30T12:00', '2027-03-15 to 2027-03-22'],
])('%s at %s is compared with %s, at any step', (range, now, expected) => {
  vi.useFakeTimers({ toFake: ['Date'], now: parseTime(now) });
  for (const step of steps) expect(findPrevious({ range }, step)).toBe(expected);
});

test.each([
  ['2026-12-01', '2027-01-01', steps, '2026-11-01 to 2026-12-01'],
  ['2027-01-01', '2027-04-01', steps, '2026-10-01 to 2027-01-01'],
  ['2026-11-01', '2026-11-30T23:59', steps, '2026-10-01 to 2026-10-31 23:59'],
  ['2026-10-24', '2026-10-27', steps, '2026-10-21 to 2026-10-24'],
  ['2026-12-01', '2026-12-01T01:00', ['60s'], '2026-11-30 23:00 to 2026-12-01'],
  ['2026-12-01T10:00', '2026-12-01T11:30', ['3600s'], '2026-12-01 08:00 to 2026-12-01 09:30'],
  ['2026-12-03T10:00', '2026-12-05T10:00', ['1d'], '2026-12-01 10:00 to 2026-12-03 10:00'],
])('the range from %s to %s in steps of %j is compared with %s', (from, to, usedSteps, expected) => {
  const bounds = { from: toNs(parseTime(from)), to: toNs(parseTime(to)) };
  for (const step of usedSteps) expect(findPrevious(bounds, step)).toBe(expected);
});

test('a day whose midnight was skipped is compared with the whole day before', () => {
  const zone = 'America/Santiago';
  vi.useFakeTimers({ toFake: ['Date'], now: parseTime('2026-09-07T12:00', zone) });
  expect(findPrevious({ range: 'yesterday' }, '3600s', zone)).toBe('2026-09-05 to 2026-09-06 01:00');
});

test('an hour is compared with the same time of day last week, across a change of clocks', () => {
  const range = { from: parseTime('2026-10-27T09:00'), to: parseTime('2026-10-27T10:00') };
  expect(shiftRange(range, { unit: 'w', count: 1 }, berlin)).toEqual({
    from: parseTime('2026-10-20T09:00'),
    to: parseTime('2026-10-20T10:00'),
  });
});

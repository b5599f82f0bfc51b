import { expect, test } from 'vitest';
import { listCalendarStarts, resolveNamedRange } from '../../src/common/calendar.ts';
import { formatZonedIsoTime, fromWallMs } from '../../src/common/time-zone.ts';
import { parseTime } from '../../src/config/flag-values.ts';

test.each([
  ['yesterday', 'Europe/Berlin', '2025-10-27T00:30+01:00', '2025-10-26T00:00+02:00', '2025-10-27T00:00+01:00'],
  ['yesterday', 'Asia/Kolkata', '2025-01-01T00:00+05:30', '2024-12-31T00:00+05:30', '2025-01-01T00:00+05:30'],
  ['today', 'America/Santiago', '2025-09-07T12:00-03:00', '2025-09-07T01:00-03:00', '2025-09-07T12:00-03:00'],
  ['last-week', 'America/New_York', '2025-03-16T23:59-04:00', '2025-03-03T00:00-05:00', '2025-03-10T00:00-04:00'],
  ['this-week', 'UTC', '2025-03-10T08:00Z', '2025-03-10T00:00Z', '2025-03-10T08:00Z'],
  ['last-month', 'Asia/Tokyo', '2024-03-31T12:00+09:00', '2024-02-01T00:00+09:00', '2024-03-01T00:00+09:00'],
  ['last-month', 'UTC', '2025-01-15T00:00Z', '2024-12-01T00:00Z', '2025-01-01T00:00Z'],
] as const)('%s in %s at %s is from %s to %s', (name, zone, now, from, to) => {
  expect(resolveNamedRange(name, zone, Date.parse(now))).toEqual({ fromMs: Date.parse(from), toMs: Date.parse(to) });
});

test('a day that a zone has skipped has no step', () => {
  const [fromMs, toMs] = [Date.parse('2011-12-29T00:00-10:00'), Date.parse('2012-01-02T00:00+14:00')];
  const starts = listCalendarStarts('Pacific/Apia', { unit: 'd', count: 1 }, fromMs, toMs);
  expect(starts.map((ms) => formatZonedIsoTime('Pacific/Apia', ms))).toEqual([
    '2011-12-29T00:00:00.000-10:00',
    '2011-12-31T00:00:00.000+14:00',
    '2012-01-01T00:00:00.000+14:00',
  ]);
});

test('a repeated wall time is its first occurrence, and a skipped one moves past the gap', () => {
  expect(fromWallMs('America/Havana', Date.parse('2025-11-02T00:00Z'))).toBe(Date.parse('2025-11-02T00:00-04:00'));
  expect(fromWallMs('Europe/Berlin', Date.parse('2025-03-30T02:30Z'))).toBe(Date.parse('2025-03-30T03:30+02:00'));
});

test('a flag without an offset is in the given zone', () => {
  expect(parseTime('2025-07-01', 'Asia/Kolkata')).toBe('2025-06-30T18:30:00.000Z');
  expect(parseTime('2025-07-01T00:00Z', 'Asia/Kolkata')).toBe('2025-07-01T00:00:00.000Z');
  expect(parseTime('yesterday', 'Asia/Kolkata')).toMatch(/T18:30:00.000Z$/);
});

/** Tests the formatting of numbers and times, axis ticks, and zooming. */
import { expect, test } from 'vitest';
import { fromWallMs } from '../../src/common/time-zone.ts';
import { panRange, computeTicks, clampRange, zoomRange } from '../../ui/charts/range.ts';
import { computeTimeTicks } from '../../ui/charts/time-ticks.ts';
import {
  formatAxisDollars,
  formatBytes,
  formatCount,
  formatDuration,
  parseTimestampNs,
  truncateMiddle,
  formatTick,
  formatTime,
} from '../../ui/format.ts';

test.each([
  [0, '0 ns'],
  [86, '86 ns'],
  [5_240, '5.24 µs'],
  [999_600, '1.00 ms'],
  [12_345_678, '12.3 ms'],
  [812e6, '812 ms'],
  [9.2e9, '9.20 s'],
  [59.96e9, '1 min'],
  [200e9, '3 min 20 s'],
  [7_500e9, '2 h 5 min'],
  [90_000e9, '1 d 1 h'],
  [-5e6, '-5.00 ms'],
])('formats %d ns as %s', (ns, text) => {
  expect(formatDuration(ns)).toBe(text);
});

test('formats counts of any length with thousands separators', () => {
  for (let count = 1; count < 1e15; count = count * 10 + 7) expect(formatCount(count)).toBe(count.toLocaleString('en'));
});

test('formats byte sizes and timestamps', () => {
  expect([formatBytes(999), formatBytes(27_000_000)]).toEqual(['999 B', '27.0 MB']);
  const ms = Date.UTC(2026, 11, 21, 14, 21, 7, 312);
  expect(formatTime(ms, 'UTC', { date: true })).toBe('2026-12-21 14:21:07.312');
  expect(formatTime(ms, 'Asia/Kathmandu', { date: true })).toBe('2026-12-21 20:06:07.312');
  expect(formatTime(9e15, 'Europe/Berlin')).toBe('unknown time');
  expect(formatTime(Number.NaN, 'UTC')).toBe('unknown time');
});

test('zooms around the pointer, and stays within bounds', () => {
  const bounds = { from: 0, to: 100 };
  expect(zoomRange(bounds, { factor: 0.5, anchor: 20, bounds, minLength: 1 })).toEqual({ from: 10, to: 60 });
  expect(zoomRange({ from: 10, to: 20 }, { factor: 100, anchor: 15, bounds, minLength: 1 })).toEqual(bounds);
  expect(panRange({ from: 80, to: 90 }, 5, bounds)).toEqual({ from: 90, to: 100 });
  expect(clampRange({ from: -5, to: 5 }, bounds)).toEqual({ from: 0, to: 10 });
});

test.each([
  [0, 1e9, '0'],
  [1e9, 5e8, '1.0 s'],
  [3e9, 1e9, '3 s'],
  [134_910_000, 10_000, '134.91 ms'],
  [200e6, 200e6, '200 ms'],
  [600e9, 60e9, '10 min'],
  [90e9, 30e9, '1 min 30 s'],
])('formats a tick at %d ns with a step of %d ns as %s', (ns, step, text) => {
  expect(formatTick(ns, step)).toBe(text);
});

test.each([
  [42, ['0', '5 s', '10 s', '15 s', '20 s', '25 s', '30 s', '35 s', '40 s']],
  [70, ['0', '10 s', '20 s', '30 s', '40 s', '50 s', '1 min', '1 min 10 s']],
  [1_000, ['0', '2 min', '4 min', '6 min', '8 min', '10 min', '12 min', '14 min', '16 min']],
  [1_800, ['0', '5 min', '10 min', '15 min', '20 min', '25 min', '30 min']],
  [4 * 86_400, ['0', '12 h', '1 d', '1 d 12 h', '2 d', '2 d 12 h', '3 d', '3 d 12 h', '4 d']],
  [60 * 86_400, ['0', '10 d', '20 d', '30 d', '40 d', '50 d', '60 d']],
])('chooses round durations for an axis of %d s', (seconds, texts) => {
  const { step, ticks } = computeTicks({ from: 0, to: seconds * 1e9 }, 9);
  expect(ticks.map((tick) => formatTick(tick, step))).toEqual(texts);
});

test('truncates a long name in the middle', () => {
  expect(truncateMiddle('GET /offers', 21)).toBe('GET /offers');
  expect(truncateMiddle(`${'a'.repeat(200)}.create`, 21)).toBe('aaaaaaaaaa…aaa.create');
});

test('places ticks at round values', () => {
  expect(computeTicks({ from: 0, to: 9.2 }, 10).ticks).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  expect(computeTicks({ from: 0, to: 0 }, 10).ticks).toEqual([0]);
  // The smallest step is 1 ns.
  expect(computeTicks({ from: 0, to: 1 }, 10).ticks).toEqual([0, 1]);
  const from = Date.UTC(2026, 11, 21, 23, 31);
  const ticks = computeTimeTicks({ from, to: from + 3_600_000 }, 4, 'UTC');
  expect(ticks.map(({ text }) => text)).toEqual(['23:45', '12-22', '00:15', '00:30']);
});

test.each([
  ['2026-03-27T12:00Z', ['03-28', '03-29', '03-30', '03-31']],
  ['2026-10-23T12:00Z', ['10-24', '10-25', '10-26', '10-27']],
])('keeps daily ticks at midnight across the daylight saving change after %s', (start, dates) => {
  const from = Date.parse(start);
  expect(computeTimeTicks({ from, to: from + 4 * 86_400_000 }, 4, 'Europe/Berlin')).toEqual(
    dates.map((text) => ({ atMs: fromWallMs('Europe/Berlin', Date.parse(`2026-${text}T00:00Z`)), text })),
  );
});

test('parses a timestamp in any unit to the same instant', () => {
  for (const time of ['1798552320', '1798552320000', '1798552320000000', '1798552320000000000', '2026-12-29T13:52:00Z'])
    expect(parseTimestampNs(time), time).toBe('1798552320000000000');
  for (const time of ['', 'yesterday', '5']) expect(parseTimestampNs(time), time).toBeNull();
});

test('gives each tick of a cost axis a distinct label', () => {
  expect([0, 0.005, 0.01, 0.015, 0.1 * 3, 2].map(formatAxisDollars).join(' ')).toBe('$0 $0.005 $0.01 $0.015 $0.30 $2');
});

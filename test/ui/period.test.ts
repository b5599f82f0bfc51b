/** Tests the time period that statistics cover, as specified in the URL. */
import { expect, test } from 'vitest';
import { formatInputValues } from '../../ui/shared/time-range-picker.tsx';
import { findInvalidPeriod, getEffectivePeriod, getPeriod, toAlignedRelativeTime } from '../../ui/shared/period.ts';

const minuteMs = 60_000;
const nowMs = Date.parse('2026-12-21T14:30:00Z');
const parsePeriod = (parameters: Record<string, string>) => getPeriod({ path: '/ui/services', parameters });

test("computes a new cluster's rates over the time since its first span", () => {
  const hour = parsePeriod({});
  expect(getEffectivePeriod(hour, nowMs - 59 * minuteMs, nowMs)).toEqual({
    durationMs: 60 * minuteMs,
    label: 'in the last hour',
  });
  expect(getEffectivePeriod(hour, nowMs - 10 * minuteMs, nowMs)).toMatchObject({
    durationMs: 10 * minuteMs,
    label: expect.stringMatching(/^since \d\d:20$/),
  });
  expect(getEffectivePeriod(hour, nowMs + minuteMs, nowMs).durationMs).toBeGreaterThan(0);
  expect(getEffectivePeriod(parsePeriod({ last: '7d' }), nowMs - 3 * 1_440 * minuteMs, nowMs).label).toMatch(
    /^since 2026-12-18 /,
  );
  expect(getEffectivePeriod(hour, null, nowMs).label).toBe('in the last hour');
});

test('keeps an absolute period fixed', () => {
  const parameters = { from: `${nowMs - 60 * minuteMs}000000`, to: `${nowMs - 30 * minuteMs}000000` };
  const period = parsePeriod(parameters);
  expect(period.getParameters()).toEqual(parameters);
  expect(getEffectivePeriod(period, nowMs - 40 * minuteMs, nowMs)).toEqual({
    durationMs: 10 * minuteMs,
    // The rates cover only this part of the period.
    label: expect.stringMatching(/^from .*\d\d:\d[05] to .*\d\d:\d[05] \(.+\)$/),
  });
});

test.each([{ last: 'constructor' }, { last: '' }, { last: '0h' }, { range: 'never' }, { from: 'x', to: 'y' }])(
  'reports %j as invalid, and falls back to the last hour',
  (parameters) => {
    expect(parsePeriod(parameters).label).toBe('in the last hour');
    expect(findInvalidPeriod({ path: '', parameters })).toContain(Object.keys(parameters)[0]);
  },
);

test.each([
  ['3h', 180, 'now-3h/m', 'in the last 3 h'],
  ['1.5h', 90, 'now-90m/m', 'in the last 1 h 30 min'],
  ['1w', 10_080, 'now-7d/h', 'in the last 7 days'],
])('accepts last=%s', (last, minutes, from, label) => {
  const period = parsePeriod({ last });
  expect([period.durationMs, period.getParameters(), period.label]).toEqual([minutes * minuteMs, { from }, label]);
  expect(findInvalidPeriod({ path: '', parameters: { last } })).toBeNull();
});

test('aligns periods of a day or more to the hour, and shorter ones to the minute', () => {
  expect(['15m', '1h', '23h', '48h', '1d', '7d', '2w'].map(toAlignedRelativeTime)).toEqual(
    ['15m/m', '1h/m', '23h/m', '48h/h', '1d/h', '7d/h', '2w/h'].map((since) => `now-${since}`),
  );
});

test('prefills the time picker with the current range, rounded to seconds', () => {
  const durationMs = 360 * minuteMs;
  expect(formatInputValues({ from: null, to: null, durationMs }, 'UTC', nowMs)).toEqual([
    '2026-12-21T08:30:00',
    '2026-12-21T14:30:00',
  ]);
  const [from, to] = [`${nowMs + 7_900}000000`, `${nowMs + 9_100}000000`];
  expect(formatInputValues({ from, to, durationMs }, 'UTC', 0)).toEqual(['2026-12-21T14:30:07', '2026-12-21T14:30:10']);
});

/** Tests the list of detected changes on the home page, which must not present stale results as current. */
import { expect, test, vi } from 'vitest';
import type { DetectedChange } from '../../src/common/api-types.ts';
import {
  describeChangeContext,
  describeChangeTimes,
  describeOmissions,
  describeScanProgress,
  includesRecentHours,
} from '../../ui/views/traces/recent-changes.tsx';

// Times are formatted relative to the current day.
vi.setSystemTime('2026-12-24T12:30:00Z');

const nowMs = Date.UTC(2026, 11, 24, 3, 47, 9);
/** `isReading` means that the node is still scanning the log. The tests add `looked`, the range scanned so far. */
const response = { changes: [], share: 1, isReading: true };

test('reports when change detection is lagging', () => {
  const minutesAgo = (minutes: number) => ({ fromMs: 0, toMs: nowMs - 60_000 * minutes });
  expect(describeScanProgress({ ...response, looked: null }, 'UTC', nowMs)).toMatch(/the last three hours/);
  expect(describeScanProgress({ ...response, looked: minutesAgo(8) }, 'UTC', nowMs)).toMatch(/changes after .*03:39/);
  // Each minute is scanned after it ends, so a lag of one minute is normal.
  expect(describeScanProgress({ ...response, looked: minutesAgo(1) }, 'UTC', nowMs)).toBeNull();
  expect(describeScanProgress({ ...response, looked: minutesAgo(8), isReading: false }, 'UTC', nowMs)).toBeNull();
});

test('lists the affected operations and alternative causes of a change', () => {
  const change: DetectedChange = {
    ...{
      kind: 'failed',
      service: 'limits',
      operation: null,
      to: null,
      attribute: null,
      sinceMs: [0, 0],
      untilMs: null,
    },
    ...{
      q: '',
      time: { from: '0', to: '1' },
      qOf: '',
      spans: 1,
      of: 2,
      counted: 'all',
      usual: 0,
      tookMs: 1,
      usualMs: 1,
    },
  };
  // Older versions send neither `affects` nor `alternatives`.
  expect(describeChangeContext(change)).toBe('');
  const affects = ['GET /home', 'GET /cart'].map((operation) => ({ service: 'web', operation }));
  const cards = { attribute: null, caller: 'cards', spans: 213, of: 400, tookMs: 70.1 };
  const pod = { ...cards, attribute: { key: 'pod', value: 'a-1' }, caller: null };
  expect(describeChangeContext({ ...change, affects, alternatives: [cards, pod] })).toBe(
    'Affects web GET /home, GET /cart. Also correlates with calls from cards and pod=a-1.',
  );
  expect(describeChangeContext({ ...change, kind: 'slow', alternatives: [cards] })).toBe(
    'Also correlates with calls from cards.',
  );
});

test('mentions unconfirmed changes even if there are no others', () => {
  expect(describeOmissions({ ...response, looked: null })).toBe('');
  expect(describeOmissions({ ...response, looked: null, unconfirmed: 2 })).toMatch(/^2 possible changes are not shown/);
});

const minuteMs = 60_000;
const noonMs = Math.floor(Date.now() / (1_440 * minuteMs)) * 1_440 * minuteMs + 720 * minuteMs;
const at = (minute: number): number => noonMs + minute * minuteMs;

test.each([
  [{}, 'Ongoing', 'Since 12:00'],
  [{ sinceMs: [at(-8), at(1)] }, 'Ongoing', 'Since about 12:00'],
  [{ time: { from: `${at(0)}000000`, to: `${at(15) - 1}999999` } }, 'Unclear', 'Since 12:00, last seen 12:15'],
  [{ untilMs: at(10), untilRangeMs: [at(9), at(11)] }, 'Ended', '12:00 to 12:10'],
  [{ untilMs: at(10), untilRangeMs: [at(9), at(16)] }, 'Ended', '12:00 to about 12:10'],
] as const)('describes the times of %o as "%s: %s"', (overrides, status, period) => {
  const time = { from: `${at(0)}000000`, to: `${at(30) - 1}999999` };
  const change = { sinceMs: [at(-1), at(1)], untilMs: null, time, ...overrides } as DetectedChange;
  expect(describeChangeTimes(change, at(30), 'UTC')).toMatchObject({ status, period });
});

test('only a period that reaches into the last three hours has recent changes', () => {
  const hourMs = 3_600_000;
  const ends = [null, 99 * hourMs, 96 * hourMs];
  expect(ends.map((endMs) => includesRecentHours({ endMs }, 100 * hourMs))).toEqual([true, true, false]);
});

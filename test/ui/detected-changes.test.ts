/** Tests the list of detected changes on the home page, which must not present stale results as current. */
import { expect, test } from 'vitest';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { describeChangeContext, describeScanProgress } from '../../ui/views/traces/recent-changes.tsx';

const nowMs = Date.UTC(2026, 11, 24, 3, 47, 9);
const response = { changes: [], share: 1, isReading: true };

test('reports when change detection is lagging', () => {
  const minutesAgo = (minutes: number) => ({ fromMs: 0, toMs: nowMs - 60_000 * minutes });
  expect(describeScanProgress({ ...response, looked: null }, 'utc', nowMs)).toMatch(/the last three hours/);
  expect(describeScanProgress({ ...response, looked: minutesAgo(8) }, 'utc', nowMs)).toMatch(
    /reading what came after .*03:39 to/,
  );
  // Each minute is scanned after it ends, so a lag of one minute is normal.
  expect(describeScanProgress({ ...response, looked: minutesAgo(1) }, 'utc', nowMs)).toBeNull();
  expect(describeScanProgress({ ...response, looked: minutesAgo(8), isReading: false }, 'utc', nowMs)).toBeNull();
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
  // Older versions do not send these fields.
  expect(describeChangeContext(change)).toBe('');
  const affects = ['GET /home', 'GET /cart'].map((operation) => ({ service: 'web', operation }));
  const cards = { attribute: null, caller: 'cards', spans: 213, of: 400, tookMs: 70.1 };
  const pod = { ...cards, attribute: { key: 'pod', value: 'a-1' }, caller: null };
  expect(describeChangeContext({ ...change, affects, alternatives: [cards, pod] })).toBe(
    'Affects web GET /home, GET /cart. Could also be calls from cards (53 % of 400) or pod=a-1 (53 % of 400).',
  );
  expect(describeChangeContext({ ...change, kind: 'slow', alternatives: [cards] })).toBe(
    'Could also be calls from cards (70.1 ms).',
  );
});

/** Which traces of a list say that they are slow for their kind, and with which calls a span is compared. */
import { expect, test } from 'vitest';
import { joinedDurations, singleDuration } from '../../src/common/duration-quantile.ts';
import { slowerText } from '../../src/common/format.ts';
import type { FoundTrace, UsualCalls } from '../../src/common/http-answers.ts';
import { findBaseline } from '../../ui/shared/latency-baseline.ts';
import { slowTraces } from '../../ui/views/traces/slowness.ts';

const callsOf = (name: string, more: Partial<UsualCalls> = {}): UsualCalls => ({
  ...{ service: 'shop', name, kind: 'server', to: '', calls: 100 },
  fineDurations: joinedDurations(Array.from({ length: 100 }, (_, at) => singleDuration((at + 1) * 1e6))),
  ...more,
});
const traceOf = (traceId: string, name: string, ms: number, startNs = '1800000000000000000'): FoundTrace => ({
  ...{ traceId, startNs, durationNs: '1', spans: 1, errors: 0, services: [] },
  root: { service: 'shop', name, durationNs: String(ms * 1e6) },
});

test('only slow ones do, measured by their root', async () => {
  const asked: string[][] = [];
  const found = await slowTraces(
    [
      traceOf('slow', 'Order', 300),
      traceOf('usual', 'Order', 60),
      traceOf('unclear', 'GET', 300),
      traceOf('earlier', 'Order', 300, '1700000000000000000'),
      { ...traceOf('no root', '', 1), root: null },
    ],
    new AbortController().signal,
    async (operations, atNs) => {
      asked.push([String(atNs), ...operations.map(({ name }) => name)]);
      return [callsOf('Order'), callsOf('GET', { to: 'bank' }), callsOf('GET', { to: 'post' })];
    },
  );
  expect(Object.fromEntries(found)).toEqual({
    slow: 'slower than 100 % of 100 such calls in that hour',
    earlier: 'slower than 100 % of 100 such calls in that hour',
  });
  expect(asked).toEqual([
    ['1800000000000000000', 'Order', 'GET'],
    ['1699999200000000000', 'Order'],
  ]);
});

test('a call is compared with those of its kind that went to the same address', () => {
  const calls = [callsOf('GET'), callsOf('GET', { kind: 'client', to: 'bank' }), callsOf('GET', { kind: 'client' })];
  expect(findBaseline(calls, 'client', [{ value: 'bank' }])).toBe(calls[1]);
  expect(findBaseline(calls, 'client', [{ value: 'post' }])).toBe(calls[2]);
  expect(findBaseline(calls, 'server', [{ value: 'bank' }])).toBe(calls[0]);
  expect(findBaseline(calls, '', [])).toBeNull();
});

test.each([
  [4_888, 4_987, '98 % of 4,987'],
  [4_986, 4_987, '99.9 % of 4,987'],
  [0, 1, '0 % of 1'],
])('slower than %i of %i', (shorter, calls, words) => {
  expect(slowerText(shorter, calls)).toBe(`slower than ${words} such calls in that hour`);
});

/** Tests which listed traces are marked as slow for their operation, and which baseline a span is compared with. */
import { expect, test } from 'vitest';
import { mergeDurations, toSingleValueHistogram } from '../../src/common/duration-histogram.ts';
import { formatPercentileRank } from '../../src/common/format.ts';
import type { TraceOverview, OperationBaseline } from '../../src/common/api-types.ts';
import { findBaseline } from '../../ui/shared/latency-baseline.ts';
import { findSlowTraces } from '../../ui/views/traces/slow-traces.ts';

const createBaseline = (name: string, overrides: Partial<OperationBaseline> = {}): OperationBaseline => ({
  ...{ service: 'shop', name, kind: 'server', to: '', calls: 100 },
  fineDurations: mergeDurations(Array.from({ length: 100 }, (_, index) => toSingleValueHistogram((index + 1) * 1e6))),
  ...overrides,
});
const createFoundTrace = (
  traceId: string,
  name: string,
  ms: number,
  startNs = '1800000000000000000',
): TraceOverview => ({
  ...{ traceId, startNs, durationNs: '1', spans: 1, errors: 0, services: [] },
  root: { service: 'shop', name, durationNs: String(ms * 1e6) },
});

test('marks only the traces whose root span is slow, using the baseline of their hour', async () => {
  const requests: string[][] = [];
  const labels = await findSlowTraces(
    [
      createFoundTrace('slow', 'Order', 300),
      createFoundTrace('usual', 'Order', 60),
      createFoundTrace('unclear', 'GET', 300),
      createFoundTrace('earlier', 'Order', 300, '1700000000000000000'),
      { ...createFoundTrace('no root', '', 1), root: null },
    ],
    new AbortController().signal,
    async (operations, atNs) => {
      requests.push([String(atNs), ...operations.map(({ name }) => name)]);
      return [createBaseline('Order'), createBaseline('GET', { to: 'bank' }), createBaseline('GET', { to: 'post' })];
    },
  );
  expect(Object.fromEntries(labels)).toEqual({
    slow: 'slower than 100% of 100 similar calls in that hour',
    earlier: 'slower than 100% of 100 similar calls in that hour',
  });
  expect(requests).toEqual([
    ['1800000000000000000', 'Order', 'GET'],
    ['1699999200000000000', 'Order'],
  ]);
});

test('compares a call with the baseline of the same kind and destination', () => {
  const calls = [
    createBaseline('GET'),
    createBaseline('GET', { kind: 'client', to: 'bank' }),
    createBaseline('GET', { kind: 'client' }),
  ];
  expect(findBaseline(calls, 'client', [{ value: 'bank' }])).toBe(calls[1]);
  expect(findBaseline(calls, 'client', [{ value: 'post' }])).toBe(calls[2]);
  expect(findBaseline(calls, 'server', [{ value: 'bank' }])).toBe(calls[0]);
  expect(findBaseline(calls, '', [])).toBeNull();
});

test.each([
  [4_888, 4_987, '98% of 4,987'],
  [4_986, 4_987, '99.9% of 4,987'],
  [0, 1, '0% of 1'],
])('formats a call that is slower than %i of %i', (shorter, calls, expected) => {
  expect(formatPercentileRank(shorter, calls)).toBe(`slower than ${expected} similar calls in that hour`);
});

/** One duration for each trace, in the list as in the chart above it. */
import { expect, test } from 'vitest';
import type { FoundTrace } from '../../src/common/http-answers.ts';
import { inOrder } from '../../ui/views/traces/search.ts';
import type { Order } from '../../ui/views/traces/search.ts';
import { tookNs } from '../../ui/views/traces/took.ts';

const traceOf = (traceId: string, rootNs: string | undefined, durationNs: string): FoundTrace => ({
  ...{ traceId, startNs: '1', durationNs, spans: 2, errors: 0, services: [] },
  root: { service: 'shop', name: 'order', ...(rootNs === undefined ? {} : { durationNs: rootNs }) },
});

test('what goes on after the answer makes no trace longer', () => {
  const traces = [
    traceOf('mailed later', '50', '900'),
    traceOf('slow', '80', '80'),
    traceOf('old node', undefined, '60'),
  ];
  expect(traces.map(tookNs)).toEqual([50, 80, 60]);
  expect(tookNs(traceOf('no length', '0', '0'))).toBe(0);
  expect(inOrder(traces, 'longest').map(({ traceId }) => traceId)).toEqual(['slow', 'old node', 'mailed later']);
});

test('the oldest or the newest are first', () => {
  const traces = ['5', '7', '6'].map((startNs) => ({ ...traceOf(startNs, '1', '1'), startNs }));
  const ids = (order: Order): string[] => inOrder(traces, order).map(({ traceId }) => traceId);
  expect([ids('newest'), ids('oldest')]).toEqual([
    ['7', '6', '5'],
    ['5', '6', '7'],
  ]);
});

/** Tests the order of the trace list, which must use the same duration for a trace as the chart does. */
import { expect, test } from 'vitest';
import type { TraceOverview } from '../../src/common/api-types.ts';
import { sortTraces } from '../../ui/views/traces/search.ts';
import type { TraceOrder } from '../../ui/views/traces/search.ts';
import { getRootDurationNs } from '../../ui/views/traces/trace-duration.ts';

const createFoundTrace = (traceId: string, rootNs: string, durationNs: string): TraceOverview => ({
  ...{ traceId, startNs: '1', durationNs, spans: 2, errors: 0, services: [] },
  root: { service: 'shop', name: 'order', durationNs: rootNs },
});

test("uses the root span's duration, ignoring asynchronous work that continues after it", () => {
  const traces = [createFoundTrace('mailed later', '50', '900'), createFoundTrace('slow', '80', '80')];
  expect(traces.map(getRootDurationNs)).toEqual([50, 80]);
  expect(getRootDurationNs(createFoundTrace('no length', '0', '0'))).toBe(0);
  expect(sortTraces(traces, 'longest').map(({ traceId }) => traceId)).toEqual(['slow', 'mailed later']);
});

test('sorts by newest or oldest first', () => {
  const traces = ['5', '7', '6'].map((startNs) => ({ ...createFoundTrace(startNs, '1', '1'), startNs }));
  const ids = (order: TraceOrder): string[] => sortTraces(traces, order).map(({ traceId }) => traceId);
  expect([ids('newest'), ids('oldest')]).toEqual([
    ['7', '6', '5'],
    ['5', '6', '7'],
  ]);
});

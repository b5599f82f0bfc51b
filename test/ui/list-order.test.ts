/** Tests the orders of the trace list, which must all cover the same data. */
import { expect, test } from 'vitest';
import type { TraceOverview } from '../../src/common/api-types.ts';
import {
  buildSearchParameters,
  pinCriteria,
  type SearchCriteria,
  sortTraces,
  type TraceOrder,
} from '../../ui/views/traces/search.ts';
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

const unfiltered: SearchCriteria = {
  q: '',
  from: null,
  to: null,
  over: null,
  upTo: null,
  order: 'newest',
  columns: '',
};

test.each([
  {},
  { q: 'a=b' },
  { q: 'last:6h' },
  { from: '1', to: '9' },
  { to: '9' },
  { over: '5' },
  { isSpanList: true },
])('every order searches the same data for %j', (changes) => {
  const [newest, ...others] = (['newest', 'oldest', 'longest'] as const).map((order) => {
    const { q, from, to, over, upTo } = buildSearchParameters({ ...unfiltered, ...changes, order });
    return { q, from, to, over, upTo };
  });
  expect(others).toEqual([newest, newest]);
});

test.each([
  [{}, 'false'],
  [{ archive: 'true' }, 'true'],
  [{ q: 'last:7d' }, null],
])('ranks the archive only on request, or if the range has a start: %j', (changes, archive) => {
  expect(buildSearchParameters({ ...unfiltered, ...changes, order: 'longest' })).toMatchObject({ archive });
});

test.each([
  [{}, { from: null, to: '7290000000000' }],
  [{ q: 'error last:1h' }, { q: 'error', from: '3660000000000', to: '7290000000000' }],
  [
    { from: '1', to: '9' },
    { from: '1', to: '9' },
  ],
  [
    { from: '1', to: '9000000000000' },
    { from: '1', to: '7290000000000' },
  ],
])('a restored list of %j ends when it was first requested', (changes, expected) => {
  const start = { atMs: 7_290_000, traceCount: 0, rowId: null, scrolledRows: null };
  expect(pinCriteria({ ...unfiltered, ...changes }, start)).toMatchObject(expected);
});

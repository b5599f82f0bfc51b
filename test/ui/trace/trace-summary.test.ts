/** Tests the summary at the top of a trace: where the time was spent, and whether the trace is complete. */
import { expect, test } from 'vitest';
import type { TraceSource } from '../../../ui/trace/worker-protocol.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { formatTraceDuration, summarizeBottleneck, summarizeCompleteness } from '../../../ui/trace/trace-summary.ts';
import { type SpanSpec, createTrace } from './fixtures.ts';

const summarize = (...spans: readonly SpanSpec[]): string => {
  const trace = createTrace(...spans);
  return summarizeBottleneck(trace, computeCriticalPath(trace)).text;
};

test('names the operation that took most of the time', () => {
  const root = { id: 1, from: 0, to: 100, service: 'shop', name: 'order' };
  const query = { parent: 1, service: 'db', name: 'SELECT' };
  expect(summarize(root)).toBe('100% of the time was spent in shop order (100 ms).');
  expect(summarize(root, { ...query, id: 2, from: 0, to: 60 })).toBe(
    '60% of the time was spent in db SELECT (60.0 ms).',
  );
  expect(summarize(root, { ...query, id: 2, from: 0, to: 40 })).toBe(
    '60% of the time was spent in shop order itself (60.0 ms of self time).',
  );
  expect(summarize(root, { ...query, id: 2, from: 0, to: 40 }, { ...query, id: 3, from: 50, to: 90 })).toBe(
    '80% of the time was spent in 2 calls to db SELECT (40.0 ms on average).',
  );
});

test('does not round a share up to 100%', () => {
  expect(summarize({ id: 1, from: 0, to: 1_000 }, { id: 2, parent: 1, from: 1, to: 1_000, name: 'call' })).toMatch(
    /^99% /,
  );
});

test('does not sum calls to different servers', () => {
  const get = { parent: 1, service: 'loans', name: 'GET', kind: 3 };
  expect(
    summarize(
      { id: 1, from: 0, to: 100 },
      { ...get, id: 2, from: 0, to: 5, attributes: { 'server.address': 'customers' } },
      { ...get, id: 3, from: 10, to: 90, attributes: { 'server.address': 'bureau.example' } },
    ),
  ).toBe('80% of the time was spent in loans GET → bureau.example (80.0 ms).');
});

test("reports the root span's duration, and the full extent if that is much longer", () => {
  const root = { id: 1, from: 10, to: 70 };
  expect(formatTraceDuration(createTrace(root, { id: 2, parent: 1, from: 20, to: 72 }))).toEqual('60.0 ms');
  expect(formatTraceDuration(createTrace(root, { id: 2, parent: 1, from: 60, to: 130 }))).toEqual(
    '60.0 ms (120 ms end to end)',
  );
  expect(formatTraceDuration(createTrace({ id: 1, from: 10, to: 10 }))).toEqual('0 ns');
});

test('reports the full extent of a trace without a root, and summarizes its longest subtree', () => {
  const orphans = [
    { id: 2, parent: 9, from: 0, to: 5 },
    { id: 3, parent: 8, from: 20, to: 26 },
  ];
  expect(formatTraceDuration(createTrace(...orphans))).toEqual('26.0 ms');
  expect(summarize(...orphans)).toBe('100% of the longest subtree was spent in shop work (6.00 ms).');
});

test('states whether the trace is complete', () => {
  const source: TraceSource = {
    node: 'n3',
    mode: 'cp',
    isLinearizable: true,
    askedMs: Date.UTC(2026, 11, 21, 14, 25, 1),
    hasExpired: false,
    unsettled: '',
  };
  const complete = createTrace({ id: 1, from: 0, to: 1 });
  expect(summarizeCompleteness(complete, source, true, 'UTC')).toEqual({
    severity: 'good',
    text: 'Complete as of 14:25:01',
  });
  const orphan = createTrace({ id: 1, parent: 9, from: 0, to: 1 });
  expect(summarizeCompleteness(orphan, source, true, 'UTC').text).toBe(
    'Includes all spans received by 14:25:01. 1 parent span is missing (dropped, or not exported yet).',
  );
  expect(summarizeCompleteness(complete, { ...source, isLinearizable: false }, true, 'UTC')).toEqual({
    severity: 'warn',
    text: 'Stale read from n3 at 14:25:01. Other nodes may have more spans.',
  });
  expect(summarizeCompleteness(complete, { ...source, warnings: ['Cell b was skipped.'] }, true, 'UTC')).toEqual({
    severity: 'warn',
    text: 'Cell b was skipped.',
  });
  expect(summarizeCompleteness(complete, source, false, 'UTC').text).toBe('1 span loaded so far.');
});

test('summarizes a trace with 500,000 operations without overflowing the stack', () => {
  const trace = { ...createTrace({ id: 1, from: 0, to: 100 }), operationCount: 500_000 };
  expect(summarizeBottleneck(trace, computeCriticalPath(trace)).text).toMatch(/^100% /);
});

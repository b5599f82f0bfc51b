/** Tests the detection of gaps: intervals in which a child span would be expected, but none was recorded. */
import { expect, test } from 'vitest';
import { findGaps } from '../../../ui/trace/gaps.ts';
import { computeInitialExpansion, buildRows } from '../../../ui/trace/rows.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { type SpanSpec, createTrace } from './fixtures.ts';

const getGapsMs = (...spans: SpanSpec[]): unknown[] => {
  const trace = createTrace(...spans);
  return findGaps(trace, computeCriticalPath(trace)).map(({ span, fromNs, untilNs }) => [
    span,
    fromNs / 1e6,
    untilNs / 1e6,
  ]);
};
const root = { id: 1, from: 0, to: 100 };

test('finds gaps between calls and after the last call', () => {
  expect(
    getGapsMs(
      root,
      { id: 2, parent: 1, from: 5, to: 20, name: 'a' },
      { id: 3, parent: 1, from: 50, to: 80, name: 'b' },
    ),
  ).toEqual([
    [0, 20, 50],
    [0, 80, 100],
  ]);
});

test('reports no gap while a concurrent call is running', () => {
  expect(
    getGapsMs(
      root,
      { id: 2, parent: 1, from: 0, to: 95, name: 'a' },
      { id: 3, parent: 1, from: 10, to: 20, name: 'b' },
      { id: 4, parent: 1, from: 60, to: 100, name: 'b' },
    ),
  ).toEqual([]);
});

test('reports a gap in a leaf span only if the same operation has children elsewhere', () => {
  const charge = { parent: 1, name: 'Charge' };
  const calls = [
    { ...charge, id: 2, from: 0, to: 50 },
    { ...charge, id: 3, from: 50, to: 100 },
  ];
  expect(getGapsMs(root, ...calls)).toEqual([]);
  expect(getGapsMs(root, ...calls, { id: 4, parent: 2, from: 0, to: 50, name: 'bank' })).toEqual([[2, 50, 100]]);
});

test('inserts a gap as a row among the calls, in time order', () => {
  const trace = createTrace(
    root,
    { id: 2, parent: 1, from: 0, to: 30, name: 'a' },
    { id: 3, parent: 1, from: 70, to: 100, name: 'b' },
  );
  const path = computeCriticalPath(trace);
  const rows = buildRows(trace, { ...computeInitialExpansion(trace, path), gaps: findGaps(trace, path) });
  // A row of size 0 is a gap, and its `span` is the span that contains the gap.
  expect([rows.span, rows.size, rows.depth]).toEqual([
    [0, 1, 0, 2],
    [1, 1, 0, 1],
    [0, 1, 1, 1],
  ]);
  expect([...rows.gaps.keys()]).toEqual([2]);
});

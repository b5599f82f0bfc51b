/** Tests the latency breakdown, which attributes the difference between two traces to individual calls. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { noIndex, type Trace } from '../../../ui/trace/trace.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import {
  computeBreakdown,
  type BreakdownLine,
  type ComparedTrace,
  countSignificantLines,
} from '../../../ui/views/compare/latency-breakdown.ts';
import { computeCommonExtentNs, buildCallContext } from '../../../ui/views/compare/call-context.ts';
import { describeDifference } from '../../../ui/views/compare/comparison-summary.ts';
import { type SpanSpec, createTrace } from '../trace/fixtures.ts';

const toSide = (trace: Trace): ComparedTrace => ({ trace, path: computeCriticalPath(trace) });
const createSide = (...spans: SpanSpec[]): ComparedTrace => toSide(createTrace(...spans));
const root = { id: 1, from: 0, service: 'shop', name: 'Order' };
const query = { service: 'db', name: 'SELECT' };
const summarize = ({ service, name, caller, a, b, deltaNs }: BreakdownLine): unknown[] => [
  `${service} ${name}`,
  caller,
  a.callCount,
  b.callCount,
  deltaNs / 1e6,
];

const slow = createSide(
  { ...root, to: 100 },
  { ...query, id: 2, parent: 1, from: 5, to: 35 },
  { ...query, id: 3, parent: 1, from: 35, to: 75 },
  { id: 4, parent: 1, from: 80, to: 95, service: 'mail', name: 'Send' },
);
const fast = createSide({ ...root, to: 30, name: 'Order again' }, { ...query, id: 2, parent: 1, from: 5, to: 15 });

test('merges repeated calls into one line, and includes calls that only one trace has', () => {
  expect(computeBreakdown(slow, fast).map(summarize)).toEqual([
    ['db SELECT', 'Order', 2, 1, 60],
    ['mail Send', 'Order', 1, 0, 15],
    // The roots are always matched, even if their names differ.
    ['shop Order', '', 1, 1, -5],
  ]);
});

test('separates the same call by caller', () => {
  const twoCallers = createSide(
    { ...root, to: 50 },
    { id: 2, parent: 1, from: 0, to: 20, name: 'Cart' },
    { ...query, id: 3, parent: 2, from: 0, to: 10 },
    { ...query, id: 4, parent: 1, from: 20, to: 45 },
  );
  const lines = computeBreakdown(twoCallers, createSide({ ...root, to: 1 })).filter(({ name }) => name === 'SELECT');
  expect(lines.map(({ caller, deltaNs }) => [caller, deltaNs / 1e6])).toEqual([
    ['Order', 25],
    ['Cart', 10],
  ]);
});

test('separates calls to different servers', () => {
  const call = (id: number, ms: number, to: string): SpanSpec => ({
    ...{ id, parent: 1, from: 0, to: ms, service: 'loans', name: 'GET', kind: 3 },
    attributes: { 'server.address': to },
  });
  const calls = createSide({ ...root, to: 90 }, call(2, 5, 'customers'), {
    ...call(3, 80, 'bureau.example'),
    from: 10,
  });
  const lines = computeBreakdown(calls, createSide({ ...root, to: 20 }, call(2, 5, 'customers')));
  expect(lines.map(({ name, deltaNs }) => [name, deltaNs / 1e6])).toEqual([
    ['GET → bureau.example', 70],
    ['Order', 0],
    ['GET → customers', 0],
  ]);
});

test('sums to the total difference for arbitrary traces', async () => {
  const spanArbitrary = fc.record({
    parent: fc.integer({ min: 1, max: 9 }),
    from: fc.nat(50),
    to: fc.nat(90),
    name: fc.constantFrom('a', 'b', 'c'),
  });
  const trace = fc
    .tuple(fc.integer({ min: 1, max: 80 }), fc.array(spanArbitrary, { maxLength: 15 }))
    .map(([to, specs]) => createSide({ ...root, to }, ...specs.map((spec, index) => ({ ...spec, id: index + 2 }))));
  await fc.assert(
    fc.property(trace, trace, (a, b) => {
      const duration = (side: ComparedTrace): number => side.trace.durationNs[side.path.root] ?? 0;
      const lines = computeBreakdown(a, b);
      expect(lines.reduce((sum, { deltaNs }) => sum + deltaNs, 0)).toBe(duration(a) - duration(b));
      for (const line of lines)
        for (const [side, part] of [
          [a, line.a],
          [b, line.b],
        ] as const) {
          const { rows, cursor } = buildCallContext(side, part);
          expect(rows.parent[0]).toBe(noIndex);
          expect(cursor === noIndex).toBe(part.callCount === 0);
        }
    }),
  );
});

test('collapses insignificant lines into one', () => {
  const lines = (...differences: number[]): BreakdownLine[] =>
    differences.map((deltaNs) => ({ deltaNs }) as BreakdownLine);
  expect(countSignificantLines(lines(1_000, -500, 19, 3))).toBe(2);
  expect(countSignificantLines(lines(1_000, -500, 19))).toBe(3);
  expect(countSignificantLines(lines(0, 0, 0))).toBe(3);
  expect(countSignificantLines([])).toBe(0);
});

test('aligns the context of a call in both traces, and shows the caller where the call is missing', () => {
  const [selects, mail] = computeBreakdown(slow, fast) as [BreakdownLine, BreakdownLine];
  const slowContext = buildCallContext(slow, selects.a);
  expect(slowContext.rows.span).toEqual([0, 1, 2, 3]);
  // The cursor is on the longer of the two calls.
  expect([slowContext.cursor, slowContext.extentNs]).toEqual([2, 100e6]);
  const missing = buildCallContext(fast, mail.b);
  expect([missing.rows.span, missing.cursor]).toEqual([[0, 1], noIndex]);
  // The context of a deeply nested call starts at its caller.
  const deep = createSide(
    { ...root, to: 90 },
    { id: 2, parent: 1, from: 40, to: 80 },
    { ...query, id: 3, parent: 2, from: 50, to: 80 },
  );
  const { trace, rows } = buildCallContext(deep, { selfNs: 0, callCount: 1, span: 2 });
  expect([rows.span, rows.depth, rows.parent]).toEqual([
    [1, 2],
    [0, 1],
    [noIndex, 0],
  ]);
  expect(rows.span.map((span) => trace.startNs[span])).toEqual([0, 10e6]);
});

test('uses the longer extent as the common time scale, but at most ten times the call if one trace lacks it', () => {
  expect(
    computeCommonExtentNs([
      { cursor: 1, extentNs: 50 },
      { cursor: 2, extentNs: 9_000 },
    ]),
  ).toBe(9_000);
  expect(
    computeCommonExtentNs([
      { cursor: 1, extentNs: 50 },
      { cursor: noIndex, extentNs: 200 },
    ]),
  ).toBe(200);
  expect(
    computeCommonExtentNs([
      { cursor: noIndex, extentNs: 9_000 },
      { cursor: 1, extentNs: 50 },
    ]),
  ).toBe(500);
});

test('states which trace took longer', () => {
  expect(describeDifference(slow, fast, null)).toBe('A was 70.0 ms slower than B.');
  expect(describeDifference(fast, slow, 1_190)).toBe(
    'A was 70.0 ms faster than B, the median of 1,190 successful traces.',
  );
  expect(describeDifference(slow, slow, null)).toBe('A took as long as B: 100 ms.');
});

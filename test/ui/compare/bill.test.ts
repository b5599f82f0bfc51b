/** Which calls make the difference between two traces. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { none, type Trace } from '../../../ui/trace/trace.ts';
import { computeCriticalPath } from '../../../ui/trace/critical-path.ts';
import { billOf, type Line, type Side, worthReading } from '../../../ui/views/compare/bill.ts';
import { commonLength, surroundingsOf } from '../../../ui/views/compare/place.ts';
import { differenceSentence } from '../../../ui/views/compare/words.ts';
import { type SpanWords, traceOf } from '../trace/pages.ts';

const sideOf = (trace: Trace): Side => ({ trace, path: computeCriticalPath(trace) });
const side = (...spans: SpanWords[]): Side => sideOf(traceOf(...spans));
const root = { id: 1, from: 0, service: 'shop', name: 'Order' };
const query = { service: 'db', name: 'SELECT' };
const summary = ({ service, name, caller, a, b, moreNs }: Line): unknown[] => [
  `${service} ${name}`,
  caller,
  a.calls,
  b.calls,
  moreNs / 1e6,
];

const slow = side(
  { ...root, to: 100 },
  { ...query, id: 2, parent: 1, from: 5, to: 35 },
  { ...query, id: 3, parent: 1, from: 35, to: 75 },
  { id: 4, parent: 1, from: 80, to: 95, service: 'mail', name: 'Send' },
);
const quick = side({ ...root, to: 30, name: 'Order again' }, { ...query, id: 2, parent: 1, from: 5, to: 15 });

test('repeated calls are one line, and a call that only one trace has is a line, too', () => {
  expect(billOf(slow, quick).map(summary)).toEqual([
    ['db SELECT', 'Order', 2, 1, 60],
    ['mail Send', 'Order', 1, 0, 15],
    // Both roots are the same place, whatever their names are.
    ['shop Order', '', 1, 1, -5],
  ]);
});

test('the same call of two callers is two lines', () => {
  const both = side(
    { ...root, to: 50 },
    { id: 2, parent: 1, from: 0, to: 20, name: 'Cart' },
    { ...query, id: 3, parent: 2, from: 0, to: 10 },
    { ...query, id: 4, parent: 1, from: 20, to: 45 },
  );
  const lines = billOf(both, side({ ...root, to: 1 })).filter(({ name }) => name === 'SELECT');
  expect(lines.map(({ caller, moreNs }) => [caller, moreNs / 1e6])).toEqual([
    ['Order', 25],
    ['Cart', 10],
  ]);
});

test('calls to different servers are different lines', () => {
  const call = (id: number, ms: number, to: string): SpanWords => ({
    ...{ id, parent: 1, from: 0, to: ms, service: 'loans', name: 'GET', kind: 3 },
    attributes: { 'server.address': to },
  });
  const calls = side({ ...root, to: 90 }, call(2, 5, 'customers'), { ...call(3, 80, 'bureau.example'), from: 10 });
  const lines = billOf(calls, side({ ...root, to: 20 }, call(2, 5, 'customers')));
  expect(lines.map(({ name, moreNs }) => [name, moreNs / 1e6])).toEqual([
    ['GET → bureau.example', 70],
    ['Order', 0],
    ['GET → customers', 0],
  ]);
});

test('the lines add up to the difference, whatever the traces are', () => {
  const word = fc.record({
    parent: fc.integer({ min: 1, max: 9 }),
    from: fc.nat(50),
    to: fc.nat(90),
    name: fc.constantFrom('a', 'b', 'c'),
  });
  const trace = fc
    .tuple(fc.integer({ min: 1, max: 80 }), fc.array(word, { maxLength: 15 }))
    .map(([to, words]) => side({ ...root, to }, ...words.map((one, index) => ({ ...one, id: index + 2 }))));
  fc.assert(
    fc.property(trace, trace, (a, b) => {
      const duration = (one: Side): number => one.trace.durationNs[one.path.root] ?? 0;
      const lines = billOf(a, b);
      expect(lines.reduce((sum, { moreNs }) => sum + moreNs, 0)).toBe(duration(a) - duration(b));
      for (const line of lines)
        for (const [one, part] of [
          [a, line.a],
          [b, line.b],
        ] as const) {
          const { rows, cursor } = surroundingsOf(one, part);
          expect(rows.parent[0]).toBe(none);
          expect(cursor === none).toBe(part.calls === 0);
        }
    }),
  );
});

test('what is small shares a line', () => {
  const lines = (...more: number[]): Line[] => more.map((moreNs) => ({ moreNs }) as Line);
  expect(worthReading(lines(1_000, -500, 19, 3))).toBe(2);
  expect(worthReading(lines(1_000, -500, 19))).toBe(3);
  expect(worthReading(lines(0, 0, 0))).toBe(3);
  expect(worthReading([])).toBe(0);
});

test('both places begin at the same time, and where a call is missing, its caller is shown', () => {
  const [selects, mail] = billOf(slow, quick) as [Line, Line];
  const inSlow = surroundingsOf(slow, selects.a);
  expect(inSlow.rows.span).toEqual([0, 1, 2, 3]);
  // The longer of the two.
  expect([inSlow.cursor, inSlow.lengthNs]).toEqual([2, 100e6]);
  const missing = surroundingsOf(quick, mail.b);
  expect([missing.rows.span, missing.cursor]).toEqual([[0, 1], none]);
  // A place deep in a trace begins with the caller.
  const deep = side(
    { ...root, to: 90 },
    { id: 2, parent: 1, from: 40, to: 80 },
    { ...query, id: 3, parent: 2, from: 50, to: 80 },
  );
  const { trace, rows } = surroundingsOf(deep, { ns: 0, calls: 1, span: 2 });
  expect([rows.span, rows.depth, rows.parent]).toEqual([
    [1, 2],
    [0, 1],
    [none, 0],
  ]);
  expect(rows.span.map((span) => trace.startNs[span])).toEqual([0, 10e6]);
});

test('the time scale fits the call, also beside a trace that lacks it', () => {
  expect(
    commonLength([
      { cursor: 1, lengthNs: 50 },
      { cursor: 2, lengthNs: 9_000 },
    ]),
  ).toBe(9_000);
  expect(
    commonLength([
      { cursor: 1, lengthNs: 50 },
      { cursor: none, lengthNs: 200 },
    ]),
  ).toBe(200);
  expect(
    commonLength([
      { cursor: none, lengthNs: 9_000 },
      { cursor: 1, lengthNs: 50 },
    ]),
  ).toBe(500);
});

test('the sentence says which one took longer', () => {
  expect(differenceSentence(slow, quick, null)).toBe('A took 70.0 ms longer than B.');
  expect(differenceSentence(quick, slow, 1_190)).toBe(
    'A took 70.0 ms less than B, the median of 1,190 that succeeded around that time.',
  );
  expect(differenceSentence(slow, slow, null)).toBe('A took as long as B: 100 ms.');
});

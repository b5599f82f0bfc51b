/** Whatever senders wrote, a trace becomes a forest in which every span has its place. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  formatCall,
  findMainRoot,
  getSpanName,
  none,
  getServiceName,
  getSpanId,
  findSpanById,
  type Trace,
  buildTrace,
} from '../../../ui/trace/trace.ts';
import { columnsOf, originMs, type SpanWords, traceOf } from './pages.ts';

/** The tree as text: two spaces for each level, and the id of the span. */
const drawn = (trace: Trace): string[] =>
  Array.from(trace.order, (span) => '  '.repeat(trace.depth[span] ?? 0) + Number.parseInt(getSpanId(trace, span), 16));

test('spans stand below their parents, in the order in which they began', () => {
  const trace = traceOf(
    { id: 3, parent: 1, from: 60, to: 70, service: 'cart' },
    { id: 2, parent: 1, from: 10, to: 50, name: 'first' },
    { id: 4, parent: 2, from: 20, to: 30, failed: true },
    { id: 1, from: 0, to: 100 },
  );
  expect(drawn(trace)).toEqual(['1', '  2', '    4', '  3']);
  expect(trace).toMatchObject({
    count: 4,
    originNs: BigInt(originMs) * 1_000_000n,
    lengthNs: 100e6,
    missingParents: 0,
  });
  const root = findSpanById(trace, '0000000000000001');
  expect([getServiceName(trace, 0), getSpanName(trace, 1), trace.descendantErrors[root]]).toEqual(['cart', 'first', 1]);
});

test('a span that is on two pages counts once, and two spans with one id stay two', () => {
  const root = { id: 1, from: 0, to: 9 };
  expect(buildTrace(columnsOf([root], [root, { id: 2, parent: 1, from: 1, to: 2 }])).count).toBe(2);
  expect(buildTrace(columnsOf([root], [{ ...root, name: 'other' }])).count).toBe(2);
});

test.each<[string, SpanWords[], string[]]>([
  [
    'no root',
    [
      { id: 2, parent: 1, from: 0, to: 9 },
      { id: 3, parent: 2, from: 1, to: 2 },
    ],
    ['2', '  3'],
  ],
  [
    'two roots',
    [
      { id: 1, from: 5, to: 9 },
      { id: 2, from: 0, to: 9 },
    ],
    ['2', '1'],
  ],
  ['a span that is its own parent', [{ id: 1, parent: 1, from: 0, to: 9 }], ['1']],
  [
    'a ring of parents',
    [
      { id: 1, parent: 3, from: 0, to: 9 },
      { id: 2, parent: 1, from: 1, to: 9 },
      { id: 3, parent: 2, from: 2, to: 9 },
    ],
    ['1', '  2', '    3'],
  ],
  [
    'a child before its parent',
    [
      { id: 1, from: 5, to: 9 },
      { id: 2, parent: 1, from: 0, to: 2 },
    ],
    ['1', '  2'],
  ],
])('a trace with %s', (_what, spans, expected) => {
  expect(drawn(traceOf(...spans))).toEqual(expected);
});

test('a span without times does not stretch the trace over fifty years', () => {
  const trace = traceOf({ id: 1, from: 0, to: 10 }, { id: 2, parent: 1, from: -Infinity, to: -Infinity });
  expect(trace).toMatchObject({ originNs: BigInt(originMs) * 1_000_000n, lengthNs: 10e6 });
});

test('five thousand levels are no problem', () => {
  const spans = Array.from({ length: 5_000 }, (_, id) => ({ id: id + 1, parent: id, from: id, to: 9_999 }));
  const { depth, order } = traceOf(...spans);
  expect(depth[order.at(-1) ?? 0]).toBe(4_999);
});

test('every span is reached once, whatever the parents are', () => {
  const word = fc.record({
    id: fc.integer({ min: 1, max: 9 }),
    parent: fc.integer({ min: 0, max: 12 }),
    from: fc.nat(20),
    to: fc.nat(40),
  });
  fc.assert(
    fc.property(fc.array(word, { minLength: 1, maxLength: 20 }), (spans) => {
      const { count, order, parent, position } = traceOf(...spans);
      expect(order.toSorted()).toEqual(Uint32Array.from({ length: count }, (_, span) => span));
      for (const span of order) {
        const above = parent[span] ?? none;
        if (above !== none) expect(position[above]).toBeLessThan(position[span] ?? 0);
      }
    }),
  );
});

test('calls to different servers are different calls, and say where they went', () => {
  const call = { parent: 1, from: 0, to: 9, service: 'loans', name: 'GET', kind: 3 };
  const to = (address: string) => ({ attributes: { 'server.address': address } });
  const trace = traceOf(
    { id: 1, from: 0, to: 9, ...to('not a call') },
    { ...call, id: 2, ...to('bureau.example') },
    { ...call, id: 3, ...to('customers') },
    { ...call, id: 4, ...to('customers') },
    { ...call, id: 5, name: 'POST bank.example/charges', ...to('bank.example') },
    { ...call, id: 6, name: 'process', kind: 5, attributes: { 'messaging.destination.name': 'orders' } },
  );
  expect(Array.from(trace.operation, (_, span) => formatCall(trace, span))).toEqual([
    'work',
    'GET → bureau.example',
    'GET → customers',
    'GET → customers',
    'POST bank.example/charges',
    'process ← orders',
  ]);
  expect([...trace.operation]).toEqual([0, 1, 2, 2, 3, 4]);
  expect(trace.operationCount).toBe(5);
});

test('of several roots, the first stands for the trace, as in lists', () => {
  expect(findMainRoot(traceOf({ id: 1, from: 5, to: 90 }, { id: 2, from: 0, to: 9 }))).toBe(1);
  const orphans = traceOf({ id: 1, parent: 8, from: 5, to: 90 }, { id: 2, parent: 9, from: 0, to: 9 });
  expect(findMainRoot(orphans)).toBe(0);
});

/** Any set of spans, however malformed, must form a forest that contains each span exactly once. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  formatCall,
  findMainRoot,
  getSpanName,
  noIndex,
  getServiceName,
  getSpanId,
  findSpanById,
  type Trace,
  buildTrace,
} from '../../../ui/trace/trace.ts';
import { createColumns, originMs, type SpanSpec, createTrace } from './fixtures.ts';

/** Formats the tree as span IDs, indented by two spaces per level. */
const formatTree = (trace: Trace): string[] =>
  Array.from(trace.order, (span) => '  '.repeat(trace.depth[span] ?? 0) + Number.parseInt(getSpanId(trace, span), 16));

test('nests spans under their parents, ordered by start time', () => {
  const trace = createTrace(
    { id: 3, parent: 1, from: 60, to: 70, service: 'cart' },
    { id: 2, parent: 1, from: 10, to: 50, name: 'first' },
    { id: 4, parent: 2, from: 20, to: 30, failed: true },
    { id: 1, from: 0, to: 100 },
  );
  expect(formatTree(trace)).toEqual(['1', '  2', '    4', '  3']);
  expect(trace).toMatchObject({
    count: 4,
    originNs: BigInt(originMs) * 1_000_000n,
    extentNs: 100e6,
    orphanCount: 0,
  });
  const root = findSpanById(trace, '0000000000000001');
  expect([getServiceName(trace, 0), getSpanName(trace, 1), trace.descendantErrors[root]]).toEqual(['cart', 'first', 1]);
});

test('deduplicates a span across pages, but keeps different spans that share an ID', () => {
  const root = { id: 1, from: 0, to: 9 };
  expect(buildTrace(createColumns([root], [root, { id: 2, parent: 1, from: 1, to: 2 }])).count).toBe(2);
  expect(buildTrace(createColumns([root], [{ ...root, name: 'other' }])).count).toBe(2);
});

test.each<[string, SpanSpec[], string[]]>([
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
    'a parent cycle',
    [
      { id: 1, parent: 3, from: 0, to: 9 },
      { id: 2, parent: 1, from: 1, to: 9 },
      { id: 3, parent: 2, from: 2, to: 9 },
    ],
    ['1', '  2', '    3'],
  ],
  [
    'a child that starts before its parent',
    [
      { id: 1, from: 5, to: 9 },
      { id: 2, parent: 1, from: 0, to: 2 },
    ],
    ['1', '  2'],
  ],
])('builds a tree for a trace with %s', (_label, spans, expected) => {
  expect(formatTree(createTrace(...spans))).toEqual(expected);
});

test("ignores missing timestamps when computing the trace's time range", () => {
  const trace = createTrace({ id: 1, from: 0, to: 10 }, { id: 2, parent: 1, from: -Infinity, to: -Infinity });
  expect(trace).toMatchObject({ originNs: BigInt(originMs) * 1_000_000n, extentNs: 10e6 });
});

test('handles 5,000 levels of nesting', () => {
  const spans = Array.from({ length: 5_000 }, (_, id) => ({ id: id + 1, parent: id, from: id, to: 9_999 }));
  const { depth, order } = createTrace(...spans);
  expect(depth[order.at(-1) ?? 0]).toBe(4_999);
});

test('visits every span once, for arbitrary parent IDs', async () => {
  const spanArbitrary = fc.record({
    id: fc.integer({ min: 1, max: 9 }),
    parent: fc.integer({ min: 0, max: 12 }),
    from: fc.nat(20),
    to: fc.nat(40),
  });
  await fc.assert(
    fc.property(fc.array(spanArbitrary, { minLength: 1, maxLength: 20 }), (spans) => {
      const { count, order, parent, position } = createTrace(...spans);
      expect(order.toSorted()).toEqual(Uint32Array.from({ length: count }, (_, span) => span));
      for (const span of order) {
        const parentSpan = parent[span] ?? noIndex;
        if (parentSpan !== noIndex) expect(position[parentSpan]).toBeLessThan(position[span] ?? 0);
      }
    }),
  );
});

test('treats calls to different servers as different operations, and shows their destinations', () => {
  const call = { parent: 1, from: 0, to: 9, service: 'loans', name: 'GET', kind: 3 };
  const withAddress = (address: string) => ({ attributes: { 'server.address': address } });
  const trace = createTrace(
    { id: 1, from: 0, to: 9, ...withAddress('not a call') },
    { ...call, id: 2, ...withAddress('bureau.example') },
    { ...call, id: 3, ...withAddress('customers') },
    { ...call, id: 4, ...withAddress('customers') },
    { ...call, id: 5, name: 'POST bank.example/charges', ...withAddress('bank.example') },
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

test('chooses the earliest root as the main root, or else the longest orphan', () => {
  expect(findMainRoot(createTrace({ id: 1, from: 5, to: 90 }, { id: 2, from: 0, to: 9 }))).toBe(1);
  const orphans = createTrace({ id: 1, parent: 8, from: 5, to: 90 }, { id: 2, parent: 9, from: 0, to: 9 });
  expect(findMainRoot(orphans)).toBe(0);
});

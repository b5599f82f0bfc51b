/** The text in which the MCP tools present the span tree of a trace, and the differences between two traces. */
import { expect, test } from 'vitest';
import { formatTraceDiff } from '../../../src/api/mcp/compare-traces.ts';
import { formatOutline, computeSelfTimes } from '../../../src/api/mcp/outline.ts';
import type { DecodedSpan } from '../../../src/otlp/read-trace.ts';

const baseNs = 1_798_000_000_000_000_000n;

/** `from` and `to` are in milliseconds after `baseNs`. */
function createSpan(
  spanId: string,
  parentSpanId: string,
  name: string,
  [from, to]: [number, number],
  failure = '',
): DecodedSpan {
  const attributes: DecodedSpan['attributes'] = [];
  return {
    resource: { serviceName: 'shop', attributes, schemaUrl: '' },
    scope: { name: '', version: '', attributes, schemaUrl: '' },
    traceId: '0'.repeat(32),
    spanId,
    parentSpanId,
    traceState: '',
    flags: 0,
    name,
    kind: 2,
    startTimeUnixNano: baseNs + BigInt(Math.round(from * 1_000_000)),
    endTimeUnixNano: baseNs + BigInt(Math.round(to * 1_000_000)),
    attributes,
    droppedAttributesCount: 0,
    events: [],
    droppedEventsCount: 0,
    links: [],
    droppedLinksCount: 0,
    status: { code: failure === '' ? 0 : 2, message: failure },
  };
}

const order = createSpan('a', '', 'POST /orders', [0, 100]);
const queries = Array.from({ length: 40 }, (_, index) =>
  createSpan(`q${index}`, 'a', 'SELECT', [2 * index, 2 * index + 1]),
);

test('collapses repeated calls into a summary line, but shows a failed one', () => {
  const failed = createSpan('f', 'a', 'SELECT', [81, 82], 'no connection');
  expect(formatOutline([order, ...queries, failed, createSpan('p', 'a', 'Pay', [83, 99])]).split('\n')).toEqual([
    '- shop "POST /orders" 100 ms (self 43.0 ms) at +0 ns [a]',
    '  - shop "SELECT" 1.00 ms at +0 ns [q0]',
    '  - shop "SELECT" 1.00 ms at +2.00 ms [q1]',
    '  - shop "SELECT" 1.00 ms at +4.00 ms [q2]',
    '  - shop "SELECT" 1.00 ms at +81.0 ms [f] FAILED: no connection',
    '  - shop "Pay" 16.0 ms at +83.0 ms [p]',
    '  … 37 more: 37 x shop "SELECT" (total 37.0 ms, max 1.00 ms)',
  ]);
});

test('condenses a very large trace into a short outline that accounts for every span', () => {
  const spans = Array.from({ length: 20_000 }, (_, index) =>
    createSpan(
      `s${index}`,
      index === 0 ? '' : `s${Math.floor((index - 1) / 5)}`,
      `step ${index % 70}`,
      [index / 1_000, 100],
      index % 90 === 1 ? 'no' : '',
    ),
  );
  const text = formatOutline(spans);
  expect(text.length).toBeLessThan(20_000);
  const lines = text.split('\n');
  const omitted = lines
    .map((line) => Number(/… (\d+) more/.exec(line)?.[1] ?? 0))
    .reduce((sum, count) => sum + count, 0);
  expect(lines.filter((line) => line.trim().startsWith('- ')).length + omitted).toBe(spans.length);
});

test('flags a missing parent, unless the caller requested the subtree below it', () => {
  const spans = [createSpan('b', 'a', 'Pay', [10, 20])];
  expect(formatOutline(spans)).toContain('(parent missing)');
  expect(formatOutline(spans, 'a')).not.toContain('missing');
});

test('keeps an untrusted span name on one line', () => {
  expect(formatOutline([createSpan('a', '', 'GET\n- shop "fake"', [0, 1])])).toBe(
    '- shop "GET - shop \\"fake\\"" 1.00 ms at +0 ns [a]',
  );
});

test('the self time of a span excludes the time in which any child was running', () => {
  const children = [
    createSpan('b', 'a', 'x', [10, 30]),
    createSpan('c', 'a', 'x', [20, 50]),
    createSpan('d', 'a', 'x', [90, 130]),
  ];
  expect(computeSelfTimes([order, ...children]).get(order)).toBe(50_000_000n);
});

test('a diff starts with the operations that failed in only one trace', () => {
  const text = formatTraceDiff(
    [order, ...queries, createSpan('p', 'a', 'Pay', [81, 82], 'card declined')],
    [order, ...queries.slice(0, 2), createSpan('p', 'a', 'Pay', [81, 82])],
  );
  expect(text.split('\n').slice(2)).toEqual([
    '- shop "Pay": +0 ns (1.00 ms / 1.00 ms), calls 1 / 1, failed 1 / 0',
    '- shop "POST /orders": -38.0 ms (59.0 ms / 97.0 ms), calls 1 / 1, failed 0 / 0',
    '- shop "SELECT": +38.0 ms (40.0 ms / 2.00 ms), calls 40 / 2, failed 0 / 0',
  ]);
});

test('a diff shows long attribute values that differ only near their end', () => {
  const createTrace = (id: number): DecodedSpan[] => [
    { ...order, attributes: [['db.statement', `SELECT ${'price, '.repeat(30)}total FROM orders WHERE id = ${id}`]] },
  ];
  expect(formatTraceDiff(createTrace(4711), createTrace(4712))).toMatch(/db\.statement = .*4711.*4712/);
});

test('self time is counted once if a client span and a server span share an ID', () => {
  const spans = [
    order,
    { ...createSpan('b', 'a', 'call', [10, 90]), kind: 3 },
    createSpan('b', 'a', 'serve', [11, 89]),
    createSpan('c', 'b', 'SELECT', [20, 30]),
  ];
  expect([...computeSelfTimes(spans).values()].map((ns) => ns / 1_000_000n)).toEqual([20n, 2n, 68n, 10n]);
});

test('a diff separates requests by server, even if they have the same span name', () => {
  const createGetSpan = (id: string, server: string, durationMs: number): DecodedSpan => ({
    ...createSpan(id, 'a', 'GET', [10, 10 + durationMs]),
    ...{ kind: 3, attributes: [['server.address', server]] },
  });
  const text = formatTraceDiff(
    [order, createGetSpan('b', 'bank', 50), createGetSpan('c', 'cart', 10)],
    [order, createGetSpan('b', 'bank', 5), createGetSpan('c', 'cart', 10)],
  );
  expect(text).toContain('- shop "GET" to bank: +45.0 ms (50.0 ms / 5.00 ms), calls 1 / 1, failed 0 / 0');
  expect(text).not.toContain('to cart');
});

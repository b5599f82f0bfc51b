import { expect, test } from 'vitest';
import { formatTraceDiff } from '../../../src/api/mcp/compare-traces.ts';
import { formatOutline, computeSelfTimes } from '../../../src/api/mcp/outline.ts';
import type { DecodedSpan } from '../../../src/otlp/read-trace.ts';

const beginNs = 1_798_000_000_000_000_000n;

/** `from` and `to`: ms after the beginning. */
function span(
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
    startTimeUnixNano: beginNs + BigInt(Math.round(from * 1_000_000)),
    endTimeUnixNano: beginNs + BigInt(Math.round(to * 1_000_000)),
    attributes,
    droppedAttributesCount: 0,
    events: [],
    droppedEventsCount: 0,
    links: [],
    droppedLinksCount: 0,
    status: { code: failure === '' ? 0 : 2, message: failure },
  };
}

const order = span('a', '', 'POST /orders', [0, 100]);
const queries = Array.from({ length: 40 }, (_, at) => span(`q${at}`, 'a', 'SELECT', [2 * at, 2 * at + 1]));

test('repeated calls are summed up in their place, but one that failed is shown', () => {
  const failed = span('f', 'a', 'SELECT', [81, 82], 'no connection');
  expect(formatOutline([order, ...queries, failed, span('p', 'a', 'Pay', [83, 99])]).split('\n')).toEqual([
    '- shop "POST /orders" 100 ms (43.0 ms itself) at +0 ns [a]',
    '  - shop "SELECT" 1.00 ms at +0 ns [q0]',
    '  - shop "SELECT" 1.00 ms at +2.00 ms [q1]',
    '  - shop "SELECT" 1.00 ms at +4.00 ms [q2]',
    '  - shop "SELECT" 1.00 ms at +81.0 ms [f] FAILED: no connection',
    '  - shop "Pay" 16.0 ms at +83.0 ms [p]',
    '  … 37 more: 37 x shop "SELECT" (37.0 ms together, 1.00 ms at most)',
  ]);
});

test('a very large trace becomes a short text that counts every span', () => {
  const spans = Array.from({ length: 20_000 }, (_, at) =>
    span(
      `s${at}`,
      at === 0 ? '' : `s${Math.floor((at - 1) / 5)}`,
      `step ${at % 70}`,
      [at / 1_000, 100],
      at % 90 === 1 ? 'no' : '',
    ),
  );
  const text = formatOutline(spans);
  expect(text.length).toBeLessThan(20_000);
  const lines = text.split('\n');
  const leftOut = lines
    .map((line) => Number(/… (\d+) more/.exec(line)?.[1] ?? 0))
    .reduce((sum, count) => sum + count, 0);
  expect(lines.filter((line) => line.trim().startsWith('- ')).length + leftOut).toBe(spans.length);
});

test('a missing parent is named, unless the caller asked for what is below it', () => {
  const spans = [span('b', 'a', 'Pay', [10, 20])];
  expect(formatOutline(spans)).toContain('(its parent is missing)');
  expect(formatOutline(spans, 'a')).not.toContain('missing');
});

test('a name from outside stays on its line', () => {
  expect(formatOutline([span('a', '', 'GET\n- shop "fake"', [0, 1])])).toBe(
    '- shop "GET - shop \\"fake\\"" 1.00 ms at +0 ns [a]',
  );
});

test('the own time of a span is the time when none of its children ran', () => {
  const children = [span('b', 'a', 'x', [10, 30]), span('c', 'a', 'x', [20, 50]), span('d', 'a', 'x', [90, 130])];
  expect(computeSelfTimes([order, ...children]).get(order)).toBe(50_000_000n);
});

test('a comparison begins with what failed in one trace only', () => {
  const text = formatTraceDiff(
    [order, ...queries, span('p', 'a', 'Pay', [81, 82], 'card declined')],
    [order, ...queries.slice(0, 2), span('p', 'a', 'Pay', [81, 82])],
  );
  expect(text.split('\n').slice(2)).toEqual([
    '- shop "Pay": +0 ns (1.00 ms / 1.00 ms), calls 1 / 1, failed 1 / 0',
    '- shop "POST /orders": -38.0 ms (59.0 ms / 97.0 ms), calls 1 / 1, failed 0 / 0',
    '- shop "SELECT": +38.0 ms (40.0 ms / 2.00 ms), calls 40 / 2, failed 0 / 0',
  ]);
});

test('requests to different servers are compared apart, although all are called GET', () => {
  const get = (id: string, server: string, took: number): DecodedSpan => ({
    ...span(id, 'a', 'GET', [10, 10 + took]),
    ...{ kind: 3, attributes: [['server.address', server]] },
  });
  const text = formatTraceDiff(
    [order, get('b', 'bank', 50), get('c', 'cart', 10)],
    [order, get('b', 'bank', 5), get('c', 'cart', 10)],
  );
  expect(text).toContain('- shop "GET" to bank: +45.0 ms (50.0 ms / 5.00 ms), calls 1 / 1, failed 0 / 0');
  expect(text).not.toContain('to cart');
});

/** Checks the result order of the reference search against manually derived examples. */
import { expect, test } from 'vitest';
import type { SpanCondition, TraceCondition } from '../../src/query/language/query.ts';
import { naiveSearch, type NaiveSpan } from './naive-search.ts';

const span = (traceId: string, name: string, start: number, end = start): NaiveSpan => ({
  traceId,
  name,
  startTimeUnixNano: String(start),
  endTimeUnixNano: String(end),
  resource: {},
  scope: {},
});
const spans = [
  span('a', 'cart', 10),
  span('a', 'pay', 20),
  span('a', 'mail', 90),
  span('b', 'cart', 10, 70),
  span('b', 'pay', 15),
  span('c', 'cart', 50),
  span('d', 'cart', 50),
];
const operationIs = (name: string): SpanCondition => ({ kind: 'operation', test: { kind: 'equals', text: name } });
const cart: TraceCondition = { kind: 'some', spans: operationIs('cart') };
const pay: TraceCondition = { kind: 'some', spans: operationIs('pay') };
const noPay: TraceCondition = { kind: 'none', spans: operationIs('pay') };
const isLong: TraceCondition = { kind: 'duration', operator: '>=', ns: 60n };

test.each<[string, TraceCondition, string]>([
  ['ranks a trace by its newest matching span', pay, 'a20 b15'],
  ['breaks ties by trace ID', cart, 'c50 d50 a10 b10'],
  ['ranks a conjunction by its oldest operand', { kind: 'and', operands: [cart, pay] }, 'a10 b10'],
  ['ranks a disjunction by its newest operand', { kind: 'or', operands: [cart, pay] }, 'c50 d50 a20 b15'],
  ['ranks by all spans if there is no span condition', isLong, 'a90 b15'],
  [
    'ranks by the span condition if it is combined with a trace condition',
    { kind: 'and', operands: [isLong, pay] },
    'a20 b15',
  ],
  ['excludes traces with a span that matches a negated group', noPay, 'c50 d50'],
  ['matches all traces with an empty conjunction', { kind: 'and', operands: [] }, 'a90 c50 d50 b15'],
  ['matches no trace with an empty disjunction', { kind: 'or', operands: [] }, ''],
])('%s', (_title, traces, expected) => {
  expect(
    naiveSearch(spans, { traces })
      .map(({ traceId, rank }) => `${traceId}${rank}`)
      .join(' '),
  ).toBe(expected);
});

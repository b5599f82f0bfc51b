/** The order in which a search returns traces, worked out by hand. */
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
const named = (name: string): SpanCondition => ({ kind: 'operation', test: { kind: 'equals', text: name } });
const cart: TraceCondition = { kind: 'some', spans: named('cart') };
const pay: TraceCondition = { kind: 'some', spans: named('pay') };
const noPay: TraceCondition = { kind: 'none', spans: named('pay') };
const long: TraceCondition = { kind: 'duration', compare: '>=', ns: 60n };

test.each<[string, TraceCondition, string]>([
  ['the newest span that matches counts', pay, 'a20 b15'],
  ['the trace id decides between equals', cart, 'c50 d50 a10 b10'],
  ['of several conditions the oldest one counts', { kind: 'and', of: [cart, pay] }, 'a10 b10'],
  ['of alternatives the newest one counts', { kind: 'or', of: [cart, pay] }, 'c50 d50 a20 b15'],
  ['without a span that matches, all spans count', long, 'a90 b15'],
  ['but not beside one that does', { kind: 'and', of: [long, pay] }, 'a20 b15'],
  ['no span may match', noPay, 'c50 d50'],
  ['everything', { kind: 'and', of: [] }, 'a90 c50 d50 b15'],
  ['nothing', { kind: 'or', of: [] }, ''],
])('%s', (_title, traces, expected) => {
  expect(
    naiveSearch(spans, { traces })
      .map(({ traceId, rank }) => `${traceId}${rank}`)
      .join(' '),
  ).toBe(expected);
});

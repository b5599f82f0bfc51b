/** Which spans a query is about, and what is left of it when only some durations count. */
import { expect, test } from 'vitest';
import {
  getPrimarySpanCondition,
  narrowQuery,
  negateQuery,
  buildDurationCondition,
} from '../../../src/query/language/query-rewrites.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { TraceCondition } from '../../../src/query/language/query.ts';

const textOf = (traces: TraceCondition): string => formatQuery({ traces, lastMs: null });

test.each([
  ['root', 'root', 'root (>5ms <=9ms)'],
  ['service:cart or error', 'service:cart or error', '(service:cart or error) (>5ms <=9ms)'],
  ['{service:cart} {error}', 'service:cart', '{service:cart (>5ms <=9ms)} {error}'],
  ['!{root} trace>1s {error}', 'error', '!{root} trace>1s {error (>5ms <=9ms)}'],
  ['{root} or {error}', 'root or error', '{root (>5ms <=9ms)} or {error (>5ms <=9ms)}'],
  ['{root} or trace>1s', '', '({root} or trace>1s) {>5ms <=9ms}'],
])('%j is about the spans %j', (query, spans, fewer) => {
  const { traces } = parseQuery(query);
  expect(textOf({ kind: 'some', spans: getPrimarySpanCondition(traces) })).toBe(spans);
  const took = buildDurationCondition({ overNs: 5_000_000n, upToNs: 9_000_000n });
  expect(took !== null && textOf(narrowQuery(traces, took))).toBe(fewer);
});

test.each([
  ['service:cart', '!{service:cart}'],
  ['{root} trace>1s', '!{root} or trace<=1s'],
  ['({root} or !{error}) trace<1s', '(!{root} {error}) or trace>=1s'],
  ['trace=1s', '(trace<1s or trace>1s)'],
])('what does not match %j matches %j', (query, others) => {
  expect(textOf(negateQuery(parseQuery(query).traces))).toBe(textOf(parseQuery(others).traces));
});

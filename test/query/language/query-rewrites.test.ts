/** Query rewrites: extracting the primary span condition, narrowing by duration, and negation. */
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

const formatCondition = (traces: TraceCondition): string => formatQuery({ traces, lastMs: null });

test.each([
  ['root', 'root', 'root (>5ms <=9ms)'],
  ['service:cart or error', 'service:cart or error', '(service:cart or error) (>5ms <=9ms)'],
  ['{service:cart} {error}', 'service:cart', '{service:cart (>5ms <=9ms)} {error}'],
  ['!{root} trace>1s {error}', 'error', '!{root} trace>1s {error (>5ms <=9ms)}'],
  ['{root} or {error}', 'root or error', '{root (>5ms <=9ms)} or {error (>5ms <=9ms)}'],
  ['{root} or trace>1s', '', '({root} or trace>1s) {>5ms <=9ms}'],
])('extracts from %j the primary span condition %j, and narrows it by duration', (query, spans, narrowed) => {
  const { traces } = parseQuery(query);
  expect(formatCondition({ kind: 'some', spans: getPrimarySpanCondition(traces) })).toBe(spans);
  const durationCondition = buildDurationCondition({ exclusiveMinNs: 5_000_000n, inclusiveMaxNs: 9_000_000n });
  expect(durationCondition !== null && formatCondition(narrowQuery(traces, durationCondition))).toBe(narrowed);
});

test.each([
  ['service:cart', '!{service:cart}'],
  ['{root} trace>1s', '!{root} or trace<=1s'],
  ['({root} or !{error}) trace<1s', '(!{root} {error}) or trace>=1s'],
  ['trace=1s', '(trace<1s or trace>1s)'],
])('negates %j to %j', (query, negated) => {
  expect(formatCondition(negateQuery(parseQuery(query).traces))).toBe(formatCondition(parseQuery(negated).traces));
});

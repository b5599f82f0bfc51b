/** Tests how the traces view rewrites a query's time range and derives the chart's query from it. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import {
  getChartPeriod,
  isRootOnlyQuery,
  parseLastCondition,
  getListPeriod,
  setLastCondition,
  ensureSpanCondition,
} from '../../ui/views/traces/search-period.ts';

test.each([
  ['', null, '1h', 'last:1h'],
  ['error last:15m >1s', '15m', '1h', 'error >1s last:1h'],
  ['last:1h', '1h', null, ''],
  ["user=O'Brien last:1h", '1h', null, "user=O'Brien"],
  ["user=O'Brien last:1h host=o'hare", '1h', '6h', "user=O'Brien host=o'hare last:6h"],
  ["I can't sign in", null, null, "I can't sign in"],
  ['body=/"id":"47/ last:1h', '1h', null, 'body=/"id":"47/'],
  ['body=/the last:1h of it/', null, null, 'body=/the last:1h of it/'],
  ['url.path=/cart last:1h url.path=/', '1h', null, 'url.path=/cart url.path=/'],
  ['operation:"the last:1h of it"', null, '6h', 'operation:"the last:1h of it" last:6h'],
  ['{service:cart} {error} last:1d', '1d', null, '{service:cart} {error}'],
])('reads and replaces only the last: term in %s', (query, last, newLast, expected) => {
  expect(parseLastCondition(query)).toBe(last);
  expect(setLastCondition(query, newLast)).toBe(expected);
});

test.each([
  ['', 'root'],
  ['last:1h', 'root last:1h'],
  ['trace>2s last:1h', 'root trace>2s last:1h'],
  ['service:cart last:1h', 'service:cart last:1h'],
  ['{root} trace>2s', '{root} trace>2s'],
])("derives the chart's span query from %j as %j", (query, spanQuery) => {
  expect(ensureSpanCondition(query)).toBe(spanQuery);
  expect(() => parseQuery(spanQuery)).not.toThrow();
});

test.each([
  ['', true],
  ['trace>1s last:1h', true],
  ['service:cart root error', true],
  ['{root} {db.pool=orders}', true],
  ['service:cart', false],
  ['error or root', false],
  ['error OR root', false],
  ['root or(error)', false],
  ['root name:"this or that"', true],
  ['{service:cart} {root}', false],
])('determines whether %j counts traces: %s', (query, expected) => {
  expect(isRootOnlyQuery(query)).toBe(expected);
});

test('starts the chart and the list at the same whole minute', () => {
  const unbounded = { from: null, to: null };
  const sixHours = { q: 'error', from: 'now-6h/m', to: null };
  expect(getChartPeriod({ q: 'error last:6h', ...unbounded })).toEqual(sixHours);
  expect(getListPeriod({ q: 'error last:6h', ...unbounded })).toEqual(sixHours);
  // Without a time range, the chart covers one hour, but the list also includes older traces.
  expect(getChartPeriod({ q: 'root', ...unbounded })).toEqual({ q: 'root', from: 'now-1h/m', to: null });
  expect(getListPeriod({ q: '', ...unbounded })).toEqual({ q: '', ...unbounded });
  const absolute = { q: 'error', from: '60000000000', to: '120000000000' };
  // Only a list includes its end.
  expect(getChartPeriod(absolute)).toEqual(absolute);
  expect(getListPeriod(absolute)).toEqual({ ...absolute, to: '119999999999' });
  // The API accepts a compound duration only inside the query.
  expect(getChartPeriod({ q: 'last:1h30m', ...unbounded })).toEqual({ q: 'last:1h30m', ...unbounded });
});

/** Tests how the traces view rewrites a query's time range and derives the chart's query from it. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { chartTime, isAboutTraces, lastOf, listTime, withLast, withSpans } from '../../ui/views/traces/last.ts';

test.each([
  ['', null, '1h', 'last:1h'],
  ['error last:15m >1s', '15m', '1h', 'error >1s last:1h'],
  ['last:1h', '1h', null, ''],
  ['operation:"the last:1h of it"', null, '6h', 'operation:"the last:1h of it" last:6h'],
  ['{service:cart} {error} last:1d', '1d', null, '{service:cart} {error}'],
])('reads and replaces only the last: term in %s', (query, last, newLast, expected) => {
  expect(lastOf(query)).toBe(last);
  expect(withLast(query, newLast)).toBe(expected);
});

test.each([
  ['', 'root'],
  ['last:1h', 'root last:1h'],
  ['trace>2s last:1h', 'root trace>2s last:1h'],
  ['service:cart last:1h', 'service:cart last:1h'],
  ['{root} trace>2s', '{root} trace>2s'],
])('rewrites %j to count the spans that match %j', (query, spanQuery) => {
  expect(withSpans(query)).toBe(spanQuery);
  expect(() => parseQuery(spanQuery)).not.toThrow();
});

test.each([
  ['', true],
  ['trace>1s last:1h', true],
  ['service:cart root error', true],
  ['{root} {db.pool=orders}', true],
  ['service:cart', false],
  ['error or root', false],
  ['{service:cart} {root}', false],
])('determines whether %j counts traces: %s', (query, expected) => {
  expect(isAboutTraces(query)).toBe(expected);
});

test('starts the chart and the list at the same whole minute', () => {
  const unbounded = { from: null, to: null };
  const sixHours = { q: 'error', from: 'now-6h/m', to: null };
  expect(chartTime({ q: 'error last:6h', ...unbounded })).toEqual(sixHours);
  expect(listTime({ q: 'error last:6h', ...unbounded })).toEqual(sixHours);
  // Without a time range, the chart covers one hour, but the list also includes older traces.
  expect(chartTime({ q: 'root', ...unbounded })).toEqual({ q: 'root', from: 'now-1h/m', to: null });
  expect(listTime({ q: '', ...unbounded })).toEqual({ q: '', ...unbounded });
  const absolute = { q: 'error', from: '60000000000', to: '120000000000' };
  expect(chartTime(absolute)).toEqual({ ...absolute, to: '119999999999' });
  expect(listTime(absolute)).toEqual(chartTime(absolute));
  // The API accepts a compound duration only inside the query.
  expect(chartTime({ q: 'last:1h30m', ...unbounded })).toEqual({ q: 'last:1h30m', ...unbounded });
});

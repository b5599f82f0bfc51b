/** The buttons for times change only `last:` in a query. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { chartTime, isAboutTraces, lastOf, listTime, withLast, withSpans } from '../../ui/views/traces/last.ts';

test.each([
  ['', null, '1h', 'last:1h'],
  ['error last:15m >1s', '15m', '1h', 'error >1s last:1h'],
  ['last:1h', '1h', null, ''],
  ['operation:"the last:1h of it"', null, '6h', 'operation:"the last:1h of it" last:6h'],
  ['{service:cart} {error} last:1d', '1d', null, '{service:cart} {error}'],
])('%s', (query, last, wanted, changed) => {
  expect(lastOf(query)).toBe(last);
  expect(withLast(query, wanted)).toBe(changed);
});

test.each([
  ['', 'root'],
  ['last:1h', 'root last:1h'],
  ['trace>2s last:1h', 'root trace>2s last:1h'],
  ['service:cart last:1h', 'service:cart last:1h'],
  ['{root} trace>2s', '{root} trace>2s'],
])('%j counts the spans of %j', (query, counted) => {
  expect(withSpans(query)).toBe(counted);
  expect(() => parseQuery(counted)).not.toThrow();
});

test.each([
  ['', true],
  ['trace>1s last:1h', true],
  ['service:cart root error', true],
  ['{root} {db.pool=orders}', true],
  ['service:cart', false],
  ['error or root', false],
  ['{service:cart} {root}', false],
])('whether %j counts traces: %s', (query, expected) => {
  expect(isAboutTraces(query)).toBe(expected);
});

test('the chart and the list begin with the same whole minute', () => {
  const any = { from: null, to: null };
  const sixHours = { q: 'error', from: 'now-6h/m', to: null };
  expect(chartTime({ q: 'error last:6h', ...any })).toEqual(sixHours);
  expect(listTime({ q: 'error last:6h', ...any })).toEqual(sixHours);
  // Without a time, older traces are listed, too.
  expect(chartTime({ q: 'root', ...any })).toEqual({ q: 'root', from: 'now-1h/m', to: null });
  expect(listTime({ q: '', ...any })).toEqual({ q: '', ...any });
  const chosen = { q: 'error', from: '60000000000', to: '120000000000' };
  expect(chartTime(chosen)).toEqual({ ...chosen, to: '119999999999' });
  expect(listTime(chosen)).toEqual(chartTime(chosen));
  // A node takes such a length in a query only.
  expect(chartTime({ q: 'last:1h30m', ...any })).toEqual({ q: 'last:1h30m', ...any });
});

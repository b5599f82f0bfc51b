/** Finding spans within a trace, and what a span says. */
import { expect, test } from 'vitest';
import { decodeSpanDetails, formatAnyValue } from '../../../ui/trace/span-details.ts';
import { findSpans } from '../../../ui/trace/find-spans.ts';
import { columnsOf } from './pages.ts';

const columns = columnsOf([
  { id: 1, from: 0, to: 9, service: 'cart', name: 'GET /cart', attributes: { 'http.status_code': 500, user: 'Anna' } },
  { id: 2, from: 0, to: 9, service: 'payment', name: 'Charge', attributes: { 'http.status_code': 200 }, failed: true },
]);

test.each([
  ['CART', [1, 0]],
  ['anna', [1, 0]],
  ['payment', [0, 1]],
  ['it failed', [0, 1]],
  ['payment-1', [0, 1]],
  ['http.status_code', [1, 1]],
  ['http.status_code=500', [1, 0]],
  ['host.name=payment-1', [0, 1]],
  ['user=', [1, 0]],
  ['nothing', [0, 0]],
  ['', [0, 0]],
])('%s', (text, expected) => {
  expect([...findSpans(columns, text)]).toEqual(expected);
});

const odd = { 'order ids': ['A 1', 'B'], note: 'two\nlines ', 'url.full': 'https://shop/?cart=7', user: 'note' };
test.each([
  // As links of 0.4 have it, as people type it, and as the panel writes it.
  ['order ids=[A 1, B]', true],
  ['order ids=["A 1","B"]', true],
  ['order ids=[A 1]', false],
  ['note=two\nlines ', true],
  ['cart=7', true],
  ['cart=8', false],
  ['note=note', false],
])('the panel finds what it shows, whatever the sender wrote: %j', (text, expected) => {
  const one = columnsOf([{ id: 1, from: 0, to: 9, attributes: odd }]);
  expect([...findSpans(one, text)]).toEqual([expected ? 1 : 0]);
});

test('details have the attributes of the span and of its resource', () => {
  expect(decodeSpanDetails(columns, 1)).toMatchObject({
    attributes: [{ key: 'http.status_code', value: '200', isString: false }],
    resource: [{ key: 'service.name', value: 'payment', isString: true }, { key: 'host.name' }],
    scope: 'tests',
    statusMessage: 'it failed',
  });
});

test('maps and lists are JSON, with all digits of their numbers', () => {
  const order = [
    { key: 'id', value: { intValue: 9_007_199_254_740_993n } },
    { key: 'say "hi"', value: { arrayValue: { values: [{ stringValue: 'a' }, { boolValue: true }, {}] } } },
    { key: 'bytes', value: { bytesValue: new Uint8Array([1, 171]) } },
  ];
  expect(formatAnyValue({ kvlistValue: { values: order } })).toBe(
    String.raw`{"id":9007199254740993,"say \"hi\"":["a",true,null],"bytes":"01 ab"}`,
  );
});

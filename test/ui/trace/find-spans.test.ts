/** Tests finding spans within a trace, and decoding a span's details. */
import { expect, test } from 'vitest';
import { decodeSpanDetails, formatAnyValue } from '../../../ui/trace/span-details.ts';
import { createSpanFinder } from '../../../ui/trace/find-spans.ts';
import { messageField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { createColumns } from './fixtures.ts';

const columns = createColumns([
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
])('finds the spans that match %s', (text, expected) => {
  expect([...createSpanFinder(columns)(text)]).toEqual(expected);
});

test.each([
  ['an event', 11, 3],
  ['a link', 13, 4],
])('matches the attributes of %s', (_, spanField, attributesField) => {
  const spans = [1, 2].map((attempt) =>
    messageField(2, [messageField(spanField, [encodeAttribute(attributesField, 'attempt', attempt)])]),
  );
  const table = createColumns();
  table.addPage(messageField(1, [messageField(2, spans)]));
  expect([...createSpanFinder(table)('attempt=2')]).toEqual([0, 1]);
});

const unusualAttributes = {
  'order ids': ['A 1', 'B'],
  note: 'two\nlines ',
  'url.full': 'https://shop/?cart=7',
  user: 'note',
};
test.each([
  // Array values can be written as in links from version 0.4, as users type them, or as the panel displays them.
  ['order ids=[A 1, B]', true],
  ['order ids=["A 1","B"]', true],
  ['order ids=[A 1]', false],
  ['note=two\nlines ', true],
  ['cart=7', true],
  ['cart=8', false],
  ['note=note', false],
])('matches attributes with unusual keys and values: %j', (text, expected) => {
  const singleSpan = createColumns([{ id: 1, from: 0, to: 9, attributes: unusualAttributes }]);
  expect([...createSpanFinder(singleSpan)(text)]).toEqual([expected ? 1 : 0]);
});

const worldAttributes = {
  russian: 'Ошибка оплаты',
  german: 'Überweisung an die Hauptstraße',
  greek: 'ΟΔΟΣΗΜΑΝΣΗ',
  turkish: 'İstanbul',
  decomposed: 'Cafe\u0301',
  escaped: String.raw`{"city":"K\u00f6ln"}`,
  attempts: 4_711,
  marked: '\uFEFFid',
};
test.each([
  ['ошибка', true],
  ['überweisung', true],
  ['HAUPTSTRASSE', true],
  ['οδος', true],
  ['istanbul', true],
  ['café', true],
  ['köln', true],
  ['russian=ОШИБКА ОПЛАТЫ', true],
  ['4711', true],
  ['attempts=4711', true],
  ['attempts=471', false],
  ['ошибки', false],
])('ignores case in every script, and finds numbers: %s', (text, expected) => {
  const table = createColumns([{ id: 1, from: 0, to: 9, attributes: worldAttributes }]);
  expect([...createSpanFinder(table)(text)]).toEqual([Number(expected)]);
});

test('keeps a leading byte order mark in a value', () => {
  const table = createColumns([{ id: 1, from: 0, to: 9, attributes: worldAttributes }]);
  expect(decodeSpanDetails(table, 0).attributes.at(-1)?.value).toBe('\uFEFFid');
});

test('finds a span by its ID, also in a page that arrives after the first search', () => {
  const table = createColumns();
  const find = createSpanFinder(table);
  expect([...find('00f067aa0ba902b7')]).toEqual([]);
  const spans = ['00f067aa0ba902b7', '00f067aa0ba902b8'].map((id) =>
    messageField(2, [messageField(2, [Buffer.from(id, 'hex')])]),
  );
  table.addPage(messageField(1, [messageField(2, spans)]));
  expect([...find('00F067AA0BA902B7')]).toEqual([1, 0]);
});

test('includes span and resource attributes in the details', () => {
  expect(decodeSpanDetails(columns, 1)).toMatchObject({
    attributes: [{ key: 'http.status_code', value: '200', isString: false }],
    resource: [{ key: 'service.name', value: 'payment', isString: true }, { key: 'host.name' }],
    scope: 'tests',
    statusMessage: 'it failed',
  });
});

test('formats maps and arrays as JSON, without rounding large integers', () => {
  const order = [
    { key: 'id', value: { intValue: 9_007_199_254_740_993n } },
    { key: 'say "hi"', value: { arrayValue: { values: [{ stringValue: 'a' }, { boolValue: true }, {}] } } },
    { key: 'bytes', value: { bytesValue: new Uint8Array([1, 171]) } },
  ];
  expect(formatAnyValue({ kvlistValue: { values: order } })).toBe(
    String.raw`{"id":9007199254740993,"say \"hi\"":["a",true,null],"bytes":"01 ab"}`,
  );
});

/** The query behind "Search traces" must match the span that it was generated from. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../../src/query/language/parse-query.ts';
import { JsonIndex, rootNode } from '../../../../ui/trace/values/json-index.ts';
import { buildJsonNodeQuery, buildValueQuery } from '../../../../ui/trace/values/value-query.ts';

test('searches for a long string by prefix', () => {
  expect(buildValueQuery('user', 'Anna', true)).toBe('user=Anna');
  const query = buildValueQuery('prompt', 'Say "hi".\n'.repeat(1_000), true);
  expect(query).toMatch(/^prompt="Say \\"hi\\"\.\\nSay .*"\*$/);
  expect(() => parseQuery(query)).not.toThrow();
});

test('searches for part of a JSON string by regular expression, and for part of a map by value', () => {
  const text = String.raw`{"tool":"pay/credit","args":"{\"order\":4711}","list":[1,"a b"]}`;
  const json = JsonIndex.parse(text) as JsonIndex;
  const queries = (isString: boolean): string[] =>
    [rootNode, ...json.getChildren(rootNode)].map((part) =>
      buildJsonNodeQuery({ key: 'call', value: text, isString }, json, part, 0),
    );
  expect(queries(false)).toEqual([
    String.raw`call=pay/credit call="{\"order\":4711}" call=1 call="a b"`,
    'call=pay/credit',
    String.raw`call="{\"order\":4711}"`,
    'call=1 call="a b"',
  ]);
  const patterns = queries(true);
  expect(patterns[1]).toBe(String.raw`call=/"tool":"pay\/credit"/`);
  const args = JsonIndex.parse(json.getText(2)) as JsonIndex;
  patterns.push(buildJsonNodeQuery({ key: 'call', value: text, isString: true }, args, 1, 1));
  for (const query of patterns) {
    expect(() => parseQuery(query)).not.toThrow();
    const pattern = query.slice('call=/'.length, -1).replaceAll(String.raw`\/`, '/');
    expect(text).toMatch(new RegExp(pattern));
  }
});

test.each(['span.name', 'event.kind', 'resource.id', 'service_name'])(
  'matches only the attribute %s by prefix and by pattern, although its key is an alias',
  (key) => {
    const value = '{"a":1}';
    const patternQuery = buildJsonNodeQuery({ key, value, isString: true }, JsonIndex.parse(value) as JsonIndex, 1, 0);
    for (const query of [buildValueQuery(key, 'x'.repeat(1_000), true), patternQuery])
      expect(parseQuery(query).traces).toMatchObject({ spans: { kind: 'attribute', key } });
  },
);

test('builds a valid pattern wherever a long JSON node is cut', () => {
  for (let length = 0; length < 50; length += 1) {
    const value = `{"args": {"city": "${'x'.repeat(length)}", "unit": "a=b", "days": 3}}`;
    const query = buildJsonNodeQuery({ key: 'call', value, isString: true }, JsonIndex.parse(value) as JsonIndex, 1, 0);
    expect(parseQuery(query).traces, query).toMatchObject({ spans: { key: 'call', test: { kind: 'pattern' } } });
  }
});

test.each([
  ['{"a":"x","b":null,"c":[],"d":{}}', 'm=x'],
  ['{"b":null}', 'm=*'],
])('omits the entries of the map %s that no condition can match', (value, query) => {
  const json = JsonIndex.parse(value) as JsonIndex;
  expect(buildJsonNodeQuery({ key: 'm', value, isString: false }, json, rootNode, 0)).toBe(query);
});

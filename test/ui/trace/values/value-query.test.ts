/** "search everywhere" finds the span that it was clicked on. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../../src/query/language/parse-query.ts';
import { JsonText, whole } from '../../../../ui/trace/values/json-text.ts';
import { partQuery, textQuery } from '../../../../ui/trace/values/value-query.ts';

test('a query for a long text has its beginning', () => {
  expect(textQuery('user', 'Anna', true)).toBe('user=Anna');
  const query = textQuery('prompt', 'Say "hi".\n'.repeat(1_000), true);
  expect(query).toMatch(/^prompt="Say \\"hi\\"\.\\nSay .*"\*$/);
  expect(() => parseQuery(query)).not.toThrow();
});

test('a part of a JSON text is found by a pattern, a part of a map by its value', () => {
  const text = String.raw`{"tool":"pay/credit","args":"{\"order\":4711}","list":[1,"a b"]}`;
  const json = JsonText.of(text) as JsonText;
  const queries = (isString: boolean): string[] =>
    [whole, ...json.partsOf(whole)].map((part) => partQuery({ key: 'call', value: text, isString }, json, part, 0));
  expect(queries(false)).toEqual([
    String.raw`call=pay/credit call="{\"order\":4711}" call=1 call="a b"`,
    'call=pay/credit',
    String.raw`call="{\"order\":4711}"`,
    'call=1 call="a b"',
  ]);
  const patterns = queries(true);
  expect(patterns[1]).toBe(String.raw`call=/"tool":"pay\/credit"/`);
  const args = JsonText.of(json.textOf(2)) as JsonText;
  patterns.push(partQuery({ key: 'call', value: text, isString: true }, args, 1, 1));
  for (const query of patterns) {
    expect(() => parseQuery(query)).not.toThrow();
    const pattern = query.slice('call=/'.length, -1).replaceAll(String.raw`\/`, '/');
    expect(text).toMatch(new RegExp(pattern));
  }
});

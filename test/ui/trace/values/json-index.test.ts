/** Tests the parser for JSON in attribute values, which senders may have truncated. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { JsonIndex, rootNode } from '../../../../ui/trace/values/json-index.ts';

/** Rebuilds a JavaScript value from the parsed tree, for comparison with JSON.parse. */
function toValue(json: JsonIndex, value = rootNode): unknown {
  const firstChar = json.getFirstChar(value);
  if (firstChar === '[') return json.getChildren(value).map((part) => toValue(json, part));
  if (firstChar === '{')
    return Object.fromEntries(json.getChildren(value).map((part) => [json.getKey(part), toValue(json, part)]));
  return firstChar === '"' ? json.getText(value) : JSON.parse(json.getText(value));
}

const roots = fc.oneof(fc.array(fc.jsonValue()), fc.dictionary(fc.string(), fc.jsonValue()));

test('parses arbitrary JSON to the same value as JSON.parse', async () => {
  await fc.assert(
    fc.property(roots, fc.constantFrom(undefined, 2, '\t'), (value, space) => {
      const json = JsonIndex.parse(JSON.stringify(value, null, space));
      expect(json?.isTruncated).toBe(false);
      expect(toValue(json as JsonIndex)).toEqual(JSON.parse(JSON.stringify(value)));
    }),
  );
});

test('preserves the original digits of numbers', () => {
  const json = JsonIndex.parse('[9007199254740993, 1.10, 1e400, NaN]') as JsonIndex;
  expect(json.getChildren(rootNode).map((part) => json.getText(part))).toEqual([
    '9007199254740993',
    '1.10',
    '1e400',
    'NaN',
  ]);
});

test('parses JSON that is truncated at any offset', () => {
  const text = String.raw`[{"role":"user","parts":[{"content":"f\u00fcr \"Pier 4\"\n"}]},12,true]`;
  for (let length = '[{"role":"u'.length; length < text.length; length += 1) {
    const json = JsonIndex.parse(text.slice(0, length));
    expect([length, json?.isTruncated]).toEqual([length, true]);
    expect(json?.getText(2)).toMatch(/^u/);
  }
});

test.each([
  '',
  '[',
  '{',
  '{}x',
  '[INFO] started',
  '[12:30] started',
  '{name} is missing',
  '[1] or [2]',
  "{'a': 1}",
  '12',
  '"a"',
  '[1,]',
])('does not treat %j as expandable JSON', (text) => expect(JsonIndex.parse(text)).toBe(null));

test.each([
  { name: '1 MB of tiny values', text: `[${'0,'.repeat(500_000)}0]` },
  { name: '100,000 levels of nesting', text: '['.repeat(100_000) + ']'.repeat(100_000) },
])('parses $name', ({ text }) => expect(JsonIndex.parse(text)).not.toBe(null));

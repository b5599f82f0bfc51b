/** JSON texts as senders write them, whole or cut off. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { JsonIndex, rootNode } from '../../../../ui/trace/values/json-index.ts';

/** As JSON.parse reads it, from the parts that the tree shows. */
function readBack(json: JsonIndex, value = rootNode): unknown {
  const sign = json.getFirstChar(value);
  if (sign === '[') return json.getChildren(value).map((part) => readBack(json, part));
  if (sign === '{')
    return Object.fromEntries(json.getChildren(value).map((part) => [json.getKey(part), readBack(json, part)]));
  return sign === '"' ? json.getText(value) : JSON.parse(json.getText(value));
}

const roots = fc.oneof(fc.array(fc.jsonValue()), fc.dictionary(fc.string(), fc.jsonValue()));

test('all parts of a JSON text are there', () => {
  fc.assert(
    fc.property(roots, fc.constantFrom(undefined, 2, '\t'), (value, space) => {
      const json = JsonIndex.parse(JSON.stringify(value, null, space));
      expect(json?.isTruncated).toBe(false);
      expect(readBack(json as JsonIndex)).toEqual(JSON.parse(JSON.stringify(value)));
    }),
  );
});

test('numbers keep the digits that were sent', () => {
  const json = JsonIndex.parse('[9007199254740993, 1.10, 1e400, NaN]') as JsonIndex;
  expect(json.getChildren(rootNode).map((part) => json.getText(part))).toEqual([
    '9007199254740993',
    '1.10',
    '1e400',
    'NaN',
  ]);
});

test('wherever a sender cuts a text off, the rest can be read', () => {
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
])('%j is no JSON to unfold', (text) => expect(JsonIndex.parse(text)).toBe(null));

test('a MiB of the smallest values, and a hundred thousand levels, are read at once', () => {
  for (const text of [`[${'0,'.repeat(500_000)}0]`, '['.repeat(100_000) + ']'.repeat(100_000)]) {
    const before = process.cpuUsage().user;
    expect(JsonIndex.parse(text)).not.toBe(null);
    // It takes 0.1 s. JSON.parse with a reviver takes many times that.
    expect((process.cpuUsage().user - before) / 1e6).toBeLessThan(2);
  }
});

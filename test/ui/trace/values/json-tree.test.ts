/** What is open of a value at first, and what the filter opens. */
import { expect, test } from 'vitest';
import { findJsonMatches, compileFilter } from '../../../../ui/trace/values/filter.ts';
import { JsonIndex, rootNode } from '../../../../ui/trace/values/json-index.ts';
import { formatJsonPreview } from '../../../../ui/trace/values/preview.ts';
import { getAutoExpandedNodes } from '../../../../ui/trace/values/auto-expand.ts';

const jsonOf = (value: unknown): JsonIndex => JsonIndex.parse(JSON.stringify(value)) as JsonIndex;
/** Keys and texts of these parts. */
const named = (json: JsonIndex, values: Iterable<number>): string[] =>
  Array.from(values, (value) => json.getKey(value) ?? json.getSource(value, 9));

const message = (role: string, content: string) => ({ role, parts: [{ type: 'text', content }] });
const long = 'Which ferry leaves after nine? '.repeat(30);

test('two levels are open', () => {
  const json = jsonOf({ a: { b: { c: { d: 1 } } }, e: [1, 2] });
  expect(named(json, getAutoExpandedNodes(json, rootNode))).toEqual(['{"a":{"b"', 'a', 'e']);
});

test('the text of a single message can be read at once', () => {
  const json = jsonOf([message('user', long)]);
  expect(named(json, getAutoExpandedNodes(json, rootNode))).toContain('content');
});

test('a long conversation is a row for each message, and a click shows one whole', () => {
  const json = jsonOf(Array.from({ length: 40 }, (_, turn) => message('user', `${turn} ${long}`)));
  expect(getAutoExpandedNodes(json, rootNode)).toEqual([rootNode]);
  const [first = 0] = json.getChildren(rootNode);
  expect(formatJsonPreview(json, first)).toMatch(/^user · text · 0 Which ferry leaves/);
  expect(named(json, getAutoExpandedNodes(json, first))).toContain('content');
});

test('the preview of a map in a map has its keys', () => {
  const json = jsonOf({ usage: { input: 12, output: 40 } });
  expect(formatJsonPreview(json, 1)).toBe('input: 12 · output: 40');
});

test('the filter finds keys and texts, however they are written, and opens what is around them', () => {
  const json = JsonIndex.parse(
    String.raw`[{"a":"x"},{"city":"L\u00fcbeck","deep":{"said":"\"yes\" and/or"}}]`,
  ) as JsonIndex;
  const opened = (typed: string): string[] => {
    const found = findJsonMatches(json, compileFilter(typed) as RegExp);
    return found === null ? [] : named(json, found.open).toSorted();
  };
  expect(opened('lübeck')).toEqual(['[{"a":"x"', 'city', '{"city":"']);
  expect(opened('LÜBECK')).toEqual(opened('lübeck'));
  expect(opened('"YES" and/or')).toEqual(['[{"a":"x"', 'deep', 'said', '{"city":"']);
  expect(opened('deep')).toEqual(['[{"a":"x"', '{"city":"']);
  expect(opened('":"')).toEqual([]);
  expect(opened('x.')).toEqual([]);
});

test('a long run of backslashes does not hold the page', () => {
  const text = JSON.stringify(['\\'.repeat(200_000)]);
  expect(compileFilter('"x')?.test(text)).toBe(false);
  expect(compileFilter('ü')?.test(text)).toBe(false);
  expect(compileFilter(String.raw`\\x`)?.test(text)).toBe(false);
  expect(compileFilter(String.raw`a\\b`)?.test(String.raw`a\b`)).toBe(true);
});

/** Tests which parts of a JSON value are expanded initially, and which parts a filter expands. */
import { expect, test } from 'vitest';
import { findJsonMatches, compileFilter } from '../../../../ui/trace/values/filter.ts';
import { JsonIndex, rootNode } from '../../../../ui/trace/values/json-index.ts';
import { formatJsonPreview } from '../../../../ui/trace/values/preview.ts';
import { getAutoExpandedNodes } from '../../../../ui/trace/values/auto-expand.ts';

const toJsonIndex = (value: unknown): JsonIndex => JsonIndex.parse(JSON.stringify(value)) as JsonIndex;
/** Labels each value by its key, or by the start of its source text if it has no key. */
const getLabels = (json: JsonIndex, values: Iterable<number>): string[] =>
  Array.from(values, (value) => json.getKey(value) ?? json.getSource(value, 9));

const message = (role: string, content: string) => ({ role, parts: [{ type: 'text', content }] });
const longText = 'Which ferry leaves after nine? '.repeat(30);

test('expands two levels initially', () => {
  const json = toJsonIndex({ a: { b: { c: { d: 1 } } }, e: [1, 2] });
  expect(getLabels(json, getAutoExpandedNodes(json, rootNode))).toEqual(['{"a":{"b"', 'a', 'e']);
});

test('expands the content of a single message immediately', () => {
  const json = toJsonIndex([message('user', longText)]);
  expect(getLabels(json, getAutoExpandedNodes(json, rootNode))).toContain('content');
});

test('collapses a long conversation to one row per message, and fully expands a message on click', () => {
  const json = toJsonIndex(Array.from({ length: 40 }, (_, turn) => message('user', `${turn} ${longText}`)));
  expect(getAutoExpandedNodes(json, rootNode)).toEqual([rootNode]);
  const [first = 0] = json.getChildren(rootNode);
  expect(formatJsonPreview(json, first)).toMatch(/^user · text · 0 Which ferry leaves/);
  expect(getLabels(json, getAutoExpandedNodes(json, first))).toContain('content');
});

test('includes the keys in the preview of a nested object', () => {
  const json = toJsonIndex({ usage: { input: 12, output: 40 } });
  expect(formatJsonPreview(json, 1)).toBe('input: 12 · output: 40');
});

test('filters keys and strings regardless of case and escapes, and expands their ancestors', () => {
  const json = JsonIndex.parse(
    String.raw`[{"a":"x"},{"city":"L\u00fcbeck","deep":{"said":"\"yes\" and/or"}}]`,
  ) as JsonIndex;
  const getExpanded = (typed: string): string[] => {
    const match = findJsonMatches(json, compileFilter(typed) as RegExp);
    return match === null ? [] : getLabels(json, match.open).toSorted();
  };
  expect(getExpanded('lübeck')).toEqual(['[{"a":"x"', 'city', '{"city":"']);
  expect(getExpanded('LÜBECK')).toEqual(getExpanded('lübeck'));
  expect(getExpanded('"YES" and/or')).toEqual(['[{"a":"x"', 'deep', 'said', '{"city":"']);
  expect(getExpanded('deep')).toEqual(['[{"a":"x"', '{"city":"']);
  expect(getExpanded('":"')).toEqual([]);
  expect(getExpanded('x.')).toEqual([]);
});

test('avoids catastrophic backtracking on a long run of backslashes', () => {
  const text = JSON.stringify(['\\'.repeat(200_000)]);
  expect(compileFilter('"x')?.test(text)).toBe(false);
  expect(compileFilter('ü')?.test(text)).toBe(false);
  expect(compileFilter(String.raw`\\x`)?.test(text)).toBe(false);
  expect(compileFilter(String.raw`a\\b`)?.test(String.raw`a\b`)).toBe(true);
});

/** The JSON configuration parser, whose errors give the line and suggest a fix. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readJson } from '../../src/config/json-text.ts';

test.each([
  ['', 'line 1: the file is empty'],
  ['retention: 7d', 'line 1: the file must begin with "{"'],
  ['{\n "a": 7d}', 'line 2: the value must be in double quotes'],
  ['{a: 1}', 'line 1: the key must be in double quotes'],
  ["{'a': 1}", 'line 1: the key must be in straight double quotes, as in "id"'],
  ['{\u201Ca\u201D: 1}', 'line 1: the key must be in straight double quotes, as in "id"'],
  ['{\n "a": "x"\n "b": 1}', 'line 2: expected a comma after the value'],
  ['{\r\n "a": "x",\r\n,}', 'line 3: expected a key'],
  ['{"a": "C:\\data"}', 'line 1: invalid escape sequence in the value: write each backslash as \\\\'],
  ['{"a": "b\n}', 'line 1: unterminated value: add the closing double quote'],
  ['{"a": True}', 'line 1: true, false and null must be lowercase'],
  ['{"a" = 1}', 'line 1: expected a colon after the key'],
  ['{"a": 1', 'line 1: unexpected end of file: expected "}"'],
  ['{"a": 1}}', 'line 1: unexpected text after the closing bracket'],
  ['{"a": }', 'line 1: expected a value'],
])('rejects %j', (text, message) => {
  expect(() => readJson(text)).toThrow(new SyntaxError(message));
});

test('accepts comments and trailing commas', () => {
  const text = '// mine\n{\n# a week\n"a": [1, "//", /* two\n lines */ 2,], // http://x\n"b": 7,\n}\n';
  const { value, findLine } = readJson(text);
  expect({ value, line: findLine('b') }).toEqual({ value: { a: [1, '//', 2], b: 7 }, line: 6 });
});

test('parses any valid JSON object or array, and finds the line of each value', async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.dictionary(fc.string(), fc.jsonValue()), fc.array(fc.jsonValue())), (value) => {
      expect(readJson(JSON.stringify(value, null, 2)).value).toEqual(JSON.parse(JSON.stringify(value)));
    }),
  );
  const { findLine } = readJson('{\n"tokens": [\n{"name": "a"},\n{\n"name": "b"}]}');
  expect(['tokens[1].name', 'tokens[1].absent', 'tokens', 'other'].map(findLine)).toEqual([5, 4, 2, 1]);
});

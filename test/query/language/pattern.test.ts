/**
 * Alternations of literal names bypass RE2 and run as a native RegExp. They must match exactly what RE2 matches.
 */
import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { expect, test } from 'vitest';
import { compilePattern, computePatternCost, mayMatchAlphabet } from '../../../src/query/language/pattern.ts';

const name = fc
  .array(fc.constantFrom('a', 'B', '.', String.raw`\.`, String.raw`\|`, String.raw`\\`, '-', '/', 'é', '😀'), {
    maxLength: 3,
  })
  .map((parts) => parts.join(''));
const text = fc
  .array(fc.constantFrom('a', 'b', 'B', '.', '|', '\\', '-', '/', 'é', 'É', '😀', '\n', '\r'), { maxLength: 3 })
  .map((parts) => parts.join(''));

test('matches the same strings as RE2 for a list of names', async () => {
  await fc.assert(
    fc.property(
      fc.array(name, { minLength: 2, maxLength: 5 }),
      fc.constantFrom('^(X)$', '(?i)^(?:X)$', '^(?:(X))$', '^(?:^(X)$)$'),
      fc.array(text, { minLength: 30, maxLength: 30 }),
      (names, form, texts) => {
        const pattern = form.replace('X', () => names.join('|'));
        expect(computePatternCost(pattern)).toBe(0);
        const [list, reference] = [compilePattern(pattern), RE2JS.compile(pattern)];
        expect(texts.filter(list.test)).toEqual(texts.filter((input) => reference.test(input)));
      },
    ),
  );
});

test.for(['^(a)|(b)$', '^(a+|b)$', '^(a|[bc])$', String.raw`^(a|\d)$`, String.raw`^(a|b\)$`])(
  'does not treat %s as a list of names',
  (pattern) => {
    expect(computePatternCost(pattern)).toBe(pattern.length);
  },
);

test.each([
  ['', true],
  ['^a.*f$', true],
  ['(?i)CAFE', true],
  [String.raw`x?\d{4}\b`, true],
  ['alice|bad', true],
  ['CAFE', false],
  ['alice|bob', false],
  [String.raw`(?i)ada@example\.com`, false],
  [String.raw`\d+-\d+`, false],
  ['[^0-9a-f]', false],
])('whether /%s/ may match a hex string is %s', (pattern, expected) => {
  expect(mayMatchAlphabet(pattern, '0123456789abcdef')).toBe(expected);
});

test.each([
  ['that the built-in engine cannot compile', `^(${'.'.repeat(16_000)}x|y)$`],
  ['whose wildcards would make it slow on long strings', `${'.'.repeat(350)}x|${'.'.repeat(350)}y`],
])('rejects a list %s', (_, pattern) => {
  expect(() => compilePattern(pattern)).toThrow('too large');
});

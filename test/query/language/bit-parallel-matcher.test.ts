/** The matcher for long strings must match exactly what RE2 matches. */
import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { expect, test } from 'vitest';
import { BitParallelMatcher } from '../../../src/query/language/bit-parallel-matcher.ts';

const atoms = String.raw`a b ab . (?s:.) [ab] [^a] \w \pL (?i:é) (?i:k) 😀 \n ^ $ (?m:^) (?m:$) \b \B () [^\s\S]`;
const repeat = (operand: fc.Arbitrary<string>, ...counts: string[]): fc.Arbitrary<string> =>
  fc
    .tuple(operand, fc.constantFrom('', '', '', '?', '*', '+', '*?', '{2}', ...counts))
    .map(([source, count]) => `(?:${source})${count}`);
const join = (part: fc.Arbitrary<string>, separator: string, maxLength: number): fc.Arbitrary<string> =>
  fc.array(part, { minLength: 1, maxLength }).map((parts) => parts.join(separator));

// The large counts spread the states over several words.
const term = repeat(fc.constantFrom(...atoms.split(' ')), '{33}', '{1,40}');
const pattern = join(fc.oneof(term, repeat(join(join(term, '', 3), '|', 3))), '', 4);
const text = join(fc.constantFrom('', 'a', 'b', ' ', '\n', 'É', '\u212a', '😀', 'a'.repeat(32)), '', 6);

test('matches the same strings as RE2 for random patterns', async () => {
  await fc.assert(
    fc.property(pattern, fc.array(text, { minLength: 20, maxLength: 20 }), (source, texts) => {
      for (const reference of [source, `^${source}$`].map((form) => RE2JS.compile(form))) {
        const matcher = new BitParallelMatcher(reference);
        expect(texts.filter((input) => matcher.test(input))).toEqual(texts.filter((input) => reference.test(input)));
      }
    }),
  );
});

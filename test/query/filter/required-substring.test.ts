/** Skipping the strings and spans that lack a pattern's required substring must not change what the pattern matches. */
import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { expect, test } from 'vitest';
import { compileSpanCondition } from '../../../src/query/filter/span-matcher.ts';
import { compileStringTest } from '../../../src/query/filter/string-predicates.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { compilePattern } from '../../../src/query/language/pattern.ts';
import { getPrimarySpanCondition } from '../../../src/query/language/query-rewrites.ts';
import type { TraceCondition } from '../../../src/query/language/query.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { toCandidateCondition } from '../../../src/query/traceql/translate.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

const getSubstring = (query: TraceCondition): string | null =>
  compileSpanCondition(getPrimarySpanCondition(query))
    .forScope({ resourceBytes: Buffer.alloc(0), scopeBytes: Buffer.alloc(0) })
    .requiredSubstring?.toString() ?? null;

test.for([
  ['url=/orders/', 'orders'],
  [String.raw`url=/^api\d+\.orders(list)?$/`, '.orders'],
  ['url=/carts?/', 'cart'],
  ['url=/(cart)+x*/', 'cart'],
  ['url=/order-new|order-old/', 'order-'],
  ['url=/(?i:orders)list/', 'list'],
  ['url=/(?i)orders/', null],
  ['url=/orders|cart/', null],
  ['url=/(orders)*/', null],
  [String.raw`url=/cart\x{fffd}/`, null],
  ['url=/v[12]/', null],
  ['url!=/orders/', null],
] as const)('derives the required substring of %s', ([query, expected]) => {
  expect(getSubstring(parseQuery(query).traces)).toBe(expected);
});

const translate = (source: string): TraceCondition => toCandidateCondition(parseTraceql(source).spans);

test.for([
  ['{ span.url =~ ".*orders.*" }', 'orders'],
  ['{ .url =~ "orders" && status = error }', 'orders'],
  ['{ span.url =~ "orders|cart" }', null],
  ['{ span.url !~ ".*orders.*" }', null],
  ['{ !(span.url =~ ".*orders.*") }', null],
  ['{ span.url =~ ".*orders.*" || status = error }', null],
  ['{ span:id =~ ".*abcd.*" }', null],
] as const)('derives the required substring of the TraceQL query %s', ([query, expected]) => {
  expect(getSubstring(translate(query))).toBe(expected);
});

test('does not require the substring of a TraceQL pattern from spans whose resource contains it', () => {
  const matcher = compileSpanCondition(getPrimarySpanCondition(translate('{ .host =~ "web-prod.*" }')));
  const getSpanSubstring = (host: string): string | undefined =>
    matcher
      .forScope({ resourceBytes: messageField(1, [encodeAttribute(1, 'host', host)]), scopeBytes: bytesField(3, '') })
      .requiredSubstring?.toString();
  expect(['web-prod-1', 'db-1'].map(getSpanSubstring)).toEqual([undefined, 'web-prod']);
});

test('reports a long value as undecided only if it contains the required substring', () => {
  const prefixLimit = { workFactor: 1, onUndecided: () => true };
  const matches = compileStringTest({ kind: 'pattern', pattern: 'tok_[0-9]{24}', prefixLimit });
  const values = ['tok_', 'tok-'].map((suffix) => Buffer.from('x'.repeat(100_000) + suffix));
  expect(values.map((value) => matches(value, 0, value.length))).toEqual([true, false]);
});

/** A pattern, and bytes that it is likely to match. */
type Example = readonly [pattern: string, bytes: Buffer];

const invalidSequences = [[0xff], [0xc3], [0xe2, 0x82], [0xed, 0xa0, 0x80], [0x80]].map((bytes) => Buffer.from(bytes));
/** Each pattern with the strings that it matches, possibly only if case is ignored. */
const atoms: readonly (readonly [string, ...(string | Buffer)[]])[] = [
  ['a', 'a', 'a', 'A'],
  ['ab', 'ab', 'ab', 'aB'],
  ['abc', 'abc'],
  ['A', 'A', 'a'],
  ['k', 'k', 'K', '\u212a'],
  ['-1', '-1'],
  ['é', 'é', 'É'],
  ['😀', '😀'],
  ['\ufeff', '\ufeff'],
  ['\ufffd', '\ufffd', ...invalidSequences],
  [String.raw`\x{fffd}`, '\ufffd', ...invalidSequences],
  [String.raw`\x{d83d}`, '😀'],
  [String.raw`\xe9`, 'é'],
  [String.raw`\141`, 'a'],
  [String.raw`\.`, '.'],
  [String.raw`\Qa|b*\E`, 'a|b*'],
  [String.raw`\d`, '1'],
  [String.raw`\b`, ''],
  ['[a]', 'a'],
  ['[Aa]', 'a', 'A'],
  ['[^a]', 'b', ...invalidSequences],
  ['.', 'a', 'é', ...invalidSequences],
  ['^', ''],
  ['$', ''],
  ['(?i)', ''],
  ['(?-i)', ''],
];

function generateExample(random: SeededRandom, depth: number): Example {
  if (depth === 0 || random.below(5) === 0) {
    const [pattern, ...texts] = random.pick(atoms);
    return [pattern, Buffer.from(random.pick(texts))];
  }
  const [left, leftBytes] = generateExample(random, depth - 1);
  const [right, rightBytes] = generateExample(random, depth - 1);
  const group = random.pick(['(', '(?:', '(?:', '(?i:']);
  switch (random.below(6)) {
    case 0:
      return [`${left}|${right}`, random.pick([leftBytes, rightBytes])];
    case 1:
      return [`${group}${left}|${right})`, random.pick([leftBytes, rightBytes])];
    case 2: {
      const repetition = random.pick(['?', '*', '+', '+?', '{0}', '{2}', '{0,2}', '{1,}']);
      return [`${group}${left})${repetition}`, Buffer.concat(Array.from({ length: random.below(3) }, () => leftBytes))];
    }
    default:
      return [left + right, Buffer.concat([leftBytes, rightBytes])];
  }
}

test('matches the same strings as RE2JS for random patterns', async () => {
  const seen = { matched: 0, skipped: 0 };
  await fc.assert(
    fc.property(fc.nat(), (seed) => {
      const random = new SeededRandom(seed);
      const [pattern, example] = generateExample(random, 3);
      const { requiredSubstring } = compilePattern(pattern);
      const matches = compileStringTest({ kind: 'pattern', pattern });
      const reference = RE2JS.compile(pattern);
      // The required substring comes from the prefilter, so the reference must not use it.
      reference.re2().prefilter = null;
      const pickAffix = (): Buffer => Buffer.from(random.pick(['', '', 'a', 'x'.repeat(100), ...invalidSequences]));
      for (const core of [example, example, example.subarray(1), example.subarray(0, -1)]) {
        const value = Buffer.concat([pickAffix(), core, pickAffix()]);
        const isMatch = reference.test(value.toString());
        // The bytes around the value must not affect the result.
        const frame = Buffer.concat([example, value, example]);
        expect(matches(frame, example.length, example.length + value.length), pattern).toBe(isMatch);
        if (requiredSubstring === null) continue;
        if (isMatch) seen.matched += 1;
        if (value.includes(requiredSubstring)) continue;
        expect(isMatch, pattern).toBe(false);
        seen.skipped += 1;
      }
    }),
    { numRuns: isDeep ? 50_000 : 2_000 },
  );
  expect(Math.min(seen.matched, seen.skipped)).toBeGreaterThan(200);
});

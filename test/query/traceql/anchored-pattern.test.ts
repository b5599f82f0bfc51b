/** The patterns that TraceQL matches without an engine. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { compilePattern, PatternError } from '../../../src/query/language/pattern.ts';
import {
  compileAnchoredPattern,
  findAnchoredPatternSubstring,
  matchesAnchoredPattern,
  toNativePattern,
} from '../../../src/query/traceql/anchored-pattern.ts';

const combine = (pieces: readonly string[], count: number): string[] =>
  count === 0 ? [''] : combine(pieces, count - 1).flatMap((start) => pieces.map((piece) => start + piece));

test('a pattern matches the same strings as with the engine, and they contain its substring', () => {
  const texts = combine(['', 'a', '.', '\n', '😀', '\\'], 3);
  for (const source of new Set(combine(['', '.*', 'a', String.raw`\.`, String.raw`\.*`, '😀', '\\\\', '|'], 3))) {
    const pattern = compileAnchoredPattern(source);
    const engine = compilePattern(toNativePattern(source));
    const matches = texts.filter((text) => matchesAnchoredPattern(pattern, text));
    expect(matches, source).toEqual(texts.filter((text) => engine.test(text)));
    const substring = findAnchoredPatternSubstring(pattern) ?? '';
    expect(
      matches.filter((text) => !Buffer.from(text).includes(substring)),
      source,
    ).toEqual([]);
  }
});

test.each([`.*${'a'.repeat(limits.patternSizeMax)}.*`, String.raw`.*\é.*`])(
  'a pattern that the engine rejects is rejected, although it has only a literal (%#)',
  (source) => expect(() => compileAnchoredPattern(source)).toThrow(PatternError),
);

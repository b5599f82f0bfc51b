import { expect, test } from 'vitest';
import { getDisplayWidth } from '../../../src/cli/output/terminal-text.ts';

test.each([
  ['a CJK ideograph', '\u4E2D', 2],
  ['a CJK compatibility ideograph', '\uF900', 2],
  ['a supplementary CJK ideograph', '\u{20BB7}', 2],
  ['a Hangul syllable', '\uD55C', 2],
  ['an extended Cyrillic letter', '\uA640', 1],
  ['a private-use character', '\uE0A0', 1],
  ['a letter with a combining accent', 'e\u0301', 1],
])('measures the display width of %s', (_, text, columns) => expect(getDisplayWidth(text)).toBe(columns));

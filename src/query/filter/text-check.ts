/** Tests of a text in its UTF-8 bytes, as they are stored. Only a pattern needs the text decoded. */
import { compilePattern } from '../language/pattern.ts';
import type { PatternTest, StringTest } from '../language/query.ts';

/** Whether the text in bytes[start, end) passes. */
export type TextCheck = (bytes: Uint8Array, start: number, end: number) => boolean;

/** Throws a PatternError if the pattern is wrong or too large. */
export function compileText(test: StringTest): TextCheck {
  if (test.kind === 'pattern') return compilePatternCheck(test);
  const text = Buffer.from(test.text);
  return test.kind === 'equals'
    ? (bytes, start, end) => end - start === text.length && isAt(text, bytes, start)
    : (bytes, start, end) => end - start >= text.length && isAt(text, bytes, start);
}

function compilePatternCheck({ pattern, scan }: PatternTest): TextCheck {
  const compiled = compilePattern(pattern);
  const bytesMax = compiled.maxBytes * (scan?.workFactor ?? 1);
  // These assertions can match where the text was cut, although they do not in the whole text.
  const dependsOnEnd = /\$|\\[zbB]/.test(pattern);
  return (bytes, start, end) => {
    const isFound = compiled.test(textAt(bytes, start, Math.min(end, start + bytesMax)));
    if (scan === undefined || end - start <= bytesMax || (isFound && !dependsOnEnd)) return isFound;
    return scan.onUndecided();
  };
}

/** The text in bytes[start, end), decoded. */
export function textAt(bytes: Uint8Array, start: number, end: number): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString();
}

/** Whether `text` stands in `bytes` at `start`. */
export function isAt(text: Uint8Array, bytes: Uint8Array, start: number): boolean {
  for (let index = 0; index < text.length; index += 1) if (bytes[start + index] !== text[index]) return false;
  return true;
}

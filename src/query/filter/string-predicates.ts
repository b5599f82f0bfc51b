/** Tests and decodes the stored UTF-8 bytes of strings. Among the tests, only patterns need the decoded string. */
import { readServiceName, type SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { compilePattern } from '../language/pattern.ts';
import type { PatternTest, StringTest } from '../language/query.ts';

/** Tests the string in bytes[start, end). */
export type StringPredicate = (bytes: Uint8Array, start: number, end: number) => boolean;

/** Throws a PatternError if the pattern is invalid or too large. */
export function compileStringTest(test: StringTest): StringPredicate {
  if (test.kind === 'pattern') return compilePatternTest(test);
  const expected = Buffer.from(test.text);
  return test.kind === 'equals'
    ? (bytes, start, end) => end - start === expected.length && hasBytesAt(expected, bytes, start)
    : (bytes, start, end) => end - start >= expected.length && hasBytesAt(expected, bytes, start);
}

/** A *literal* pattern matches exactly the strings that contain its required substring. */
export function describePattern(pattern: string): {
  readonly requiredSubstring: Buffer | null;
  readonly isLiteral: boolean;
} {
  const { requiredSubstring } = compilePattern(pattern);
  return { requiredSubstring, isLiteral: /^[\w /-]+$/.test(pattern) && requiredSubstring?.toString() === pattern };
}

function compilePatternTest({ pattern, prefixLimit }: PatternTest): StringPredicate {
  const compiled = compilePattern(pattern);
  const { requiredSubstring, isLiteral } = describePattern(pattern);
  const maxBytes = prefixLimit === undefined ? Infinity : compiled.maxBytes * prefixLimit.workFactor;
  // These assertions can match at the truncation point although they do not match in the whole string.
  const dependsOnEnd = /\$|\\[zbB]/.test(pattern);
  return (bytes, start, end) => {
    // Search the whole string for the required substring, ignoring `maxBytes`. A string that lacks it is then a
    // definite mismatch that never reaches `onUndecided`, so scans can skip it without changing the result.
    if (requiredSubstring !== null && !containsBytes(requiredSubstring, bytes, start, end)) return false;
    if (isLiteral && end - start <= maxBytes) return true;
    const isMatch = compiled.test(decodeUtf8Range(bytes, start, Math.min(end, start + maxBytes)));
    if (prefixLimit === undefined || end - start <= maxBytes || (isMatch && !dependsOnEnd)) return isMatch;
    return prefixLimit.onUndecided();
  };
}

/** Up to this length, a loop is faster than a call to native code. */
const maxLoopSearchBytes = 96;

/** Whether bytes[start, end) contains `substring`, which must not be empty. */
function containsBytes(substring: Buffer, bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start > maxLoopSearchBytes)
    return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).includes(substring);
  const firstByte = substring[0];
  for (let offset = start; offset <= end - substring.length; offset += 1)
    if (bytes[offset] === firstByte && hasBytesAt(substring, bytes, offset)) return true;
  return false;
}

/** Decodes bytes[start, end). */
export function decodeUtf8Range(bytes: Uint8Array, start: number, end: number): string {
  if (bytes instanceof Buffer) return bytes.toString(undefined, start, end);
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString();
}

export const decodeUtf8 = (bytes: Uint8Array): string => decodeUtf8Range(bytes, 0, bytes.length);

export const decodeServiceName = ({ resourceBytes }: BlockScope): string => decodeUtf8(readServiceName(resourceBytes));

export const decodeSpanName = (bytes: Uint8Array, { nameOffset, nameLength }: SpanFields): string =>
  decodeUtf8Range(bytes, nameOffset, nameOffset + nameLength);

/** Whether `bytes` contains `expected` at offset `start`. */
export function hasBytesAt(expected: Uint8Array, bytes: Uint8Array, start: number): boolean {
  for (let index = 0; index < expected.length; index += 1) if (bytes[start + index] !== expected[index]) return false;
  return true;
}

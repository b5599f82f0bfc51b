/**
 * RE2 patterns. A simple one takes less than 0.1 µs a byte, so it sees the whole of a text. Others can take as long as the text is
 * long and the pattern is large, so both are limited: no text takes seconds.
 */
import { RE2JS } from 're2js';
import { limits } from '../../common/limits.ts';

export interface Pattern {
  /** The pattern is tested against this many bytes of a text at most. Infinity: all. A large pattern has a lower limit. */
  readonly bytesMax: number;
  /** Whether the pattern is found anywhere in the text. */
  readonly isIn: (text: string) => boolean;
}

/** The pattern is wrong or too large. The message says what to do. */
export class PatternError extends Error {
  override readonly name = 'PatternError';
}

/** The share of `patternCharactersMax` that a pattern takes. */
export const weighPattern = (pattern: string): number => (compileList(pattern) === null ? pattern.length : 0);

/** Throws a PatternError. */
export function compilePattern(pattern: string): Pattern {
  const list = compileList(pattern);
  if (list !== null) return list;
  if (writtenOut(pattern) > limits.patternSizeMax)
    throw new PatternError('This pattern is too large. Make it shorter, or use smaller numbers in `{...}`.');
  let compiled: RE2JS;
  try {
    compiled = RE2JS.compile(pattern);
  } catch (error) {
    const reason = error instanceof Error ? error.message.replace('error parsing regexp: ', '') : String(error);
    throw new PatternError(
      `RE2 cannot read this pattern: ${reason}. Correct it, or put the text into quotes if it is not a pattern.`,
    );
  }
  return {
    bytesMax: isSimple(pattern)
      ? Infinity
      : Math.min(limits.patternTextBytesMax, Math.floor(limits.patternWorkMax / compiled.programSize())),
    isIn: (text) => compiled.test(text),
  };
}

/** Text, dots and escaped punctuation, with at least one `|`. */
const alternativesPattern = /^(?:[^\\+*?()[\]{}^$]|\\[!-/:-@[-^`{-~])*$/;
/** The built-in engine is at least this much faster than RE2JS. */
const nativeSpeedup = 16;

/**
 * Compiles a list of names, such as the `^(cart|pay)$` of a Grafana variable, or returns null for any other pattern. Without
 * repetition there is no backtracking, so the built-in engine is safe, and the list can be as long as the query.
 */
function compileList(pattern: string): Pattern | null {
  if (!pattern.includes('|')) return null;
  const flags = pattern.startsWith('(?i)') ? 'iu' : 'u';
  let inner = pattern.replace(/^\(\?i\)/, '');
  let isAnchored = false;
  for (let depth = 0; depth < 3; depth += 1) {
    const [, anchored, plain] = /^(?:\^\((?:\?:)?(.*)\)\$|\((?:\?:)?(.*)\))$/s.exec(inner) ?? [];
    isAnchored ||= anchored !== undefined;
    inner = anchored ?? plain ?? inner;
  }
  if (!alternativesPattern.test(inner) || (!isAnchored && pattern.length <= limits.patternSizeMax)) return null;
  const source = inner.replaceAll(/\\(.)|\./g, (_, escaped?: string) =>
    escaped === undefined ? '[^\\n]' : `\\x${escaped.charCodeAt(0).toString(16)}`,
  );
  const compiled = new RegExp(isAnchored ? `^(?:${source})$` : source, flags);
  const bytesMax = Math.min(
    limits.patternTextBytesMax,
    Math.floor((nativeSpeedup * limits.patternWorkMax) / pattern.length),
  );
  return { bytesMax: isAnchored ? Infinity : bytesMax, isIn: (text) => compiled.test(text) };
}

/**
 * Whether the matcher needs few states. Each place where a pattern can go on in two ways can double their number. A counted
 * repetition such as `[01]{18}` has many such places.
 */
const isSimple = (pattern: string): boolean =>
  !/\{\d/.test(pattern) && (pattern.match(/\\[dDsSwWpP]|[*+?.[|]/g)?.length ?? 0) <= choicesMax;
const choicesMax = 12;

/**
 * The length of the pattern with its repetitions written out, or more: a repeated group counts as everything before its
 * end. RE2 writes repetitions out while it compiles, so `((a{9}b{9}){9}c{9}){9}` must be refused before.
 */
function writtenOut(pattern: string): number {
  let size = 0;
  let before = '';
  for (const [piece, least, most] of pattern.matchAll(/\\x\{\w*\}|\\.|\{(\d+),?(\d*)\}|./gs)) {
    const times = Math.max(Number(least ?? 1), Number(most ?? 1), 1);
    size = least !== undefined && before === ')' ? size * times : size + times;
    before = piece;
  }
  return size;
}

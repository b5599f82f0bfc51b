/**
 * Compiles RE2 patterns. A simple pattern typically costs less than 0.1 µs per byte. The cost of a complex pattern can
 * grow with the product of string length and pattern size, so its size is limited, and long strings are passed to
 * `BitParallelMatcher`.
 */
import { RE2JS } from 're2js';
import { limits } from '../../common/limits.ts';
import { BitParallelMatcher, type Instruction, opcodes, type PatternProgram } from './bit-parallel-matcher.ts';

export interface Pattern {
  /** The length above which a string is long, or Infinity if the pattern is simple. It is lower for larger patterns. */
  readonly maxBytes: number;
  /** Whether the pattern matches anywhere in the string. */
  readonly test: (text: string) => boolean;
  /** Bytes that the UTF-8 source of every matching string contains, even if it is invalid. Null if none are known. */
  readonly requiredSubstring: Buffer | null;
}

/** The pattern is invalid or too large. The message explains how to fix it. */
export class PatternError extends Error {
  override readonly name = 'PatternError';
}

/** Returns how much the pattern counts toward `limits.patternCharactersMax`. */
export const computePatternCost = (pattern: string): number => (compileNameList(pattern) === null ? pattern.length : 0);

/** Throws a PatternError if the pattern is invalid or too large. */
export function compilePattern(pattern: string): Pattern {
  const listPattern = compileNameList(pattern);
  if (listPattern !== null) return listPattern;
  if (estimateExpandedSize(pattern) > limits.patternSizeMax)
    throw new PatternError(
      'The regular expression is too large. Shorten it, or use smaller repetition counts in `{...}`.',
    );
  let compiled: RE2JS;
  try {
    compiled = RE2JS.compile(pattern);
  } catch (error) {
    const reason = error instanceof Error ? error.message.replace('error parsing regexp: ', '') : String(error);
    throw new PatternError(
      `Invalid regular expression (RE2 syntax): ${reason}. To match literal text, put it in quotes.`,
    );
  }
  const maxBytes = isSimple(pattern)
    ? Infinity
    : Math.min(limits.patternTextBytesMax, Math.floor(limits.patternWorkMax / compiled.programSize()));
  let longStringMatcher: BitParallelMatcher | undefined;
  return {
    maxBytes,
    test: (text) =>
      (text.length <= maxBytes ? compiled : (longStringMatcher ??= new BitParallelMatcher(compiled))).test(text),
    requiredSubstring: findRequiredLiteral(compiled),
  };
}

/** A node of the boolean formula over literals that RE2JS derives from a pattern, and that every match satisfies. */
interface Prefilter {
  readonly type: number;
  readonly str: string;
  readonly subs: readonly Prefilter[];
}

/** RE2JS does not export these constants. */
const prefilterTypes = { exact: 1, and: 2 } as const;

/** Returns the longest literal that every match contains. The prefilter omits literals that ignore case. */
function findRequiredLiteral(compiled: RE2JS): Buffer | null {
  const prefilter = compiled.re2().prefilter as Prefilter | null;
  if (prefilter === null) return null;
  const [longest = null] = (prefilter.type === prefilterTypes.and ? prefilter.subs : [prefilter])
    .flatMap(({ type, str }) => (type === prefilterTypes.exact ? (encodeLiteral(str) ?? []) : []))
    .toSorted((a, b) => b.length - a.length);
  return longest;
}

/** Returns the alternatives of a pattern such as `^(4711|4712)$`, or null unless all of them are integers. */
export function listPatternIntegers(pattern: string): string[] | null {
  const [, single, list = single] = /^\^(?:(\d+)|\((?:\?:)?(\d+(?:\|\d+)*)\))\$$/.exec(pattern) ?? [];
  return list?.split('|') ?? null;
}

/** Returns false only if a valid pattern cannot match any string that consists of the characters in `alphabet`. */
export function mayMatchAlphabet(pattern: string, alphabet: string): boolean {
  if (estimateExpandedSize(pattern) > limits.patternSizeMax) return true;
  const program = RE2JS.compile(pattern).re2().prog as PatternProgram;
  const codePoints = Array.from(alphabet, (character) => character.codePointAt(0) ?? 0);
  // Iteration also visits the elements that are added to the set.
  const reachable = new Set([program.start]);
  for (const position of reachable) {
    const instruction = program.inst[position] as Instruction;
    const { op, out, arg } = instruction;
    if (op === opcodes.match) return true;
    if (op === opcodes.fail) continue;
    if (opcodes.alternations.includes(op)) reachable.add(arg);
    if (!opcodes.characters.includes(op) || codePoints.some((codePoint) => instruction.matchRune(codePoint)))
      reachable.add(out);
  }
  return false;
}

/**
 * Returns the only bytes that decode to `literal`. Returns null if there are others, because all invalid UTF-8 decodes
 * to U+FFFD, or if there are none.
 */
export function encodeLiteral(literal: string): Buffer | null {
  return literal === '' || literal.includes('\ufffd') || !literal.isWellFormed() ? null : Buffer.from(literal);
}

/** Matches an alternation of literals, dots and escaped punctuation. */
const alternativesPattern = /^(?:[^\\+*?()[\]{}^$]|\\[!-/:-@[-^`{-~])*$/;
/** The built-in engine is at least this much faster than RE2JS. */
const nativeSpeedup = 16;

/**
 * Compiles a list of names, such as the `^(cart|pay)$` of a Grafana variable, or returns null for any other pattern.
 * Without repetition there is no backtracking, so the built-in engine is safe, and the list can be as long as the
 * query.
 */
function compileNameList(pattern: string): Pattern | null {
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
  // A run of wildcards is traversed at every position of any string, whereas a literal usually fails at once.
  if (!isAnchored && (inner.match(/\.(?=\.)/g)?.length ?? 0) > limits.patternSizeMax) return null;
  const source = inner.replaceAll(/\\(.)|\./g, (_, escaped?: string) =>
    escaped === undefined ? '[^\\n]' : `\\x${escaped.charCodeAt(0).toString(16)}`,
  );
  const compiled = new RegExp(isAnchored ? `^(?:${source})$` : source, flags);
  if (inner.split('|').some((name) => name.length > limits.patternSizeMax) && !canExecute(compiled)) return null;
  const maxBytes = Math.min(
    limits.patternTextBytesMax,
    Math.floor((nativeSpeedup * limits.patternWorkMax) / pattern.length),
  );
  return { maxBytes: isAnchored ? Infinity : maxBytes, test: (text) => compiled.test(text), requiredSubstring: null };
}

/** V8 compiles an expression on first use, separately for Latin-1 and other text. A huge name overflows its stack. */
function canExecute(expression: RegExp): boolean {
  try {
    for (const text of ['a', '\u0100']) expression.test(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Whether the pattern's DFA has few states. Each branch point can double their number, and a counted repetition such as
 * `[01]{18}` has many branch points.
 */
const isSimple = (pattern: string): boolean =>
  !/\{\d/.test(pattern) && (pattern.match(/\\[dDsSwWpP]|[*+?.[|]/g)?.length ?? 0) <= maxBranchPoints;
const maxBranchPoints = 12;

/**
 * Returns an upper bound on the pattern's length with its repetitions expanded. To keep this simple, a repeated group
 * is assumed to include everything before its closing parenthesis. RE2 expands repetitions while compiling, so
 * `((a{9}b{9}){9}c{9}){9}` must be rejected beforehand.
 */
function estimateExpandedSize(pattern: string): number {
  let size = 0;
  let previous = '';
  for (const [piece, min, max] of pattern.matchAll(/\\x\{\w*\}|\\.|\{(\d+),?(\d*)\}|./gs)) {
    const repetitions = Math.max(Number(min ?? 1), Number(max ?? 1), 1);
    size = min !== undefined && previous === ')' ? size * repetitions : size + repetitions;
    previous = piece;
  }
  return size;
}

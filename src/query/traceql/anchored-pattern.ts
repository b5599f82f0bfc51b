/** TraceQL patterns, which must match the whole string. */
import { limits } from '../../common/limits.ts';
import { compilePattern, computePatternCost, encodeLiteral, type Pattern } from '../language/pattern.ts';
import type { AnchoredPattern } from './ast.ts';

/**
 * Returns the equivalent pattern for a native condition. As in Tempo, a dot also matches a line break. A list of names
 * omits that flag, because it would no longer be exempt from the size limit.
 */
export function toNativePattern(source: string): string {
  const listPattern = `^(?:${source})$`;
  return computePatternCost(listPattern) === 0 ? listPattern : `^(?s:${source})$`;
}

export const computeAnchoredPatternCost = (source: string): number =>
  parseLiterals(source) === null ? computePatternCost(toNativePattern(source)) : 0;

/** Throws a PatternError if the pattern is invalid or too large. */
export function compileAnchoredPattern(source: string): AnchoredPattern {
  const literals = parseLiterals(source);
  // A list of literals is matched by set lookup, so it is exempt from the size limit for patterns.
  if (literals !== null) return { literals: new Set(literals), source, compiled: toPattern(() => false, '') };
  const substring = parseSubstringPattern(source);
  if (substring === null) return { literals, source, compiled: compilePattern(toNativePattern(source)) };
  const { method, literal } = substring;
  return { literals, source, compiled: toPattern((text) => text[method](literal), literal) };
}

const toPattern = (test: Pattern['test'], literal: string): Pattern => ({
  maxBytes: Infinity,
  test,
  requiredSubstring: encodeLiteral(literal),
});

/** A literal with `.*` after it, before it, or both. */
interface SubstringPattern {
  readonly method: 'startsWith' | 'endsWith' | 'includes';
  readonly literal: string;
}

/**
 * Recognizes the most common patterns, which need no engine: compiling one takes longer than most searches spend
 * matching. Returns null for any other, and for those that `compilePattern` may reject.
 */
export function parseSubstringPattern(source: string): SubstringPattern | null {
  const mayBeRejected =
    toNativePattern(source).length > limits.patternSizeMax || !source.isWellFormed() || /\\[^!-~]/.test(source);
  if (mayBeRejected) return null;
  const isOpenAtStart = source.startsWith('.*');
  const rest = isOpenAtStart ? source.slice(2) : source;
  const prefix = rest.endsWith('.*') ? parseLiteral(rest.slice(0, -2)) : null;
  if (prefix !== null) return { method: isOpenAtStart ? 'includes' : 'startsWith', literal: prefix };
  const suffix = isOpenAtStart ? parseLiteral(rest) : null;
  return suffix === null ? null : { method: 'endsWith', literal: suffix };
}

/**
 * Returns the literals of a plain list, or null. Grafana writes several names as `a|b` or `(a|b)`, with special
 * characters escaped, and a multi-value variable as `{a,b}`.
 */
function parseLiterals(source: string): string[] | null {
  const [, values] = /^\{([^{},]+(?:,[^{},]+)+)\}$/.exec(source) ?? [];
  if (values !== undefined) return [source, ...values.split(',')];
  const literals: string[] = [];
  for (const part of source.replace(/^\(([^()?]*)\)$/, '$1').split('|')) {
    const literal = parseLiteral(part);
    if (literal === null) return null;
    literals.push(literal);
  }
  return literals;
}

/** Returns the only string that a pattern matches, or null unless it consists of plain and escaped characters. */
const parseLiteral = (source: string): string | null =>
  /^(?:[^\\.+*?()[\]{}^$|]|\\[^\w\s])*$/u.test(source) ? source.replaceAll(/\\(.)/gu, '$1') : null;

export function matchesAnchoredPattern({ literals, compiled }: AnchoredPattern, text: string): boolean {
  return literals === null ? compiled.test(text) : literals.has(text);
}

/** Returns bytes that the UTF-8 source of every matching string contains, or null if none are known. */
export function findAnchoredPatternSubstring({ literals, compiled }: AnchoredPattern): Buffer | null {
  if (literals === null) return compiled.requiredSubstring;
  const [literal, ...otherLiterals] = literals;
  return literal === undefined || otherLiterals.length > 0 ? null : encodeLiteral(literal);
}

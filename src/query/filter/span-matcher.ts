/**
 * Checks a stored span against a condition, in the span's own bytes. Whatever the index says of a block, this check
 * decides what a search finds.
 */
import { getResourceAttributes, getScopeAttributes, readServiceName, type SpanFields } from '../../otlp/span-fields.ts';
import { ScopeTable, type Scope } from '../../store/blocks/scope-table.ts';
import { describe, type ScopeCheck, type ScopeFacts, type SpanMatch } from './condition-kinds.ts';
import type { SpanCondition } from '../language/query.ts';

export interface SpanMatcher {
  /**
   * A text that a matching span has in its bytes, or in those of its resource or scope; null if none is known. Most blocks
   * that a filter does not exclude have no such text.
   */
  readonly needle: Buffer | null;
  /** What the condition comes to for the spans of this resource and scope. */
  forScope(scope: Scope): ScopeMatcher;
}

export interface ScopeMatcher extends SpanMatch {
  /** `none`: no span of the scope matches, so the caller can skip them. `all`: every span does. */
  readonly verdict: 'none' | 'all' | 'some';
}

/** Matchers that are kept for scopes that occur again. */
const scopesKeptMax = 4_096;

/** Throws a QuorateError if the condition has a pattern that is wrong or too large. */
export function compileSpanCondition(condition: SpanCondition): SpanMatcher {
  const compiled = compile(condition);
  // Most blocks hold the same few resources and scopes, with few spans each. To read them again for every block would
  // take longer than to check the spans.
  const known = new ScopeTable();
  const matchers: ScopeMatcher[] = [];
  return {
    needle: needleIn(condition),
    forScope(scope) {
      const before = matchers[known.find(scope)];
      if (before !== undefined) return before;
      const matcher = matcherOf(compiled(factsOf(scope)));
      if (matchers.length < scopesKeptMax) matchers[known.add(copyOf(scope))] = matcher;
      return matcher;
    },
  };
}

/** The scope without the block that its bytes lie in. */
function copyOf({ resourceBytes, scopeBytes }: Scope): Scope {
  return { resourceBytes: Uint8Array.from(resourceBytes), scopeBytes: Uint8Array.from(scopeBytes) };
}

function matcherOf(outcome: boolean | SpanMatch): ScopeMatcher {
  if (typeof outcome !== 'boolean') return { verdict: 'some', ...outcome };
  return { verdict: outcome ? 'all' : 'none', needle: null, matches: () => outcome };
}

function factsOf({ resourceBytes, scopeBytes }: Scope): ScopeFacts {
  const resource = getResourceAttributes(resourceBytes);
  return {
    resourceBytes,
    scopeBytes,
    service: readServiceName(resourceBytes),
    resource,
    scope: getScopeAttributes(scopeBytes),
  };
}

function compile(condition: SpanCondition): ScopeCheck {
  switch (condition.kind) {
    case 'and':
      return compileAll(condition.of, false);
    case 'or':
      return compileAll(condition.of, true);
    case 'not': {
      const compiled = compile(condition.of);
      return (scope) => {
        const outcome = compiled(scope);
        if (typeof outcome === 'boolean') return !outcome;
        return { needle: null, matches: (bytes, fields) => !outcome.matches(bytes, fields) };
      };
    }
    case 'checked': {
      const compiled = compile(condition.of);
      return (scope) => {
        const outcome = compiled(scope);
        if (outcome === false) return false;
        const passes = (bytes: Uint8Array, fields: SpanFields): boolean => condition.passes(scope, bytes, fields);
        const { needle = null } = condition;
        if (outcome === true) return { needle, matches: passes };
        return {
          needle: needle ?? outcome.needle,
          matches: (bytes, fields) => outcome.matches(bytes, fields) && passes(bytes, fields),
        };
      };
    }
    default:
      return describe(condition).inSpan();
  }
}

function needleIn(condition: SpanCondition): Buffer | null {
  if (condition.kind === 'checked') return condition.needle ?? needleIn(condition.of);
  if (!('of' in condition)) return describe(condition).needle ?? null;
  const needles = condition.kind === 'and' ? condition.of.map(needleIn) : [];
  return needles.reduce<Buffer | null>(
    (longest, needle) => ((needle?.length ?? 0) > (longest?.length ?? 0) ? needle : longest),
    null,
  );
}

/** `decisive` is the outcome of one condition that decides the whole: false for `and`, true for `or`. */
function compileAll(conditions: readonly SpanCondition[], decisive: boolean): ScopeCheck {
  const compiled = conditions.toSorted((a, b) => costOf(a) - costOf(b)).map(compile);
  return (scope) => {
    const checks: SpanMatch[] = [];
    for (const one of compiled) {
      const outcome = one(scope);
      if (outcome === decisive) return decisive;
      if (typeof outcome !== 'boolean') checks.push(outcome);
    }
    if (checks.length < 2) return checks[0] ?? !decisive;
    return {
      needle: decisive ? null : (checks.find(({ needle }) => needle !== null)?.needle ?? null),
      matches: (bytes, fields) => {
        for (const check of checks) if (check.matches(bytes, fields) === decisive) return decisive;
        return !decisive;
      },
    };
  };
}

/** What a check costs, roughly. A pattern takes longer than any other condition, and one of another language longer still. */
function costOf(condition: SpanCondition): number {
  if ('of' in condition) return condition.kind === 'checked' ? 4 : 2;
  return 'test' in condition && condition.test.kind === 'pattern' ? 3 : describe(condition).cost;
}

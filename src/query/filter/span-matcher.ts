/**
 * Evaluates a condition directly on the protobuf bytes of a stored span. The index only prunes; this evaluation
 * determines what a search returns.
 */
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant, withoutProvenance } from '../../otlp/provenance.ts';
import { getResourceAttributes, getScopeAttributes, readServiceName, type SpanFields } from '../../otlp/span-fields.ts';
import { ScopeTable, type BlockScope } from '../../store/blocks/scope-table.ts';
import {
  getConditionHandler,
  type ScopePredicate,
  type ScopeFields,
  type ResidualPredicate,
} from './condition-kinds.ts';
import { listConjuncts, type SpanCondition } from '../language/query.ts';
import { toRecordCondition } from '../language/record-condition.ts';

export interface SpanMatcher {
  /**
   * Bytes that every matching span contains, either itself or in its resource or scope, or null if none are known.
   * Checking for them cheaply rejects most false positives of the value filters.
   */
  readonly requiredSubstring: Buffer | null;
  /**
   * Specializes the condition for the spans of one resource and scope. A scope of log records holds records, or
   * placeholders for their missing spans (see `RecordJoiner`). A search finds these only through the content of a
   * record, so they match only if that content contributes to the match.
   */
  forScope(scope: BlockScope): ScopeMatcher;
}

export interface ScopeMatcher extends ResidualPredicate {
  /** With `none`, no span of the scope matches, so the caller can skip them. With `all`, every span matches. */
  readonly verdict: 'none' | 'all' | 'some';
}

const maxCachedScopes = 4_096;

export const noMatch: ScopeMatcher = { verdict: 'none', requiredSubstring: null, matches: () => false };

/** Throws a PatternError if the condition has an invalid or oversized pattern. */
export function compileSpanCondition(condition: SpanCondition): SpanMatcher {
  const conjuncts = listConjuncts(condition);
  const tenantSets = conjuncts.filter((conjunct) => conjunct.kind === 'tenant-set');
  // With the tenant tested up front, equal resources of different tenants and writers can usually share a matcher.
  const remainingCondition: SpanCondition =
    tenantSets.length === 0
      ? condition
      : { kind: 'and', operands: conjuncts.filter(({ kind }) => kind !== 'tenant-set') };
  const needsProvenance = mayReadProvenance(remainingCondition);
  const compiled = compileScopePredicate(remainingCondition);
  // Most blocks repeat the same few resources and scopes, with few spans each. Decoding them again for every block
  // would cost more than testing the spans.
  const scopeTable = new ScopeTable();
  const matchers: ScopeMatcher[] = [];
  let recordPredicate: ReturnType<ScopePredicate> | undefined;
  const compileForRecords = (scope: ScopeFields): ReturnType<ScopePredicate> => {
    const predicate = (recordPredicate ??= compileRecordPredicate(condition));
    return combinePredicates([() => predicate, compiled], false)(scope);
  };
  return {
    requiredSubstring: findRequiredSubstring(condition),
    forScope(storedScope) {
      for (const { tenants } of tenantSets) if (!tenants.has(readTenant(storedScope))) return noMatch;
      const scope = needsProvenance
        ? storedScope
        : { resourceBytes: withoutProvenance(storedScope.resourceBytes), scopeBytes: storedScope.scopeBytes };
      const cached = matchers[scopeTable.find(scope)];
      if (cached !== undefined) return cached;
      const matcher = toScopeMatcher((isRecordScope(scope) ? compileForRecords : compiled)(decodeScope(scope)));
      if (matchers.length < maxCachedScopes) matchers[scopeTable.add(copyScope(scope))] = matcher;
      return matcher;
    },
  };
}

function mayReadProvenance(condition: SpanCondition): boolean {
  if (condition.kind === 'not') return mayReadProvenance(condition.operands);
  if (condition.kind === 'and' || condition.kind === 'or') return condition.operands.some(mayReadProvenance);
  return ['tenant', 'tenant-set', 'writer', 'predicate'].includes(condition.kind);
}

/** Tests a log record without its resource and scope, which the record's span does not inherit. */
function compileRecordPredicate(condition: SpanCondition): ReturnType<ScopePredicate> {
  const recordCondition = toRecordCondition(condition, { ignoresScope: true });
  const noBytes = new Uint8Array(0);
  return (
    recordCondition !== null &&
    compileScopePredicate(recordCondition)(decodeScope({ resourceBytes: noBytes, scopeBytes: noBytes }))
  );
}

/** Copies the bytes, so that the cache does not retain the whole block. */
function copyScope({ resourceBytes, scopeBytes }: BlockScope): BlockScope {
  return { resourceBytes: Buffer.from(resourceBytes), scopeBytes: Buffer.from(scopeBytes) };
}

function toScopeMatcher(result: boolean | ResidualPredicate): ScopeMatcher {
  if (typeof result !== 'boolean') return { verdict: 'some', ...result };
  return { verdict: result ? 'all' : 'none', requiredSubstring: null, matches: () => result };
}

function decodeScope({ resourceBytes, scopeBytes }: BlockScope): ScopeFields {
  const [resource, scope] = [getResourceAttributes(resourceBytes), getScopeAttributes(scopeBytes)];
  return { resourceBytes, scopeBytes, service: readServiceName(resourceBytes, resource), resource, scope };
}

function compileScopePredicate(condition: SpanCondition): ScopePredicate {
  switch (condition.kind) {
    case 'and':
      return compileOperands(condition.operands, false);
    case 'or':
      return compileOperands(condition.operands, true);
    case 'not': {
      const compiled = compileScopePredicate(condition.operands);
      return (scope) => {
        const result = compiled(scope);
        if (typeof result === 'boolean') return !result;
        return { requiredSubstring: null, matches: (bytes, fields) => !result.matches(bytes, fields) };
      };
    }
    case 'predicate': {
      const compiled = compileScopePredicate(condition.operands);
      return (scope) => {
        const result = compiled(scope);
        if (result === false) return false;
        const passes = (bytes: Uint8Array, fields: SpanFields): boolean => condition.passes(scope, bytes, fields);
        const requiredSubstring = findSpanSubstring(condition.requiredSubstring ?? null, scope);
        if (result === true) return { requiredSubstring, matches: passes };
        return {
          requiredSubstring: requiredSubstring ?? result.requiredSubstring,
          matches: (bytes, fields) => result.matches(bytes, fields) && passes(bytes, fields),
        };
      };
    }
    default:
      return getConditionHandler(condition).compileForSpan();
  }
}

/** Returns `substring` if the spans of the scope must contain it themselves, and null if the scope can supply it. */
function findSpanSubstring(substring: Buffer | null, { resourceBytes, scopeBytes }: BlockScope): Buffer | null {
  return substring === null || Buffer.concat([resourceBytes, scopeBytes]).includes(substring) ? null : substring;
}

function findRequiredSubstring(condition: SpanCondition): Buffer | null {
  if (condition.kind === 'predicate') return condition.requiredSubstring ?? findRequiredSubstring(condition.operands);
  if (!('operands' in condition)) return getConditionHandler(condition).requiredSubstring ?? null;
  const substrings = condition.kind === 'and' ? condition.operands.map(findRequiredSubstring) : [];
  return substrings.reduce<Buffer | null>(
    (longest, requiredSubstring) =>
      (requiredSubstring?.length ?? 0) > (longest?.length ?? 0) ? requiredSubstring : longest,
    null,
  );
}

/**
 * `shortCircuit` is the operand value that decides the result: false for `and`, true for `or`. Cheap operands run
 * first.
 */
function compileOperands(conditions: readonly SpanCondition[], shortCircuit: boolean): ScopePredicate {
  return combinePredicates(
    conditions.toSorted((a, b) => estimateCost(a) - estimateCost(b)).map(compileScopePredicate),
    shortCircuit,
  );
}

function combinePredicates(compiled: readonly ScopePredicate[], shortCircuit: boolean): ScopePredicate {
  return (scope) => {
    const residuals: ResidualPredicate[] = [];
    for (const predicate of compiled) {
      const result = predicate(scope);
      if (result === shortCircuit) return shortCircuit;
      if (typeof result !== 'boolean') residuals.push(result);
    }
    if (residuals.length < 2) return residuals[0] ?? !shortCircuit;
    return {
      requiredSubstring: shortCircuit
        ? null
        : (residuals.find(({ requiredSubstring }) => requiredSubstring !== null)?.requiredSubstring ?? null),
      matches: (bytes, fields) => {
        for (const residual of residuals) if (residual.matches(bytes, fields) === shortCircuit) return shortCircuit;
        return !shortCircuit;
      },
    };
  };
}

/** Returns the relative cost of a condition. Patterns cost more than other leaves, and predicates more still. */
function estimateCost(condition: SpanCondition): number {
  if ('operands' in condition) return condition.kind === 'predicate' ? 4 : 2;
  return 'test' in condition && condition.test.kind === 'pattern' ? 3 : getConditionHandler(condition).cost;
}

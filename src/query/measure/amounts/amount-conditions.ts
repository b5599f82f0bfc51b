/**
 * Applies the condition of an aggregation to single amounts. A span meets `currency=EUR` if any of its events does, but
 * an amount meets it only through its own event, link or log record, which inherits from the span what it lacks. Nor
 * does it meet the condition through a value of the resource or scope that the span overrides.
 */
import { eventNameKey } from '../../../otlp/constants.ts';
import { readFields } from '../../../otlp/encoded-fields.ts';
import { attributesTag, SpanFields } from '../../../otlp/span-fields.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import { encodeTaggedBytes } from '../../../otlp/logs/record-event.ts';
import { AttributeReader, type NestedOwner } from '../../values/attribute-reader.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../../filter/span-matcher.ts';
import { getPrimarySpanCondition, hasOnlyPrimaryGroup } from '../../language/query-rewrites.ts';
import { combineOperands, listConjuncts, type SpanCondition, type TraceCondition } from '../../language/query.ts';

/** Binds a test to a span. The result takes the owner of an amount, or null for the span itself. */
export type AmountTest = (
  scope: BlockScope,
  bytes: Buffer,
  fields: SpanFields,
) => (owner: NestedOwner | null) => boolean;

const emptyScope: BlockScope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };

/** Lists the attributes that a condition tests by name. */
export function listTestedAttributes(condition: SpanCondition): string[] {
  if (condition.kind === 'attribute') return condition.key === null ? [] : [condition.key];
  if (!('operands' in condition) || condition.kind === 'predicate') return [];
  return [...new Set([condition.operands].flat().flatMap(listTestedAttributes))];
}

/**
 * Drops the conjuncts that test no attribute by name. Every scanned span meets them, and so do all its amounts, so the
 * fields that they test need not be read again.
 */
export const keepAmountConditions = (condition: SpanCondition): SpanCondition =>
  combineOperands(
    'and',
    listConjuncts(condition).filter((conjunct) => listTestedAttributes(conjunct).length > 0),
  );

/**
 * Drops the negated tests of attributes, because an event or an overridden value can fail such a test for a span that has
 * an amount that passes. Returns the same object if there are none.
 */
export function widenCondition(condition: SpanCondition, isNegated = false): SpanCondition {
  if (condition.kind === 'attribute' && condition.key !== null && isNegated) return { kind: 'or', operands: [] };
  if (condition.kind === 'not') {
    const operands = widenCondition(condition.operands, !isNegated);
    return operands === condition.operands ? condition : { kind: 'not', operands };
  }
  if (condition.kind !== 'and' && condition.kind !== 'or') return condition;
  const operands = condition.operands.map((operand) => widenCondition(operand, isNegated));
  return operands.every((operand, i) => operand === condition.operands[i]) ? condition : { ...condition, operands };
}

/** Widens the group that selects the measured spans, unless it is one of several alternatives with further groups. */
export function widenQuery(traces: TraceCondition): TraceCondition {
  const primary = getPrimarySpanCondition(traces);
  const spans = widenCondition(primary);
  if (spans === primary) return traces;
  if (hasOnlyPrimaryGroup(traces)) return { kind: 'some', spans };
  if (traces.kind !== 'and') return traces;
  const isPrimary = (operand: TraceCondition): boolean => operand.kind === 'some' && operand.spans === primary;
  return {
    kind: 'and',
    operands: traces.operands.map((group) => (isPrimary(group) ? { kind: 'some', spans } : group)),
  };
}

export function compileAmountTest(condition: SpanCondition): AmountTest {
  if (condition.kind === 'attribute' && condition.key !== null) return compileAttributeTest(condition, condition.key);
  if (condition.kind === 'not' && listTestedAttributes(condition).length > 0) {
    const bind = compileAmountTest(condition.operands);
    return (...span) => {
      const passes = bind(...span);
      return (owner) => !passes(owner);
    };
  }
  if ((condition.kind === 'and' || condition.kind === 'or') && listTestedAttributes(condition).length > 0) {
    const [binders, method] = [
      condition.operands.map(compileAmountTest),
      condition.kind === 'and' ? 'every' : 'some',
    ] as const;
    return (...span) => {
      const tests = binders.map((bind) => bind(...span));
      return (owner) => tests[method]((passes) => passes(owner));
    };
  }
  const matcher = compileSpanCondition(condition);
  return (scope, bytes, fields) => {
    const isMatch = matcher.forScope(scope).matches(bytes, fields);
    return () => isMatch;
  };
}

function compileAttributeTest(condition: SpanCondition, name: string): AmountTest {
  const [test, reader] = [new AttributeTest(condition, name), new AttributeReader(name)];
  return (scope, bytes, fields) => {
    const owners = new Set(reader.readNested(bytes, fields).map(({ start }) => start));
    const inherited = test.testSpan(scope, bytes, fields);
    return (owner) => {
      // The amount of a span has the values of its events, unless the span has one itself.
      if (owner === null) return inherited ?? test.testPart(bytes, fields);
      return owners.has(owner.start) ? test.testPart(bytes, owner) : inherited === true;
    };
  };
}

/** Returns a test for each part of a condition that `compileAmountTest` applies to single amounts. */
export function listAttributeTests(condition: SpanCondition): AttributeTest[] {
  if (condition.kind === 'attribute')
    return condition.key === null ? [] : [new AttributeTest(condition, condition.key)];
  if (!('operands' in condition) || condition.kind === 'predicate') return [];
  return [condition.operands].flat().flatMap(listAttributeTests);
}

interface ScopeVerdicts {
  /** Whether a value of the scope or of the resource passes, so that a search finds all their spans. */
  readonly isAnyMatch: boolean;
  /** Whether the value that spans inherit passes. Null if there is none. */
  readonly inherited: boolean | null;
}

/** Tests an attribute of the nearest owner that has it. A search, in contrast, also tests the overridden values. */
export class AttributeTest {
  readonly name: string;
  readonly #matcher: SpanMatcher;
  readonly #partMatcher: ScopeMatcher;
  readonly #reader: AttributeReader;
  readonly #partFields = new SpanFields();
  readonly #verdictsByScope = new WeakMap<BlockScope, ScopeVerdicts>();

  constructor(condition: SpanCondition, name: string) {
    this.name = name;
    this.#matcher = compileSpanCondition(condition);
    this.#partMatcher = this.#matcher.forScope(emptyScope);
    this.#reader = new AttributeReader(name);
  }

  /** Tests some fields of a span, without its scope and resource. */
  testPart(bytes: Buffer, { start, end }: Pick<NestedOwner, 'start' | 'end'>): boolean {
    this.#partFields.read(bytes, start, end);
    return this.#partMatcher.matches(bytes, this.#partFields);
  }

  /** Tests the value of the span, or else of its scope, or else of its resource. Returns null if none has one. */
  testSpan(scope: BlockScope, bytes: Buffer, fields: SpanFields): boolean | null {
    if (this.#reader.readOwn(bytes, fields) === null) return this.#getVerdicts(scope).inherited;
    if (fields.spanAttributeCount === fields.attributes.length && this.name !== eventNameKey)
      return this.#partMatcher.matches(bytes, fields);
    const bare = keepOwnAttributes(bytes, fields);
    return this.testPart(bare, { start: 0, end: bare.length });
  }

  /** Whether `isOverridden` can hold for a span of this scope. */
  mayBeOverridden(scope: BlockScope): boolean {
    return this.#getVerdicts(scope).isAnyMatch;
  }

  /** Whether a value of the scope or resource passes, but the one that overrides it does not. */
  readonly isOverridden = (scope: BlockScope, bytes: Buffer, fields: SpanFields): boolean =>
    this.mayBeOverridden(scope) && this.testSpan(scope, bytes, fields) === false;

  #getVerdicts(scope: BlockScope): ScopeVerdicts {
    let verdicts = this.#verdictsByScope.get(scope);
    if (verdicts !== undefined) return verdicts;
    const passes = (owner: BlockScope): boolean => this.#matcher.forScope(owner).verdict === 'all';
    const nearest = [{ ...emptyScope, scopeBytes: scope.scopeBytes }, scope].find(
      (owner) => this.#reader.readInherited(owner) !== null,
    );
    verdicts = { isAnyMatch: passes(scope), inherited: nearest === undefined ? null : passes(nearest) };
    this.#verdictsByScope.set(scope, verdicts);
    return verdicts;
  }
}

const keepOwnAttributes = (bytes: Buffer, { start, end }: SpanFields): Buffer =>
  Buffer.concat(
    readFields(bytes.subarray(start, end))
      .filter(({ tag }) => tag === attributesTag)
      .map(({ tag, value }) => encodeTaggedBytes(tag, value)),
  );

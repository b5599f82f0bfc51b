/**
 * Applies the condition of an aggregation to single amounts. A span meets `currency=EUR` if any of its events does, but
 * an amount meets it only through its own event, link or log record, which inherits from the span what it lacks.
 */
import { readFields } from '../../otlp/encoded-fields.ts';
import { attributesTag, SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { encodeTaggedBytes } from '../../otlp/logs/record-event.ts';
import { AttributeReader, type NestedOwner } from '../aggregate/attribute-reader.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';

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
 * Drops the negated tests of attributes, because one event can fail such a test for its span while another has an amount
 * that passes. Returns the same object if there are none.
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
  if (hasOnlySpanConditions(traces)) return { kind: 'some', spans };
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
  const [matcher, reader, partFields] = [compileSpanCondition(condition), new AttributeReader(name), new SpanFields()];
  const ownerMatcher = matcher.forScope(emptyScope);
  return (scope, bytes, fields) => {
    const scopeMatcher = matcher.forScope(scope);
    const owners = new Set(reader.readNested(bytes, fields).map(({ start }) => start));
    const hasOwnValue = (reader.readOwn(bytes, fields) ?? reader.readInherited(scope)) !== null;
    const bare = hasOwnValue ? keepOwnAttributes(bytes, fields) : null;
    if (bare !== null) partFields.read(bare, 0, bare.length);
    const isInherited = bare !== null && scopeMatcher.matches(bare, partFields);
    return (owner) => {
      // The amount of a span has the values of its events, unless the span has one itself.
      if (owner === null) return hasOwnValue ? isInherited : scopeMatcher.matches(bytes, fields);
      if (!owners.has(owner.start)) return isInherited;
      partFields.read(bytes, owner.start, owner.end);
      return ownerMatcher.matches(bytes, partFields);
    };
  };
}

const keepOwnAttributes = (bytes: Buffer, { start, end }: SpanFields): Buffer =>
  Buffer.concat(
    readFields(bytes.subarray(start, end))
      .filter(({ tag }) => tag === attributesTag)
      .map(({ tag, value }) => encodeTaggedBytes(tag, value)),
  );

/**
 * Decides whether any span can meet a set of conditions, with a semantic tableau: it expands the conditions into
 * alternatives, and closes each one that has two conflicting tests. It is sound but incomplete, so a result of false is
 * a proof, and true only means that no conflict was found.
 */
import { isDeepStrictEqual } from 'node:util';
import { applyComparison, parseDecimal } from '../../../query/filter/value-predicates.ts';
import type {
  ComparisonOperator,
  LeafCondition,
  SpanCondition,
  StringTest,
  ValueTest,
} from '../../../query/language/query.ts';

export interface Literal<Condition = LeafCondition> {
  readonly condition: Condition;
  readonly isNegated: boolean;
}

interface Bound {
  readonly operator: ComparisonOperator;
  readonly value: number | bigint;
}

/** The search is exponential, and runs on the main thread for any client that can test rules. */
const maxSteps = 1_000;

const inverseOperators = { '<': '>=', '<=': '>', '>': '<=', '>=': '<' } as const;

/** Lists the tests of a condition. A test is negated if it is inside an odd number of negations. */
export function listLiterals(condition: SpanCondition, isNegated = false): Literal[] {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return condition.operands.flatMap((operand) => listLiterals(operand, isNegated));
    case 'not':
    case 'predicate':
      return listLiterals(condition.operands, isNegated !== (condition.kind === 'not'));
    default:
      return [{ condition, isNegated }];
  }
}

/** With `hasSingleValues`, assumes that a span has at most one value for each attribute. */
export function canMatchAll(conditions: readonly SpanCondition[], { hasSingleValues = false } = {}): boolean {
  let remainingSteps = maxSteps;
  const expand = (pending: readonly Literal<SpanCondition>[], facts: readonly Literal[]): boolean => {
    const [next] = pending;
    remainingSteps -= 1 + facts.length;
    if (next === undefined || remainingSteps < 0) return true;
    const [{ condition, isNegated }, rest] = [next, pending.slice(1)];
    switch (condition.kind) {
      case 'and':
      case 'or': {
        const operands = condition.operands.map((operand) => ({ condition: operand, isNegated }));
        return (condition.kind === 'and') === isNegated
          ? operands.some((operand) => expand([operand, ...rest], facts))
          : expand([...operands, ...rest], facts);
      }
      case 'not':
        return expand([{ condition: condition.operands, isNegated: !isNegated }, ...rest], facts);
      case 'predicate':
        return expand(rest, facts);
      default: {
        const literal = { condition, isNegated };
        const hasConflict = facts.some((fact) =>
          fact.isNegated ? excludes(literal, fact, hasSingleValues) : excludes(fact, literal, hasSingleValues),
        );
        return !hasConflict && expand(rest, [...facts, literal]);
      }
    }
  };
  return expand(
    conditions.map((condition) => ({ condition, isNegated: false })),
    [{ condition: { kind: 'duration', operator: '>=', ns: 0n }, isNegated: false }],
  );
}

/** `first` is negated only if `second` is too. */
function excludes(first: Literal, second: Literal, hasSingleValues: boolean): boolean {
  const [a, b] = [first.condition, second.condition];
  if (a.kind !== b.kind) return false;
  const [firstBound, secondBound] = [toDurationBound(first), toDurationBound(second)];
  if (firstBound !== null && secondBound !== null) return areDisjoint(firstBound, secondBound);
  if (first.isNegated) return false;
  if (second.isNegated) return implies(a, b);
  if (a.kind === 'attribute' && b.kind === 'attribute') {
    // The events and log records of a span each have their own name, body and severity.
    if (!hasSingleValues || a.key === null || a.key !== b.key || /^(?:event|log)\./.test(a.key)) return false;
    const [left, right] = [toValueBound(a.test), toValueBound(b.test)];
    if (left !== null && right !== null) return areDisjoint(left, right);
    return a.test.kind === 'equals' && b.test.kind === 'equals' && a.test.text !== b.test.text;
  }
  // A span also has the writers of its log records.
  if (a.kind === 'writer') return false;
  if ('test' in a && 'test' in b)
    return isLiteralText(a.test) && isLiteralText(b.test) && !isWithin(a.test, b.test) && !isWithin(b.test, a.test);
  return ('value' in a || 'id' in a) && !isDeepStrictEqual(a, b);
}

/** The conditions have the same kind. */
function implies(a: LeafCondition, b: LeafCondition): boolean {
  if (a.kind === 'attribute' && b.kind === 'attribute') {
    if (b.key !== null && a.key !== b.key) return false;
    if (b.test.kind === 'exists') return true;
    if (a.test.kind !== 'compare' || b.test.kind !== 'compare') return isDeepStrictEqual(a.test, b.test);
    return areDisjoint(a.test, { operator: inverseOperators[b.test.operator], value: b.test.value });
  }
  if ('test' in a && 'test' in b && isLiteralText(a.test) && isLiteralText(b.test)) return isWithin(a.test, b.test);
  return isDeepStrictEqual(a, b);
}

type TextTest = Exclude<StringTest, { kind: 'pattern' }>;

const isLiteralText = (test: StringTest | ValueTest): test is TextTest =>
  test.kind === 'equals' || test.kind === 'prefix';

/** Whether every string that passes `inner` also passes `outer`. */
const isWithin = (inner: TextTest, outer: TextTest): boolean =>
  outer.kind === 'prefix' ? inner.text.startsWith(outer.text) : inner.kind === 'equals' && inner.text === outer.text;

function toDurationBound({ condition, isNegated }: Literal): Bound | null {
  if (condition.kind !== 'duration') return null;
  const { operator, ns: value } = condition;
  if (!isNegated) return { operator, value };
  return operator === '=' ? null : { operator: inverseOperators[operator], value };
}

function toValueBound(test: ValueTest): Bound | null {
  if (test.kind === 'compare') return test;
  const value = test.kind === 'equals' ? parseDecimal(test.text) : Number.NaN;
  return Number.isNaN(value) ? null : { operator: '=', value };
}

function areDisjoint(a: Bound, b: Bound): boolean {
  // A bound with `=` is compared only with one of its own type: two durations, or two numbers.
  const contains = ({ operator, value }: Bound, point: Bound['value']): boolean =>
    applyComparison(point, operator, value);
  if (a.operator === '=') return !contains(b, a.value);
  if (b.operator === '=') return !contains(a, b.value);
  return a.operator[0] !== b.operator[0] && !(contains(a, b.value) && contains(b, a.value));
}

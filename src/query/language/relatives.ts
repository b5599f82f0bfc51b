/**
 * Inspects and rewrites the conditions on a span's *relatives*: the spans at the other end of its calls, as the service
 * map's join finds them. Only a whole trace decides such a condition, so a scan gets a weaker one.
 */
import { everySpan, type LeafCondition, type SpanCondition, type TraceCondition } from './query.ts';

export type RelativeCondition = Extract<LeafCondition, { readonly kind: 'relative' }>;

const noSpan: SpanCondition = { kind: 'or', operands: [] };

export function listRelativeTests(condition: SpanCondition | TraceCondition): RelativeCondition[] {
  if (condition.kind === 'relative') return [condition];
  if ('spans' in condition) return listRelativeTests(condition.spans);
  return 'operands' in condition ? [condition.operands].flat().flatMap(listRelativeTests) : [];
}

export const testsRelatives = (condition: SpanCondition | TraceCondition): boolean =>
  listRelativeTests(condition).length > 0;

/** Returns why `subject`, which cannot join spans, rejects the query, or null if it tests no relatives. */
export function explainRelativeTest(subject: string, query: TraceCondition): string | null {
  const [test] = listRelativeTests(query);
  if (test === undefined) return null;
  return `${subject} cannot use \`${test.relative}:\`, whose result can change when other spans of the trace arrive or expire`;
}

/**
 * Replaces each test of a relative with the result that `decide` assumes for it, or keeps it if that is null. Returns
 * the same object if nothing changes.
 */
export function decideRelativeTests(
  condition: SpanCondition,
  decide: (test: RelativeCondition, isNegated: boolean) => boolean | null,
  isNegated = false,
): SpanCondition {
  switch (condition.kind) {
    case 'relative': {
      const result = decide(condition, isNegated);
      return result === null ? condition : result ? everySpan : noSpan;
    }
    case 'and':
    case 'or': {
      const operands = condition.operands.map((operand) => decideRelativeTests(operand, decide, isNegated));
      return operands.every((operand, i) => operand === condition.operands[i]) ? condition : { ...condition, operands };
    }
    case 'not':
    case 'predicate': {
      const operands = decideRelativeTests(condition.operands, decide, isNegated !== (condition.kind === 'not'));
      return operands === condition.operands ? condition : { ...condition, operands };
    }
    default:
      return condition;
  }
}

/** Returns a condition that a scan can evaluate. Every span that meets `condition` also meets it. */
export const withoutRelativeTests = (condition: SpanCondition): SpanCondition =>
  decideRelativeTests(condition, (_, isNegated) => !isNegated);

/** Returns a condition that holds only if `condition` does without relying on the absence of a relative. */
export const requirePresentRelatives = (condition: SpanCondition): SpanCondition =>
  decideRelativeTests(condition, (_, isNegated) => (isNegated ? true : null));

/** Lists conditions that each hold for some span of every trace in which a span meets `condition`. */
export function listImpliedGroups(condition: SpanCondition): SpanCondition[] {
  if (condition.kind === 'and') return condition.operands.flatMap(listImpliedGroups);
  return condition.kind === 'relative' ? [{ kind: 'service', test: condition.test }] : [];
}

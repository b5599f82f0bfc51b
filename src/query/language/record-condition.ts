/**
 * Derives the condition that selects the log records on which a span condition depends. A record becomes an event of
 * its span, so it can only make a test of attributes or text true, never false (rule S6 in docs/protocol.md).
 */
import { placeholderKey } from '../../otlp/logs/record-joiner.ts';
import { everySpan, type SpanCondition, type TraceCondition } from './query.ts';
import { splitByTraceIds } from './trace-id-conditions.ts';

/** Selects every log record. `everySpan` cannot be used for this, because `toRecordCondition` maps it to null. */
export const everyRecord: SpanCondition = { kind: 'predicate', operands: everySpan, passes: () => true };

export const hasAttribute = (key: string): SpanCondition => ({ kind: 'attribute', key, test: { kind: 'exists' } });

/**
 * Returns a condition that selects the log records that can make a span match `condition`, or null if none can. False
 * positives are allowed. If a span matches only after its records are joined, at least one of those records is
 * selected. With `includesNegated`, the same holds for records that make a span fail `condition`. With `ignoresScope`,
 * the result does not depend on a record's resource and scope.
 */
export function toRecordCondition(
  condition: SpanCondition | TraceCondition,
  { includesNegated = false, ignoresScope = false } = {},
): SpanCondition | null {
  const listTests = (operand: SpanCondition | TraceCondition, isNegated: boolean): SpanCondition[] => {
    switch (operand.kind) {
      case 'and':
      case 'or':
        return operand.operands.flatMap((nested) => listTests(nested, isNegated));
      case 'not':
        return listTests(operand.operands, !isNegated);
      case 'some':
      case 'none':
        return listTests(operand.spans, isNegated !== (operand.kind === 'none'));
      case 'predicate':
        if (operand.includesPlaceholders === true) {
          if (ignoresScope) return [everyRecord];
          const { operands } = operand;
          return [{ ...operand, operands: withoutPlaceholderTest(operands) }, ...listTests(operands, isNegated)];
        }
        if (operand === everyRecord) return [everyRecord];
        return operand.records === undefined ? [] : listTests(operand.records, false);
      case 'attribute':
        return isNegated && !includesNegated ? [] : [operand];
      case 'text':
        // Drop the `speaker` filter: who sent a GenAI message can depend on the span, and the record is tested alone.
        return isNegated && !includesNegated ? [] : [{ kind: 'text', text: operand.text }];
      default:
        return [];
    }
  };
  const tests = listTests(condition, false);
  if (tests.includes(everyRecord)) return everyRecord;
  return tests.length > 1 ? { kind: 'or', operands: tests } : (tests[0] ?? null);
}

/** Only a placeholder has the attribute that identifies it, so its records must not be tested for that attribute. */
function withoutPlaceholderTest(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and') return { ...condition, operands: condition.operands.map(withoutPlaceholderTest) };
  return condition.kind === 'attribute' && condition.key === placeholderKey ? everySpan : condition;
}

/**
 * Relaxes `condition` by dropping the tests that log records can affect. If a span joined with its records meets
 * `condition`, the span alone meets the result.
 */
export function withoutRecordTests(condition: SpanCondition, isNegated = false): SpanCondition {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return { ...condition, operands: condition.operands.map((operand) => withoutRecordTests(operand, isNegated)) };
    case 'not':
      return { kind: 'not', operands: withoutRecordTests(condition.operands, !isNegated) };
    default:
      if (toRecordCondition(condition) === null) return condition;
      // An empty `or` is false, and an empty `and` is true.
      return { kind: isNegated ? 'or' : 'and', operands: [] };
  }
}

/**
 * Extends `condition` so that the placeholder for a missing span can also match on the trace ID, resource or scope of
 * its records. Deletion uses this; in a search, a placeholder matches only on the content of its records. The result
 * for real spans is unchanged.
 */
export function includePlaceholderSpans(condition: TraceCondition): TraceCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(includePlaceholderSpans) };
  return condition.kind === 'some' ? { ...condition, spans: extendToPlaceholders(condition.spans) } : condition;
}

function extendToPlaceholders(condition: SpanCondition): SpanCondition {
  const { ids, residual } = splitByTraceIds(condition);
  const isDecidable = isDecidableForPlaceholders(condition);
  if (condition.kind === 'or' && (ids.length > 0 || !isDecidable))
    return { kind: 'or', operands: condition.operands.map(extendToPlaceholders) };
  if (!isDecidable) return condition;
  // Trace IDs must stay outside the `predicate` condition, so that the traces are still found through the index.
  // `everyRecord` is always true, but makes the read load log records.
  if (residual === null) return { kind: 'and', operands: [condition, everyRecord] };
  return { kind: 'predicate', operands: condition, passes: () => true, projection: {}, includesPlaceholders: true };
}

/**
 * Whether `condition` can be decided from the records of a missing span. They do not reveal its name, status or
 * duration, and cannot prove that it lacked an attribute.
 */
const isDecidableForPlaceholders = (condition: SpanCondition): boolean =>
  condition.kind === 'and' || condition.kind === 'or'
    ? condition.operands.every(isDecidableForPlaceholders)
    : (condition.kind === 'not' && condition.isGuard === true) ||
      ['trace-id', 'service', 'version', 'tenant', 'tenant-set', 'writer', 'attribute', 'text'].includes(
        condition.kind,
      );

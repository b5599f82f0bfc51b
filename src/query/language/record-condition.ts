/**
 * Derives the condition that selects the log records on which a span condition depends. A record becomes an event of
 * its span, so it can only make a test of attributes, text or the writer true, never false (rule S6 in docs/protocol.md).
 */
import { placeholderKey, unsampledKey } from '../../otlp/logs/placeholder.ts';
import { everySpan, passesAlways, type SpanCondition, type TraceCondition } from './query.ts';
import { splitByTraceIds } from './trace-id-conditions.ts';

/** Selects every log record. `everySpan` cannot be used for this, because `toRecordCondition` maps it to null. */
export const everyRecord: SpanCondition = { kind: 'predicate', operands: everySpan, passes: passesAlways };

export const hasAttribute = (key: string): SpanCondition => ({ kind: 'attribute', key, test: { kind: 'exists' } });

/** Whether the condition tests an attribute that only placeholders have. */
export const isPlaceholderTest = (condition: SpanCondition): boolean =>
  condition.kind === 'attribute' && (condition.key === placeholderKey || condition.key === unsampledKey);

/** Whether a leaf can hold because of the resource or scope of a joined record. */
export const readsRecordScope = (condition: SpanCondition): boolean => 'includesRecordScopes' in condition;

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
      case 'or': {
        const tests = operand.operands.flatMap((nested) => listTests(nested, isNegated));
        // A test for placeholders selects every record, so a conjunction relies on its other tests if it has any.
        const isNarrowed = operand.kind === 'and' && !isNegated && operand.operands.some(isRequiredContentTest);
        return isNarrowed ? tests.filter((test) => !isPlaceholderTest(test)) : tests;
      }
      case 'not':
        return operand.isGuard === true && isNegated ? [] : listTests(operand.operands, !isNegated);
      case 'some':
      case 'none':
        return listTests(operand.spans, isNegated !== (operand.kind === 'none'));
      case 'predicate':
        if (operand.includesPlaceholders === true) {
          if (ignoresScope) return [everyRecord];
          const operands = withoutPlaceholderTest(operand.operands);
          return [{ ...operand, operands }, ...listTests(operands, isNegated)];
        }
        if (operand === everyRecord) return [everyRecord];
        return operand.records === undefined ? [] : listTests(operand.records, false);
      case 'attribute':
        return isNegated && (!includesNegated || isPlaceholderTest(operand)) ? [] : [operand];
      case 'redaction':
        return readsRecordScope(operand) && (!isNegated || includesNegated) ? [operand] : [];
      case 'writer':
        return isNegated ? [] : [operand];
      case 'text': {
        // Drop the `speaker` filter: who sent a GenAI message can depend on the span, and the record is tested alone.
        const { speaker: _, ...test } = operand;
        return isNegated && !includesNegated ? [] : [test];
      }
      default:
        return [];
    }
  };
  const tests = listTests(condition, false);
  if (tests.includes(everyRecord)) return everyRecord;
  return tests.length > 1 ? { kind: 'or', operands: tests } : (tests[0] ?? null);
}

/** Whether a log record can make a span fail one of the query's groups. */
export function canRecordPreventMatch(condition: TraceCondition): boolean {
  if ('operands' in condition) return condition.operands.some(canRecordPreventMatch);
  return 'spans' in condition && toRecordCondition({ kind: 'not', operands: condition.spans }) !== null;
}

/** Whether a placeholder can meet the condition only through a test that `toRecordCondition` lists. */
function isRequiredContentTest(condition: SpanCondition | TraceCondition): boolean {
  if (condition.kind === 'or') return condition.operands.every(isRequiredContentTest);
  if (condition.kind === 'attribute') return !isPlaceholderTest(condition);
  return condition.kind === 'text' || condition.kind === 'writer';
}

/**
 * Returns what a record or placeholder must meet in addition to `condition`, when it is tested without its resource
 * attributes and scope: its content must contribute to the match, unless its trace is selected by ID.
 */
export function toContributionCondition(condition: SpanCondition): SpanCondition {
  const listIdTests = (operand: SpanCondition): readonly SpanCondition[] => {
    if (operand.kind === 'or') return operand.operands.flatMap(listIdTests);
    if (operand.kind !== 'and') return operand.kind === 'trace-id' ? [operand] : [];
    const undecidable = operand.operands.filter((nested) => !isDecidableForPlaceholders(nested));
    return undecidable.length > 1
      ? []
      : (undecidable.length === 1 ? undecidable : operand.operands).flatMap(listIdTests);
  };
  const records = toRecordCondition(condition, { ignoresScope: true });
  return { kind: 'or', operands: [...(records === null ? [] : [records]), ...listIdTests(condition)] };
}

/** Only a placeholder has the attribute that identifies it, so its records must not be tested for that attribute. */
function withoutPlaceholderTest(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(withoutPlaceholderTest) };
  return isPlaceholderTest(condition) ? everySpan : condition;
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
 * Extends `condition` so that a span, or the placeholder for a missing one, can also match on the resource or scope of
 * its records. Deletion uses this, because it must cover every stored field. A search tests only their content. A stored
 * span keeps its own service and version.
 */
export function includePlaceholderSpans(condition: TraceCondition): TraceCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(includePlaceholderSpans) };
  if (!('spans' in condition)) return condition;
  const spans = extendToRecordScopes(condition.spans);
  return { ...condition, spans: condition.kind === 'some' ? extendToPlaceholders(spans) : spans };
}

function extendToRecordScopes(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(extendToRecordScopes) };
  if (condition.kind === 'not') return { ...condition, operands: extendToRecordScopes(condition.operands) };
  return condition.kind === 'attribute' || condition.kind === 'text'
    ? { ...condition, includesRecordScopes: true }
    : condition;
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
  return { kind: 'predicate', operands: condition, passes: passesAlways, projection: {}, includesPlaceholders: true };
}

/**
 * Whether `condition` can be decided from the records of a missing span. They do not reveal its name, status or
 * duration, and cannot prove that it lacked an attribute.
 */
const isDecidableForPlaceholders = (condition: SpanCondition): boolean =>
  condition.kind === 'and' || condition.kind === 'or'
    ? condition.operands.every(isDecidableForPlaceholders)
    : (condition.kind === 'not' && condition.isGuard === true) ||
      ['trace-id', 'service', 'version', 'tenant', 'tenant-set', 'writer', 'redaction', 'attribute', 'text'].includes(
        condition.kind,
      );

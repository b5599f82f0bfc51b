/** Conditions of the Jaeger and Zipkin APIs that the query language cannot express. */
import { eventNameKey } from '../../otlp/constants.ts';
import type { DecodedEvent, DecodedSpan } from '../../otlp/read-trace.ts';
import { combineOperands, everySpan, matchAttribute, type SpanCondition } from '../../query/language/query.ts';
import { everyRecord } from '../../query/language/record-condition.ts';
import { decodeStoredSpan } from '../../query/traceql/span-decoder.ts';

/**
 * Matches spans that meet `condition` and, once fully decoded, also satisfy `predicate`. The predicate runs on the main
 * thread, so `condition` should reject nearly all other spans. If the predicate reads events, `recordCondition` must
 * select the log records that can satisfy it.
 */
export const withSpanPredicate = (
  condition: SpanCondition,
  predicate: (span: DecodedSpan) => boolean,
  recordCondition?: SpanCondition,
): SpanCondition => ({
  kind: 'predicate',
  operands: condition,
  records: recordCondition,
  passes: (scope, bytes, { start, end }) => predicate(decodeStoredSpan({ scope, bytes, start, end })),
});

/**
 * Matches spans with an event that satisfies `predicate`, which must accept only events that have one of `names`. The
 * column of event names cannot decide that alone, because it also holds attributes with the key `event.name`.
 */
export function matchEvent(names: readonly string[], predicate: (event: DecodedEvent) => boolean): SpanCondition {
  const hasEvent = ({ events }: DecodedSpan): boolean => events.some(predicate);
  // An event without a name has no value in the column.
  if (names.includes('')) return withSpanPredicate(everySpan, hasEvent, everyRecord);
  const hasName = combineOperands(
    'or',
    names.map((text) => matchAttribute(eventNameKey, { kind: 'equals', text, isString: true })),
  );
  return withSpanPredicate(hasName, hasEvent, hasName);
}

/**
 * Translates a condition on the event of a log record to its stored form (otlp/logs/stored-record.ts), which the index,
 * the columns and the archive describe. A record whose event meets the condition also meets the translation.
 */
import { addSeverityNames, encodeTaggedBytes, maxSeverityNumber } from '../../otlp/logs/record-event.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { eventsTag, SpanFields } from '../../otlp/span-fields.ts';
import { combineOperands, passesAlways, type SpanCondition } from '../language/query.ts';
import { everyRecord, isPlaceholderTest, readsRecordScope } from '../language/record-condition.ts';
import { compileSpanCondition } from './span-matcher.ts';

const noBytes = new Uint8Array(0);

/** For each severity number, a span that has only the attributes which a join derives from that number. */
const severitySpans = Array.from({ length: maxSeverityNumber }, (_, index) => {
  const bytes = Buffer.from(encodeTaggedBytes(eventsTag, addSeverityNames(noBytes, index + 1, 'matching')));
  const fields = new SpanFields();
  fields.read(bytes, 0, bytes.length);
  return { severityNumber: index + 1, bytes, fields };
});

/** Lifts the rule that a record matches only through its content (see `SpanMatcher.forScope`). */
const matchRegardlessOfContent = (operands: SpanCondition): SpanCondition => ({
  kind: 'predicate',
  operands,
  passes: passesAlways,
  projection: {},
  records: everyRecord,
});

/** `condition` comes from `toRecordCondition`. */
export function toStoredRecordCondition(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(toStoredRecordCondition) };
  if (condition.kind === 'predicate')
    return condition === everyRecord
      ? condition
      : { ...condition, operands: toStoredRecordCondition(condition.operands) };
  if (isPlaceholderTest(condition)) return everyRecord;
  const own = readsRecordScope(condition) ? matchRegardlessOfContent(condition) : condition;
  return combineOperands('or', [own, ...listDerivedRecordTests(condition)]);
}

/** Lists the other ways in which a record can meet a test: through an entry of its body, or through its severity. */
export function listDerivedRecordTests(condition: SpanCondition): SpanCondition[] {
  const alternatives: SpanCondition[] = [];
  if (condition.kind === 'attribute' && condition.key !== null && condition.key !== bodyKey)
    alternatives.push({ kind: 'attribute', key: bodyKey, entry: condition.key, test: condition.test });
  if (condition.kind === 'attribute' || condition.kind === 'text') {
    const matcher = compileSpanCondition(condition).forScope({ resourceBytes: noBytes, scopeBytes: noBytes });
    const operands = severitySpans
      .filter(({ bytes, fields }) => matcher.matches(bytes, fields))
      .map(({ severityNumber }): SpanCondition => ({ kind: 'span-kind', value: severityNumber }));
    if (operands.length > 0) alternatives.push(matchRegardlessOfContent({ kind: 'or', operands }));
  }
  return alternatives;
}

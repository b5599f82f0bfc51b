/** Builds traces whose log records are expensive to join, and joins them as a lookup and a search do. */
import { encodeEventAttribute, encodeTaggedBytes } from '../../../src/otlp/logs/record-event.ts';
import { joinRecords } from '../../../src/otlp/logs/record-joiner.ts';
import { encodeScopedSpans, type ScopedSpans } from '../../../src/otlp/logs/scoped-spans.ts';
import { recordScopeMarker } from '../../../src/otlp/logs/stored-record.ts';
import { eventsTag, spanIdTag, startTimeTag, traceIdTag } from '../../../src/otlp/span-tags.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { runToCompletion } from '../../../src/otlp/walk.ts';
import { encodeBytesField } from '../../../src/otlp/wire.ts';
import { TraceMatcher } from '../../../src/query/filter/trace-matcher.ts';
import { everySpan, type SpanCondition } from '../../../src/query/language/query.ts';
import { hasAttribute } from '../../../src/query/language/record-condition.ts';
import { extractFromMessages } from '../../../src/query/spans/trace-spans.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const traceId = Buffer.alloc(16, 1);
const encodeNumber = (value: number): Uint8Array => new Uint8Array(BigUint64Array.of(BigInt(value + 1)).buffer);
const encodeSchemaUrl = (url: string): Uint8Array => encodeBytesField(3, Buffer.from(url));
const repeat = <Item>(count: number, create: (row: number) => Item): Item[] =>
  Array.from({ length: count }, (_, row) => create(row));

const exception = encodeEventAttribute('exception.type', 'Timeout');
const createSpan = (id: number, time = 0, events: readonly Uint8Array[] = []): Uint8Array =>
  Buffer.concat([
    encodeTaggedBytes(traceIdTag, traceId),
    encodeTaggedBytes(spanIdTag, encodeNumber(id)),
    Uint8Array.of(startTimeTag, ...encodeNumber(time)),
    ...events.map((event) => encodeTaggedBytes(eventsTag, event)),
  ]);
const createRecord = (spanId: number, row: number): Uint8Array =>
  createSpan(spanId, 0, [Buffer.concat([exception, encodeEventAttribute('row', `<${row}>`)])]);

const smallResource = encodeSchemaUrl('small');
const groupSpans = (spans: readonly Uint8Array[]): ScopedSpans => ({
  scope: { resourceBytes: smallResource, scopeBytes: Buffer.alloc(0) },
  spans,
});
const groupRecords = (spans: readonly Uint8Array[], resourceBytes = smallResource, scope = ''): ScopedSpans => ({
  scope: { resourceBytes, scopeBytes: Buffer.concat([recordScopeMarker, encodeSchemaUrl(scope)]) },
  spans,
});
const createPadding = (count: number): string => 'x'.repeat(100 * count);

/** Each shape has `count` records, and a size that is proportional to `count`. */
export const joinShapes = {
  'equal keys and one huge resource': (count) => [
    groupSpans([createSpan(0)]),
    groupRecords(
      repeat(count, (row) => createRecord(0, row)),
      encodeSchemaUrl(createPadding(count)),
    ),
  ],
  'one huge resource with many scopes': (count) => {
    const resource = encodeSchemaUrl(createPadding(count));
    return repeat(count, (row) => groupRecords([createRecord(row >> 1, row)], resource, `${row}`));
  },
  'one huge scope with many missing spans': (count) => [
    groupRecords(
      repeat(count, (row) => createRecord(row, row)),
      smallResource,
      createPadding(count),
    ),
  ],
  'one huge trace': (count) => [
    groupSpans(repeat(count, createSpan)),
    groupRecords(repeat(count, (row) => createRecord(row, row))),
  ],
  'equal exceptions in a span and its records': (count) => [
    groupSpans([
      createSpan(
        0,
        0,
        repeat(count, () => exception),
      ),
    ]),
    groupRecords(repeat(count, (row) => createRecord(0, row))),
  ],
  'spans that share an ID': (count) => [
    groupSpans(repeat(count, (row) => createSpan(0, row))),
    groupRecords(repeat(count, (row) => createRecord(0, row))),
  ],
} satisfies Record<string, (count: number) => ScopedSpans[]>;

export function joinShape(shape: keyof typeof joinShapes, count: number) {
  const input = runToCompletion(encodeScopedSpans(joinShapes[shape](count)));
  const output = Buffer.concat(runToCompletion(joinRecords([mergeTraceSync([input], traceId)])));
  const slices = runToCompletion(extractFromMessages([input], traceId, Visibility.all));
  const evaluate = (spans: SpanCondition): boolean | string => {
    const matcher = new TraceMatcher({ kind: 'some', spans }, allTime);
    try {
      runToCompletion(matcher.evaluate(slices));
      return matcher.rank !== null;
    } catch (error) {
      return (error as { code: string }).code;
    }
  };
  return {
    shownRecords: new Set(output.toString('latin1').match(/<\d+>/g)).size,
    canBeListed: typeof evaluate(everySpan) === 'boolean',
    match: evaluate(hasAttribute('row')),
  };
}

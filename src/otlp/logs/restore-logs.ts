/** Converts stored records (stored-record.ts) back to the LogRecord messages that the client sent. */
import { decodeLatin1, findFieldValue, readFields, readFieldValues } from '../encoded-fields.ts';
import * as spanTags from '../span-tags.ts';
import { concatBytes, encodeBytesField, wireTypes } from '../wire.ts';
import { logRecordTags } from './log-schema.ts';
import { encodeScopedSpans, type ScopedSpans, splitByScope } from './scoped-spans.ts';
import {
  bodyKey,
  isRecordScope,
  missingSpanId,
  severityKey,
  storedRecordTags,
  withoutRecordMarker,
} from './stored-record.ts';

/**
 * Returns the records of a TracesData message as a LogsData message, which is also an ExportLogsServiceRequest. Spans
 * are omitted. Identical records within a scope are returned once, unless `keepsDuplicates` is set. Yields
 * periodically.
 */
export function* restoreLogs(traces: Uint8Array, { keepsDuplicates = false } = {}): Generator<void, Uint8Array, void> {
  const groups: ScopedSpans[] = [];
  for (const { scope, spans } of splitByScope(traces)) {
    if (!isRecordScope(scope)) continue;
    // Deduplicate by the restored bytes. A record without a timestamp is stored with its time of receipt, so a retried
    // export stores different bytes. To keep duplicates, use `records.size`, which is unique, as the key.
    const records = new Map<string | number, Uint8Array>();
    for (const storedRecord of spans) {
      const record = restoreLogRecord(storedRecord);
      records.set(keepsDuplicates ? records.size : decodeLatin1(record), record);
      yield;
    }
    groups.push({ scope: withoutRecordMarker(scope), spans: [...records.values()] });
  }
  return yield* encodeScopedSpans(groups);
}

/** Returns an encoded LogRecord with its fields in ascending order. */
export function restoreLogRecord(storedRecord: Uint8Array): Uint8Array {
  const fields = readFields(storedRecord);
  const eventFields = readFields(findFieldValue(fields, spanTags.eventsTag) ?? new Uint8Array(0));
  const attributes = eventFields.flatMap(({ tag, value }) => (tag === spanTags.eventAttributesTag ? [value] : []));
  const body = takeLastAttribute(attributes, bodyKey);
  const severity = takeLastAttribute(attributes, severityKey);
  const spanId = findFieldValue(fields, spanTags.spanIdTag);
  const restoredFields: (readonly [tag: number, value: Uint8Array | undefined])[] = [
    [logRecordTags.time, findFieldValue(eventFields, spanTags.eventTimeTag)],
    [logRecordTags.severityNumber, findFieldValue(fields, spanTags.kindTag)],
    [logRecordTags.severityText, severity && readFieldValues(severity, spanTags.textTag).at(-1)],
    [logRecordTags.body, body],
    ...attributes.map((attribute) => [logRecordTags.attributes, attribute] as const),
    [logRecordTags.droppedAttributesCount, findFieldValue(eventFields, storedRecordTags.eventDroppedAttributesCount)],
    [logRecordTags.flags, findFieldValue(fields, storedRecordTags.flags)],
    [logRecordTags.traceId, findFieldValue(fields, spanTags.traceIdTag)],
    [logRecordTags.spanId, spanId && Buffer.compare(spanId, missingSpanId) === 0 ? undefined : spanId],
    [logRecordTags.observedTime, findFieldValue(fields, spanTags.endTimeTag)],
    [logRecordTags.eventName, findFieldValue(fields, spanTags.nameTag)],
  ];
  return concatBytes([
    ...restoredFields.flatMap(([tag, value]) => (value === undefined ? [] : [encodeField(tag, value)])),
    findFieldValue(fields, storedRecordTags.unknownFields) ?? new Uint8Array(0),
  ]);
}

/** All tags of LogRecord fit in one byte. */
const encodeField = (tag: number, value: Uint8Array): Uint8Array =>
  (tag & 7) === wireTypes.bytes ? encodeBytesField(tag >>> 3, value) : concatBytes([Uint8Array.of(tag), value]);

/** Removes the last attribute with this key, and returns its AnyValue. */
function takeLastAttribute(attributes: Uint8Array[], key: string): Uint8Array | undefined {
  const index = attributes.findLastIndex(
    (attribute) => decodeLatin1(findFieldValue(readFields(attribute), spanTags.keyTag) ?? new Uint8Array(0)) === key,
  );
  const [attribute] = index < 0 ? [] : attributes.splice(index, 1);
  return attribute && findFieldValue(readFields(attribute), spanTags.valueTag);
}

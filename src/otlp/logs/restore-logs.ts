/** Converts stored records (stored-record.ts) back to the LogRecord messages that the client sent. */
import { decodeLatin1, type EncodedField, findFieldValue, readFields, readFieldValues } from '../encoded-fields.ts';
import * as spanTags from '../span-tags.ts';
import { concatBytes, encodeBytesField, putVarint, varintSize, wireTypes } from '../wire.ts';
import { logRecordTags, repeatNumberTag } from './log-schema.ts';
import { encodeScopedSpans, splitByScope } from './scoped-spans.ts';
import {
  bodyKey,
  isRecordScope,
  missingSpanId,
  severityKey,
  storedRecordTags,
  withoutRecordMarker,
} from './stored-record.ts';
import { withoutWriter } from '../provenance.ts';
import type { Scope } from '../walk.ts';
import { sha256Hex } from '../../platform/digest.ts';

const repeatNumberTagBytes = new Uint8Array(varintSize(repeatNumberTag));
putVarint(repeatNumberTagBytes, 0, repeatNumberTag);

/**
 * Returns the records of a TracesData message as a LogsData message, which is also an ExportLogsServiceRequest. Spans
 * are omitted, and the records of a retried export are returned once. Set `keepsRepeatNumbers` if the result will be
 * stored again. Yields periodically.
 */
export function* restoreLogs(
  traces: Uint8Array,
  { keepsRepeatNumbers = false } = {},
): Generator<void, Uint8Array, void> {
  const groups: { readonly scope: Scope; readonly spans: Uint8Array[] }[] = [];
  const resourceDigests = new Map<Uint8Array, string>();
  const identitiesByScope = new Map<string, Set<string>>();
  for (const { scope, spans } of splitByScope(traces)) {
    if (!isRecordScope(scope)) continue;
    const resourceDigest = resourceDigests.get(scope.resourceBytes) ?? sha256Hex(withoutWriter(scope.resourceBytes));
    resourceDigests.set(scope.resourceBytes, resourceDigest);
    const scopeKey = resourceDigest + sha256Hex(scope.scopeBytes);
    const identities = identitiesByScope.get(scopeKey) ?? new Set();
    identitiesByScope.set(scopeKey, identities);
    const records: Uint8Array[] = [];
    for (const storedRecord of spans) {
      // Compare the restored bytes. A record without a timestamp is stored with its time of receipt, so a retried
      // export stores different bytes.
      const fields = readFields(storedRecord);
      const record = restoreOtlpFields(fields);
      const numberedRecord = appendRepeatNumber(record, fields);
      const identity = sha256Hex(numberedRecord);
      if (!identities.has(identity)) records.push(keepsRepeatNumbers ? numberedRecord : record);
      identities.add(identity);
      yield;
    }
    groups.push({ scope: withoutRecordMarker(scope), spans: records });
  }
  return yield* encodeScopedSpans(groups);
}

/** Returns an encoded LogRecord with its repeat number. A retry of the record has the same result. */
export function restoreLogRecord(storedRecord: Uint8Array): Uint8Array {
  const fields = readFields(storedRecord);
  return appendRepeatNumber(restoreOtlpFields(fields), fields);
}

function appendRepeatNumber(record: Uint8Array, storedFields: readonly EncodedField[]): Uint8Array {
  const number = findFieldValue(storedFields, storedRecordTags.repeatNumber);
  return number === undefined ? record : concatBytes([record, repeatNumberTagBytes, number]);
}

/** Returns an encoded LogRecord with its fields in ascending order. */
function restoreOtlpFields(fields: readonly EncodedField[]): Uint8Array {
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

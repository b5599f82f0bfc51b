/**
 * The stored form of a log record (rule C8 in docs/protocol.md). A record is stored as a Span message with one event,
 * under a scope that starts with `recordScopeMarker`. Everything that protects, moves or deletes spans therefore covers
 * records too, and readers check the marker once per scope rather than per message. The mapping is lossless, except
 * that a span ID that is invalid or equal to `missingSpanId` is restored as absent:
 *
 *   Span.trace_id, Span.span_id    the record's IDs; `missingSpanId` if it has no span ID
 *   Span.name                      event_name
 *   Span.kind                      severity_number
 *   Span.start_time_unix_nano      the first of time, observed time and time of receipt that is set
 *   Span.end_time_unix_nano        observed_time_unix_nano
 *   Span.flags                     flags
 *   Span field 1000                the fields that the schema does not define
 *   Span.dropped_links_count       the repeat number (number-repeats.ts), as the last field; absent if it is 0
 *   Event.time_unix_nano           time_unix_nano
 *   Event.name                     the name under which the record is shown
 *   Event.attributes               attributes, then severity_text as `severityKey`, then body as `bodyKey`
 *   Event.dropped_attributes_count dropped_attributes_count
 *
 * If a client sends a `bodyKey` attribute but no body, a `bodyKey` attribute without a value is appended, so that the
 * last attribute with that key is always the body. The same applies to `severityKey`.
 *
 * The web UI shares this file, so it must not use Node.js APIs.
 */
import type { Scope } from '../walk.ts';

/** Field 536,870,000 of ScopeSpans with the value 1. A trace export that contains it is rejected. */
export const recordScopeMarker: Uint8Array = Uint8Array.of(0x80, 0xc7, 0xff, 0xff, 0x0f, 0x01);

export const bodyKey = 'log.body';
export const severityKey = 'log.severity';
/** The range that the severity number is in, such as `ERROR` for 17 to 20. */
export const severityLevelKey = 'log.severity_level';

/** Stands for the span ID of a record that has only a trace ID. */
export const missingSpanId: Uint8Array = /* @__PURE__ */ new Uint8Array(8).fill(0xff);

/** Tags in a stored record that span-tags.ts does not define. */
export const storedRecordTags = {
  flags: 0x85,
  repeatNumber: 0x70,
  /** Field 1000, length-delimited. */
  unknownFields: 8 * 1000 + 2,
  eventName: 0x12,
  eventDroppedAttributesCount: 0x20,
} as const;

/** Whether the Span messages of this scope are log records. */
export function isRecordScope({ scopeBytes }: Pick<Scope, 'scopeBytes'>): boolean {
  if (scopeBytes[0] !== recordScopeMarker[0]) return false;
  return recordScopeMarker.every((byte, offset) => scopeBytes[offset] === byte);
}

/** Returns false if a TracesData message has no records. This is much faster than parsing it. */
export function mayHaveRecords(traces: Uint8Array): boolean {
  const [, secondByte = 0] = recordScopeMarker;
  // The second byte is rarer than the first.
  for (let offset = traces.indexOf(secondByte, 1); offset > 0; offset = traces.indexOf(secondByte, offset + 1))
    if (traces[offset + 1] === recordScopeMarker[2] && isRecordScope({ scopeBytes: traces.subarray(offset - 1) }))
      return true;
  return false;
}

/** Returns the scope of a record as the client sent it. */
export const withoutRecordMarker = ({ resourceBytes, scopeBytes }: Scope): Scope => ({
  resourceBytes,
  scopeBytes: scopeBytes.subarray(recordScopeMarker.length),
});

/**
 * A request header that makes `GET /api/v1/traces/:traceId` include the trace's log records, in their stored form.
 * Earlier releases ignore it.
 */
export const storedRecordsHeader = 'quorate-stored-records';

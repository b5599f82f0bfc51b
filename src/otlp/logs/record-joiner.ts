/**
 * Joins stored log records (stored-record.ts) to their spans, as span events. Protobuf merges concatenated messages, so
 * a joined span is the stored span followed by one `events` field per record.
 *
 * The result depends only on the set of records, not on their order or on duplicates. The web UI shares this file, so
 * it must not use Node.js APIs, and its top-level calls are marked as pure so that bundles can omit them.
 */
import { type EncodedField, readFields } from '../encoded-fields.ts';
import { readTenantBytes, withoutWriter } from '../provenance.ts';
import type { DecodedSpan } from '../read-trace.ts';
import * as spanTags from '../span-tags.ts';
import type { Scope } from '../walk.ts';
import { concatBytes, encodeBytesField } from '../wire.ts';
import { encodeScopedSpans, type ScopedSpans, splitByScope } from './scoped-spans.ts';
import { isRecordScope, mayHaveRecords, missingSpanId, withoutRecordMarker } from './stored-record.ts';

/** The boolean attribute that marks a span that stands in for a missing one. */
export const placeholderKey = 'quorate.placeholder';

export const isPlaceholder = ({ attributes }: Pick<DecodedSpan, 'attributes'>): boolean =>
  attributes.some(([key, value]) => key === placeholderKey && value === true);

interface StoredEvent {
  readonly scope: Scope;
  /** Little-endian, as encoded. */
  readonly time: Uint8Array;
  readonly timeNs: bigint;
  readonly observedNs: bigint;
  /** A Span.Event message, which has no time if the record had none. */
  readonly bytes: Uint8Array;
}

interface SpanRecords {
  readonly traceId: Uint8Array;
  readonly spanId: Uint8Array;
  /** Keyed by the bytes that identify a record, so that a retried export adds nothing (docs/protocol.md, rule C4). */
  readonly events: Map<string, StoredEvent>;
  hasSpan: boolean;
}

interface Placeholder {
  readonly scope: Scope;
  readonly span: Uint8Array;
}

const noBytes = /* @__PURE__ */ new Uint8Array(0);
const encodeText = (text: string): Uint8Array => new TextEncoder().encode(text);
/** A single-byte encoding maps different bytes to different strings. */
const keyDecoder = /* @__PURE__ */ new TextDecoder('latin1');
const toKey = (...parts: readonly Uint8Array[]): string => parts.map((part) => keyDecoder.decode(part)).join('');

const findValue = (fields: readonly EncodedField[], tag: number): Uint8Array =>
  fields.findLast((field) => field.tag === tag)?.value ?? noBytes;
const encodeField = (tag: number, value: Uint8Array): Uint8Array => encodeBytesField(tag >>> 3, value);
const encodeTime = (tag: number, time: Uint8Array): Uint8Array => concatBytes([Uint8Array.of(tag), time]);
const decodeTime = (time: Uint8Array): bigint =>
  time.length === 0 ? 0n : new DataView(time.buffer, time.byteOffset, time.length).getBigUint64(0, true);

export class RecordJoiner {
  /** The total size of the distinct records. */
  bytes = 0;
  /** Keyed by trace ID, span ID and tenant, so that no tenant can add events to another's span. */
  readonly #recordsBySpan = new Map<string, SpanRecords>();
  readonly #mergesExceptions: boolean;

  /**
   * With `mergesExceptions`, a record that repeats an exception event of its span adds only the attributes that the
   * event lacks. That suits display, but not matching, which must see every value.
   */
  constructor({ mergesExceptions }: { readonly mergesExceptions: boolean }) {
    this.#mergesExceptions = mergesExceptions;
  }

  get isEmpty(): boolean {
    return this.#recordsBySpan.size === 0;
  }

  /** `record` is retained, and must not change. */
  add(scope: Scope, record: Uint8Array): void {
    const fields = readFields(record);
    const [traceId, spanId] = [findValue(fields, spanTags.traceIdTag), findValue(fields, spanTags.spanIdTag)];
    const key = toKey(traceId, spanId, readTenantBytes(scope));
    const records: SpanRecords = this.#recordsBySpan.get(key) ?? { traceId, spanId, events: new Map(), hasSpan: false };
    this.#recordsBySpan.set(key, records);
    const [time, bytes] = [findValue(fields, spanTags.startTimeTag), findValue(fields, spanTags.eventsTag)];
    const [timeNs, observedNs] = [decodeTime(time), decodeTime(findValue(fields, spanTags.endTimeTag))];
    // The start time is left out, because it may be the time of receipt, which differs between retries.
    const identityFields = fields.filter(({ tag }) => tag !== spanTags.startTimeTag).map(({ value }) => value);
    const identity = toKey(...identityFields, scope.scopeBytes, withoutWriter(scope.resourceBytes));
    const existing = records.events.get(identity);
    if (existing === undefined) this.bytes += record.length;
    if (existing === undefined || timeNs < existing.timeNs)
      records.events.set(identity, { scope, time, timeNs, observedNs, bytes });
  }

  /** Adds the records of a TracesData message, and ignores its spans. Yields after each record. */
  *addAll(traces: Uint8Array): Generator<void, void, void> {
    if (!mayHaveRecords(traces)) return;
    for (const { scope, spans } of splitByScope(traces))
      for (const record of isRecordScope(scope) ? spans : []) {
        this.add(scope, record);
        yield;
      }
  }

  /** Returns the span followed by the events of its records, or null if it has no records. */
  join(scope: Scope, span: Uint8Array, traceId: Uint8Array, spanId: Uint8Array): Uint8Array | null {
    const records = this.#recordsBySpan.get(toKey(traceId, spanId, readTenantBytes(scope)));
    if (records === undefined) return null;
    records.hasSpan = true;
    const events = sortEvents(records).map(encodeEvent);
    return this.#mergesExceptions
      ? appendMergingExceptions(span, events)
      : concatBytes([span, ...events.map((event) => encodeField(spanTags.eventsTag, event))]);
  }

  /**
   * Returns the spans of a TracesData message joined with the records added so far, without the message's own records.
   * With `isLast`, the result includes the placeholders. Yields periodically.
   */
  *joinAll(traces: Uint8Array, { isLast }: { readonly isLast: boolean }): Generator<void, Uint8Array, void> {
    if (this.isEmpty) return traces;
    const groups: ScopedSpans[] = [];
    for (const { scope, spans } of splitByScope(traces)) {
      if (isRecordScope(scope)) continue;
      const joinedSpans: Uint8Array[] = [];
      for (const span of spans) {
        const fields = readFields(span);
        const [traceId, spanId] = [findValue(fields, spanTags.traceIdTag), findValue(fields, spanTags.spanIdTag)];
        joinedSpans.push(this.join(scope, span, traceId, spanId) ?? span);
        yield;
      }
      groups.push({ scope, spans: joinedSpans });
    }
    for (const { scope, span } of isLast ? this.createPlaceholders() : [])
      groups.push({ scope: withoutRecordMarker(scope), spans: [span] });
    return yield* encodeScopedSpans(groups);
  }

  /**
   * Returns one span for each span ID that has records but has not been passed to `join`, for example because its
   * process crashed. The span covers the times of its records, and has the scope of the first record, including
   * `recordScopeMarker`. Records without a span ID get one span per resource.
   */
  *createPlaceholders(): Generator<Placeholder, void, void> {
    for (const key of [...this.#recordsBySpan.keys()].toSorted()) {
      const records = this.#recordsBySpan.get(key) as SpanRecords;
      if (records.hasSpan) continue;
      const { traceId, spanId } = records;
      const events = sortEvents(records);
      if (toKey(spanId) !== toKey(missingSpanId)) {
        yield createPlaceholder(traceId, spanId, 'missing span', events);
        continue;
      }
      const eventsByResource = Map.groupBy(events, ({ scope }) => toKey(scope.resourceBytes));
      for (const [index, resourceEvents] of [...eventsByResource.values()].entries()) {
        // Clients identify spans by ID, so the IDs count down from `missingSpanId`.
        const uniqueId = missingSpanId.slice();
        new DataView(uniqueId.buffer).setUint32(4, 0xff_ff_ff_ff - index);
        yield createPlaceholder(traceId, uniqueId, 'log records without a span', resourceEvents);
      }
    }
  }
}

/** `events` must be sorted and not empty. */
function createPlaceholder(
  traceId: Uint8Array,
  spanId: Uint8Array,
  name: string,
  events: readonly StoredEvent[],
): Placeholder {
  const [first, last] = [events[0], events.at(-1)] as [StoredEvent, StoredEvent];
  const span = concatBytes([
    encodeField(spanTags.traceIdTag, traceId),
    encodeField(spanTags.spanIdTag, spanId),
    encodeField(spanTags.nameTag, encodeText(name)),
    encodeTime(spanTags.startTimeTag, first.time),
    encodeTime(spanTags.endTimeTag, last.time),
    encodeField(spanTags.attributesTag, placeholderKeyValue),
    ...events.map((event) => encodeField(spanTags.eventsTag, encodeEvent(event))),
  ]);
  return { scope: first.scope, span };
}

/** Joins all pages of a lookup that includes stored records. Pages without any are returned unchanged. */
export function* joinRecords(pages: readonly Uint8Array[]): Generator<void, Uint8Array[], void> {
  const joiner = new RecordJoiner({ mergesExceptions: true });
  for (const page of pages) yield* joiner.addAll(page);
  const joinedPages: Uint8Array[] = [];
  for (const [index, page] of pages.entries())
    joinedPages.push(yield* joiner.joinAll(page, { isLast: index === pages.length - 1 }));
  return joinedPages;
}

/**
 * The KeyValue message that marks a placeholder: the 19 bytes of its key, and the value true. It is a literal so that
 * the viewer for saved traces, which has a size budget, needs no encoder.
 */
export const placeholderKeyValue: Uint8Array = /* @__PURE__ */ encodeText(`\x0a\x13${placeholderKey}\x12\x02\x10\x01`);

/**
 * Orders by time. Records with the same time keep the order in which they were observed, because some instrumentations
 * give all messages of a prompt the same time.
 */
const sortEvents = ({ events }: SpanRecords): StoredEvent[] =>
  [...events]
    .toSorted(
      ([keyA, a], [keyB, b]) => Number(a.timeNs - b.timeNs || a.observedNs - b.observedNs) || (keyA < keyB ? -1 : 1),
    )
    .map(([, event]) => event);

const encodeEvent = ({ time, bytes }: StoredEvent): Uint8Array =>
  bytes[0] === spanTags.eventTimeTag ? bytes : concatBytes([encodeTime(spanTags.eventTimeTag, time), bytes]);

/** Returns the attributes of an event by key, as encoded KeyValue messages. */
function readEventAttributes(event: Uint8Array): Map<string, Uint8Array> {
  const attributes = readFields(event).filter(({ tag }) => tag === spanTags.eventAttributesTag);
  return new Map(attributes.map(({ value }) => [toKey(findValue(readFields(value), spanTags.keyTag)), value]));
}

/** Returns a key made of the exception's type and message, or null if the attributes describe no exception. */
function identifyException(attributes: ReadonlyMap<string, Uint8Array>): string | null {
  const parts = ['exception.type', 'exception.message'].map((key) =>
    toKey(findValue(readFields(attributes.get(key) ?? noBytes), spanTags.valueTag)),
  );
  return parts.every((part) => part === '') ? null : JSON.stringify(parts);
}

/** Each of the span's own exception events absorbs at most one record, so an exception that recurs is not hidden. */
function appendMergingExceptions(span: Uint8Array, events: readonly Uint8Array[]): Uint8Array {
  const ownEvents = new Map<string, Uint8Array[]>();
  for (const { tag, value } of readFields(span)) {
    const identity = tag === spanTags.eventsTag ? identifyException(readEventAttributes(value)) : null;
    if (identity !== null) ownEvents.set(identity, [...(ownEvents.get(identity) ?? []), value]);
  }
  const replacements: { readonly ownEvent: Uint8Array; readonly merged: Uint8Array }[] = [];
  const appendedFields: Uint8Array[] = [];
  for (const event of events) {
    const attributes = ownEvents.size === 0 ? new Map<string, Uint8Array>() : readEventAttributes(event);
    const ownEvent = ownEvents.get(identifyException(attributes) ?? '')?.shift();
    if (ownEvent === undefined) appendedFields.push(encodeField(spanTags.eventsTag, event));
    else {
      for (const key of readEventAttributes(ownEvent).keys()) attributes.delete(key);
      const addedFields = [...attributes.values()].map((value) => encodeField(spanTags.eventAttributesTag, value));
      replacements.push({ ownEvent, merged: concatBytes([ownEvent, ...addedFields]) });
    }
  }
  const chunks: Uint8Array[] = [];
  let copiedBytes = 0;
  for (const { tag, value, fieldOffset } of replacements.length === 0 ? [] : readFields(span)) {
    const replacement = replacements.find(({ ownEvent }) => ownEvent.byteOffset === value.byteOffset);
    if (tag !== spanTags.eventsTag || replacement === undefined) continue;
    chunks.push(span.subarray(copiedBytes, fieldOffset), encodeField(tag, replacement.merged));
    copiedBytes = value.byteOffset + value.length - span.byteOffset;
  }
  return concatBytes([...chunks, span.subarray(copiedBytes), ...appendedFields]);
}

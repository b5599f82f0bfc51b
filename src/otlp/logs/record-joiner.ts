/**
 * Joins stored log records (stored-record.ts) to their spans, as span events. Protobuf merges concatenated messages, so
 * a joined span is the stored span followed by one `events` field per record.
 *
 * The result depends only on the set of records, not on their order or on duplicates, and its size is proportional to
 * that of the input. The web UI shares this file, so it must not use Node.js APIs.
 */
import { type EncodedField, findFieldValue, readFields } from '../encoded-fields.ts';
import { readTenant, readWriter } from '../provenance.ts';
import * as spanTags from '../span-tags.ts';
import type { Scope } from '../walk.ts';
import { concatBytes, WireReader } from '../wire.ts';
import { placeholderKeyValue, unsampledKeyValue } from './placeholder.ts';
import {
  addSeverityNames,
  encodeEventAttribute,
  encodeTaggedBytes,
  readEventAttributes,
  recordWriterKey,
} from './record-event.ts';
import { compareByteArrays, compareOrigins, type RecordOrigin, RecordOrigins } from './record-origins.ts';
import { mergeRepeatedExceptions } from './repeated-exceptions.ts';
import { encodeScopedSpans, type ScopedSpans, splitByScope } from './scoped-spans.ts';
import {
  isRecordScope,
  mayHaveRecords,
  missingSpanId,
  storedRecordTags,
  withoutRecordMarker,
} from './stored-record.ts';

export interface JoinedSpan {
  readonly scope: Scope;
  readonly span: Uint8Array;
  /** Ordered by time. The span's own fields end where the first record starts. */
  readonly records: readonly JoinedRecord[];
}

export interface JoinedRecord {
  readonly origin: RecordOrigin;
  /** The record in its stored form. */
  readonly bytes: Uint8Array;
  readonly timeNs: bigint;
  /** The bounds of the record's `events` field in the joined span. */
  readonly start: number;
  readonly end: number;
}

interface StoredRecord {
  readonly origin: RecordOrigin;
  readonly bytes: Uint8Array;
  readonly timeNs: bigint;
  readonly observedNs: bigint;
  /** The offset of the start time field. */
  readonly timeOffset: number;
}

interface SpanRecords {
  records: StoredRecord[];
  isSorted: boolean;
  hasSpan: boolean;
}

/** The memory for one record, in addition to its bytes. */
const recordOverheadBytes = 400;
const timeFieldBytes = 9;
const sampledFlag = 1;
/** How much larger than its records the output of a join may grow because spans share an ID. */
const maxRepeatedBytes = 32 * 1024 * 1024;

const noBytes = new Uint8Array(0);
/** A single-byte encoding maps different bytes to different strings. */
const keyDecoder = new TextDecoder('latin1');
/** The key includes the tenant, so that no tenant can add events to another's span. */
const toSpanKey = (traceId: Uint8Array, spanId: Uint8Array, tenant: string): string =>
  keyDecoder.decode(traceId) + keyDecoder.decode(spanId) + tenant;

const findValue = (fields: readonly EncodedField[], tag: number): Uint8Array => findFieldValue(fields, tag) ?? noBytes;
const findIds = (fields: readonly EncodedField[]): [traceId: Uint8Array, spanId: Uint8Array] => [
  findValue(fields, spanTags.traceIdTag),
  findValue(fields, spanTags.spanIdTag),
];
const encodeTime = (tag: number, { bytes, timeOffset }: StoredRecord): Uint8Array =>
  concatBytes([Uint8Array.of(tag), bytes.subarray(timeOffset + 1, timeOffset + timeFieldBytes)]);
const decodeTime = (time: Uint8Array): bigint =>
  time.length === 0 ? 0n : new DataView(time.buffer, time.byteOffset, time.length).getBigUint64(0, true);

export class RecordJoiner {
  readonly #recordsBySpan = new Map<string, SpanRecords>();
  readonly #origins = new RecordOrigins();
  readonly #isForDisplay: boolean;
  #recordBytes = 0;
  #repeatedBytes = 0;

  /**
   * With `mergesExceptions`, a record that repeats an exception event of its span adds only the attributes that the
   * event lacks. That suits display, but not matching, which must see every value.
   */
  constructor({ mergesExceptions }: { readonly mergesExceptions: boolean }) {
    this.#isForDisplay = mergesExceptions;
  }

  get isEmpty(): boolean {
    return this.#recordsBySpan.size === 0;
  }

  /** An estimate of the memory that the joiner retains. */
  get bytes(): number {
    return this.#recordBytes + this.#origins.bytes;
  }

  /** `scope` and `record` are retained, and must not change. */
  add(scope: Scope, record: Uint8Array): void {
    const [origin, fields] = [this.#origins.intern(scope), readFields(record)];
    const stored: StoredRecord = {
      origin,
      bytes: record,
      timeNs: decodeTime(findValue(fields, spanTags.startTimeTag)),
      observedNs: decodeTime(findValue(fields, spanTags.endTimeTag)),
      timeOffset: fields.find(({ tag }) => tag === spanTags.startTimeTag)?.fieldOffset ?? record.length,
    };
    const key = toSpanKey(...findIds(fields), origin.tenant);
    const entry = this.#recordsBySpan.get(key);
    if (entry === undefined) this.#recordsBySpan.set(key, { records: [stored], isSorted: true, hasSpan: false });
    else {
      entry.records.push(stored);
      entry.isSorted = false;
    }
    this.#recordBytes += record.length + recordOverheadBytes;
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

  /**
   * Returns the span followed by the events of its records, or null if it has no records. Spans that share an ID each
   * get its records, up to `maxRepeatedBytes`. Beyond that, only the first does, and the others have no `records`.
   */
  join(scope: Scope, span: Uint8Array, traceId: Uint8Array, spanId: Uint8Array): JoinedSpan | null {
    const entry = this.#recordsBySpan.get(toSpanKey(traceId, spanId, readTenant(scope)));
    if (entry === undefined) return null;
    if (entry.hasSpan && this.#repeatedBytes > this.#recordBytes + maxRepeatedBytes)
      return { scope, span, records: [] };
    const joined = this.#append(scope, span, sortRecords(entry));
    if (entry.hasSpan)
      this.#repeatedBytes += joined.span.length - span.length + entry.records.length * recordOverheadBytes;
    entry.hasSpan = true;
    return joined;
  }

  /** Prepares for another pass over the same spans, which would otherwise appear to share their IDs. */
  rewind(): void {
    this.#repeatedBytes = 0;
    for (const entry of this.#recordsBySpan.values()) entry.hasSpan = false;
  }

  #append(scope: Scope, storedSpan: Uint8Array, records: readonly StoredRecord[]): JoinedSpan {
    const writer = readWriter(scope);
    const events = records.map((record) => this.#encodeEvent(record, writer));
    // Merging would credit the span's writer with the attributes of another.
    const { span, absorbed } = this.#isForDisplay
      ? mergeRepeatedExceptions(
          storedSpan,
          events.map((event, position) => (records[position]?.origin.writer === writer ? event : null)),
        )
      : { span: storedSpan, absorbed: null };
    const [chunks, joinedRecords] = [[span], [] as JoinedRecord[]];
    let start = span.length;
    for (const [position, { origin, bytes, timeNs }] of records.entries()) {
      if (absorbed?.has(position) === true) continue;
      const field = encodeTaggedBytes(spanTags.eventsTag, events[position] as Uint8Array);
      chunks.push(field);
      joinedRecords.push({ origin, bytes, timeNs, start, end: start + field.length });
      start += field.length;
    }
    return { scope, span: concatBytes(chunks), records: joinedRecords };
  }

  #encodeEvent(record: StoredRecord, spanWriter: string | null): Uint8Array {
    const fields = readFields(record.bytes);
    const [stored, severity] = [findValue(fields, spanTags.eventsTag), findFieldValue(fields, spanTags.kindTag)];
    const event = addSeverityNames(
      stored[0] === spanTags.eventTimeTag ? stored : concatBytes([encodeTime(spanTags.eventTimeTag, record), stored]),
      severity === undefined ? 0 : new WireReader(severity).readUint32(),
      this.#isForDisplay ? 'display' : 'matching',
    );
    const { writer } = record.origin;
    // The last occurrence of a key wins, so a record cannot name another writer.
    const namesWriter =
      this.#isForDisplay &&
      (writer !== spanWriter || (writer !== null && readEventAttributes(stored).has(recordWriterKey)));
    return namesWriter ? concatBytes([event, encodeEventAttribute(recordWriterKey, writer ?? '')]) : event;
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
        joinedSpans.push(this.join(scope, span, ...findIds(readFields(span)))?.span ?? span);
        yield;
      }
      groups.push({ scope, spans: joinedSpans });
    }
    const placeholdersByScope = new Map<Scope, Uint8Array[]>();
    for (const { scope, span } of isLast ? this.createPlaceholders() : []) {
      const spans = placeholdersByScope.get(scope) ?? [];
      placeholdersByScope.set(scope, spans);
      spans.push(span);
      yield;
    }
    for (const [scope, spans] of placeholdersByScope) groups.push({ scope: withoutRecordMarker(scope), spans });
    return yield* encodeScopedSpans(groups);
  }

  /**
   * Returns one span for each span ID that has records but has not been passed to `join`, for example because its
   * process crashed. The span covers the times of its records, and has the scope of the first record, including
   * `recordScopeMarker`. Records without a span ID get one span per resource.
   */
  *createPlaceholders(): Generator<JoinedSpan, void, void> {
    for (const key of [...this.#recordsBySpan.keys()].toSorted()) {
      const entry = this.#recordsBySpan.get(key) as SpanRecords;
      if (entry.hasSpan) continue;
      const records = sortRecords(entry);
      const [traceId, spanId] = findIds(readFields((records[0] as StoredRecord).bytes));
      if (compareByteArrays(spanId, missingSpanId) !== 0) {
        yield this.#createPlaceholder(traceId, spanId, 'missing span', records);
        continue;
      }
      const recordsByResource = Map.groupBy(records, ({ origin }) => origin.scope.resourceBytes);
      for (const [index, resourceRecords] of [...recordsByResource.values()].entries()) {
        // Clients identify spans by ID, so the IDs count down from `missingSpanId`.
        const uniqueId = missingSpanId.slice();
        new DataView(uniqueId.buffer).setUint32(4, 0xff_ff_ff_ff - index);
        yield this.#createPlaceholder(traceId, uniqueId, 'log records without a span', resourceRecords);
      }
    }
  }

  /** `records` must be sorted and not empty. */
  #createPlaceholder(
    traceId: Uint8Array,
    spanId: Uint8Array,
    name: string,
    records: readonly StoredRecord[],
  ): JoinedSpan {
    const [first, last] = [records[0], records.at(-1)] as [StoredRecord, StoredRecord];
    const span = concatBytes([
      encodeTaggedBytes(spanTags.traceIdTag, traceId),
      encodeTaggedBytes(spanTags.spanIdTag, spanId),
      encodeTaggedBytes(spanTags.nameTag, new TextEncoder().encode(name)),
      encodeTime(spanTags.startTimeTag, first),
      encodeTime(spanTags.endTimeTag, last),
      encodeTaggedBytes(spanTags.attributesTag, placeholderKeyValue),
      records.some(isSampled) ? noBytes : encodeTaggedBytes(spanTags.attributesTag, unsampledKeyValue),
    ]);
    return this.#append(first.origin.scope, span, records);
  }
}

const isSampled = ({ bytes }: StoredRecord): boolean =>
  ((findValue(readFields(bytes), storedRecordTags.flags)[0] ?? 0) & sampledFlag) !== 0;

/** Joins all pages of a lookup that includes stored records. Pages without any are returned unchanged. */
export function* joinRecords(pages: readonly Uint8Array[]): Generator<void, Uint8Array[], void> {
  const joiner = new RecordJoiner({ mergesExceptions: true });
  for (const page of pages) yield* joiner.addAll(page);
  const joinedPages: Uint8Array[] = [];
  for (const [index, page] of pages.entries())
    joinedPages.push(yield* joiner.joinAll(page, { isLast: index === pages.length - 1 }));
  return joinedPages;
}

/** Returns 0 for a retry (rule C4 in docs/protocol.md). The start time is skipped: it may be the time of receipt. */
function compareIdentities(a: StoredRecord, b: StoredRecord): number {
  const length = Math.min(a.bytes.length, b.bytes.length);
  for (let offset = 0; offset < length; offset += offset === a.timeOffset ? timeFieldBytes : 1)
    if (a.bytes[offset] !== b.bytes[offset]) return (a.bytes[offset] as number) - (b.bytes[offset] as number);
  return a.bytes.length - b.bytes.length || compareOrigins(a.origin, b.origin);
}

const compareTimes = (a: StoredRecord, b: StoredRecord): number =>
  Number(a.timeNs - b.timeNs || a.observedNs - b.observedNs);

/**
 * Removes retries, and orders by time. Records with the same time keep the order in which they were observed, because
 * some instrumentations give all messages of a prompt the same time.
 */
function sortRecords(entry: SpanRecords): readonly StoredRecord[] {
  if (!entry.isSorted)
    entry.records = entry.records
      .toSorted((a, b) => compareIdentities(a, b) || compareTimes(a, b))
      .filter((record, index, all) => index === 0 || compareIdentities(all[index - 1] as StoredRecord, record) !== 0)
      .toSorted(compareTimes);
  entry.isSorted = true;
  return entry.records;
}

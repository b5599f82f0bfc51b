/**
 * Decodes the protobuf pages of a trace into columns: one typed array per field, and no object per span. 100,000 spans
 * need only a few megabytes, and can be transferred from the worker to the page without copying.
 *
 * A span that appears on two pages is stored once.
 */
import { canHavePeerAddress } from '../../src/otlp/address-keys.ts';
import { placeholderKeyValue } from '../../src/otlp/logs/placeholder.ts';
import {
  attributesTag,
  endTimeTag,
  eventsTag,
  kindTag,
  nameTag,
  parentSpanIdTag,
  spanIdTag,
  startTimeTag,
  statusCodeTag,
  statusTag,
} from '../../src/otlp/span-tags.ts';
import { makeTag, WireReader, wireTypes } from '../../src/otlp/wire.ts';
import { findCalledAddress } from './called-address.ts';
import { findLastField, scanFields } from './protobuf-fields.ts';
import { bytesEqual, StringTable } from './string-table.ts';

const makeBytesTag = (field: number): number => makeTag(field, wireTypes.bytes);
/**
 * The tag shared by `resource_spans` of TracesData, `resource` of ResourceSpans, `scope` of ScopeSpans, `attributes` of
 * Resource, and `key` of KeyValue.
 */
export const field1Tag = makeBytesTag(1);
/** The tag shared by `scope_spans` of ResourceSpans, `spans` of ScopeSpans, and `value` of KeyValue. */
export const field2Tag = makeBytesTag(2);
/** The field number that SDKs from 2022 and earlier use for `scope_spans`. */
const legacyScopeSpansTag = makeBytesTag(1000);

export const spanKindNames = ['', 'internal', 'server', 'client', 'producer', 'consumer'] as const;
export const isClient = (kind: number): boolean => spanKindNames[kind] === 'client';
export const isConsumer = (kind: number): boolean => spanKindNames[kind] === 'consumer';

/** The byte ranges of a span's resource and scope within its page. */
export interface SpanEnvelope {
  readonly page: Uint8Array;
  /** String ID of the service name. */
  readonly service: number;
  /** The offset of the ResourceSpans message, which starts with the tenant and writer. */
  readonly start: number;
  readonly resource: readonly [start: number, end: number];
  readonly scope: readonly [start: number, end: number];
}

const serviceNameKey = new TextEncoder().encode('service.name');

/** Each column has one element per span. Elements from `count` on are unused capacity. */
const columnNames = [
  // Index into `envelopes`.
  'envelope',
  // The byte range of the encoded span within its page.
  'start',
  'end',
  'name',
  // String ID of the called address, or 0 if there is none.
  'address',
  'kind',
  'status',
  'isPlaceholder',
  'eventCount',
  'idHigh',
  'idLow',
  // Both halves are 0 if the span has no parent.
  'parentHigh',
  'parentLow',
  'startHigh',
  'startLow',
  'endHigh',
  'endLow',
  // Hash chain: 1 + the index of the previous span in the same slot, or 0 at the end of the chain.
  'previousInSlot',
] as const;
type ColumnName = (typeof columnNames)[number];
type Columns = Record<ColumnName, Uint32Array<ArrayBuffer>>;

const createColumns = (createColumn: (name: ColumnName) => Uint32Array<ArrayBuffer>): Columns =>
  Object.fromEntries(columnNames.map((name) => [name, createColumn(name)])) as Columns;

const initialCapacity = 4_096;
const slotCount = 2 ** 16;
/** Random multipliers prevent hash flooding with crafted span IDs. */
const [factorHigh = 1, factorLow = 1] = crypto.getRandomValues(new Uint32Array(2)).map((random) => random | 1);
const hashToSlot = (high: number, low: number): number =>
  (Math.imul(high, factorHigh) + Math.imul(low, factorLow)) >>> 16;

export class SpanColumnTable {
  readonly strings = new StringTable();
  readonly envelopes: SpanEnvelope[] = [];
  #columns = createColumns(() => new Uint32Array(initialCapacity));
  #count = 0;
  /** The head of each hash chain: 1 + the index of the slot's latest span, or 0 if the slot is empty. */
  readonly #slotHeads = new Uint32Array(slotCount);

  get count(): number {
    return this.#count;
  }

  /** The arrays may be reallocated when spans are added. */
  get arrays(): Readonly<Columns> {
    return this.#columns;
  }

  /** Adds the spans of a page, which must not be modified afterward. Throws `WireError` if the page is malformed. */
  addPage(page: Uint8Array): void {
    for (const _ of this.addIncrementally(page));
  }

  /** Like `addPage`, but yields after every 1,000 spans. */
  *addIncrementally(page: Uint8Array): Generator<void, void, void> {
    for (const resourceSpans of scanFields(new WireReader(page), field1Tag))
      yield* this.#addResource(page, resourceSpans);
  }

  /** Returns the first span with this ID, or -1. */
  findById(high: number, low: number): number {
    const { idHigh, idLow, previousInSlot } = this.#columns;
    let firstSpan = -1;
    for (
      let chainLink = this.#slotHeads[hashToSlot(high, low)] as number;
      chainLink !== 0;
      chainLink = previousInSlot[chainLink - 1] as number
    )
      if (idHigh[chainLink - 1] === high && idLow[chainLink - 1] === low) firstSpan = chainLink - 1;
    return firstSpan;
  }

  *#addResource(page: Uint8Array, [start, end]: readonly [number, number]): Generator<void, void, void> {
    const resource = findLastField(new WireReader(page, start, end), field1Tag);
    const service = this.#readServiceName(page, resource);
    for (const tag of [field2Tag, legacyScopeSpansTag])
      for (const [scopeStart, scopeEnd] of scanFields(new WireReader(page, start, end), tag)) {
        const scope = findLastField(new WireReader(page, scopeStart, scopeEnd), field1Tag);
        const envelope = this.envelopes.push({ page, service, start, resource, scope }) - 1;
        for (const [spanStart, spanEnd] of scanFields(new WireReader(page, scopeStart, scopeEnd), field2Tag)) {
          this.#addSpan(envelope, page, spanStart, spanEnd);
          if (this.count % 1_000 === 0) yield;
        }
      }
  }

  /** Returns the string ID of `service.name`, or that of the empty string if the attribute is missing. */
  #readServiceName(page: Uint8Array, resource: readonly [number, number]): number {
    let nameRange: readonly [number, number] = [0, 0];
    for (const [start, end] of scanFields(new WireReader(page, ...resource), field1Tag)) {
      const [keyStart, keyEnd] = findLastField(new WireReader(page, start, end), field1Tag);
      if (bytesEqual(serviceNameKey, page, keyStart, keyEnd))
        nameRange = findLastField(
          new WireReader(page, ...findLastField(new WireReader(page, start, end), field2Tag)),
          field1Tag,
        );
    }
    return this.strings.intern(page, ...nameRange);
  }

  #addSpan(envelope: number, page: Uint8Array, start: number, end: number): void {
    // Hot path: plain variables avoid allocations for each span.
    const reader = new WireReader(page, start, end);
    let idHigh = 0;
    let idLow = 0;
    let parentHigh = 0;
    let parentLow = 0;
    let nameStart = 0;
    let nameEnd = 0;
    let kind = 0;
    let status = 0;
    let isPlaceholder = false;
    let eventCount = 0;
    let startHigh = 0;
    let startLow = 0;
    let endHigh = 0;
    let endLow = 0;
    while (reader.offset < end) {
      const tag = reader.readTag();
      if (tag === attributesTag) {
        const length = reader.readLength();
        if (length === placeholderKeyValue.length)
          isPlaceholder ||= bytesEqual(placeholderKeyValue, page, reader.offset, reader.offset + length);
        reader.advance(length);
      } else if (tag === spanIdTag) {
        const length = reader.readLength();
        if (length === spanIdSizeBytes) {
          idHigh = readUint32BigEndian(page, reader.offset);
          idLow = readUint32BigEndian(page, reader.offset + 4);
        }
        reader.advance(length);
      } else if (tag === parentSpanIdTag) {
        const length = reader.readLength();
        if (length === spanIdSizeBytes) {
          parentHigh = readUint32BigEndian(page, reader.offset);
          parentLow = readUint32BigEndian(page, reader.offset + 4);
        }
        reader.advance(length);
      } else if (tag === nameTag) {
        const length = reader.readLength();
        nameStart = reader.offset;
        reader.advance(length);
        nameEnd = reader.offset;
      } else if (tag === kindTag) kind = reader.readUint32();
      else if (tag === startTimeTag) {
        reader.readFixed64();
        startHigh = reader.high;
        startLow = reader.low;
      } else if (tag === endTimeTag) {
        reader.readFixed64();
        endHigh = reader.high;
        endLow = reader.low;
      } else if (tag === statusTag) {
        const length = reader.readLength();
        status = readStatusCode(new WireReader(page, reader.offset, reader.offset + length));
        reader.advance(length);
      } else {
        if (tag === eventsTag) eventCount += 1;
        reader.skip(tag);
      }
    }
    const slot = hashToSlot(idHigh, idLow);
    const previousInSlot = this.#slotHeads[slot] as number;
    const columns = this.#columns;
    for (let chainLink = previousInSlot; chainLink !== 0; chainLink = columns.previousInSlot[chainLink - 1] as number)
      if (
        columns.idHigh[chainLink - 1] === idHigh &&
        columns.idLow[chainLink - 1] === idLow &&
        this.#hasSameBytes(chainLink - 1, page, start, end)
      )
        return;
    const target = this.#count === columns.start.length ? this.#grow() : columns;
    const span = this.#count;
    this.#count += 1;
    this.#slotHeads[slot] = this.#count;
    target.previousInSlot[span] = previousInSlot;
    target.envelope[span] = envelope;
    target.start[span] = start;
    target.end[span] = end;
    target.name[span] = this.strings.intern(page, nameStart, nameEnd);
    target.address[span] = canHavePeerAddress(kind)
      ? this.strings.intern(page, ...findCalledAddress(new WireReader(page, start, end), kind))
      : 0;
    target.kind[span] = kind < spanKindNames.length ? kind : 0;
    target.status[span] = status;
    target.isPlaceholder[span] = isPlaceholder ? 1 : 0;
    target.eventCount[span] = eventCount;
    target.idHigh[span] = idHigh;
    target.idLow[span] = idLow;
    target.parentHigh[span] = parentHigh;
    target.parentLow[span] = parentLow;
    target.startHigh[span] = startHigh;
    target.startLow[span] = startLow;
    target.endHigh[span] = endHigh;
    target.endLow[span] = endLow;
  }

  #grow(): Columns {
    const oldColumns = this.#columns;
    this.#columns = createColumns((name) => {
      const column = new Uint32Array(oldColumns[name].length * 2);
      column.set(oldColumns[name]);
      return column;
    });
    return this.#columns;
  }

  #hasSameBytes(existingSpan: number, page: Uint8Array, start: number, end: number): boolean {
    const { envelope, start: startOffsets, end: endOffsets } = this.#columns;
    const existingPage = (this.envelopes[envelope[existingSpan] as number] as SpanEnvelope).page;
    return bytesEqual(existingPage.subarray(startOffsets[existingSpan], endOffsets[existingSpan]), page, start, end);
  }
}

function readStatusCode(reader: WireReader): number {
  let code = 0;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === statusCodeTag) code = reader.readUint32();
    else reader.skip(tag);
  }
  return code;
}

const spanIdSizeBytes = 8;

const readUint32BigEndian = (bytes: Uint8Array, offset: number): number =>
  (((bytes[offset] as number) << 24) |
    ((bytes[offset + 1] as number) << 16) |
    ((bytes[offset + 2] as number) << 8) |
    (bytes[offset + 3] as number)) >>>
  0;

/**
 * Reads the protobuf pages of a trace into columns: one array per fact, and no object per span. So 100,000 spans take
 * some MB, and go from the worker to the page without being copied.
 *
 * A span that is on two pages counts once.
 */
import { hasAddress } from '../../src/otlp/address-keys.ts';
import { tagOf, WireReader, wireTypes } from '../../src/otlp/wire.ts';
import { findCalledAddress } from './called-address.ts';
import { findLastField, scanFields } from './protobuf-fields.ts';
import { isSame, Texts } from './texts.ts';

const bytesTag = (field: number): number => tagOf(field, wireTypes.bytes);
/** `resource_spans` of TracesData, `resource` of ResourceSpans, `scope` of ScopeSpans, `attributes` of Resource, `key` of KeyValue. */
const first = bytesTag(1);
/** `scope_spans` of ResourceSpans, `spans` of ScopeSpans, `value` of KeyValue, `span_id`, `message` of Status. */
const second = bytesTag(2);
const parentTag = bytesTag(4);
const nameTag = bytesTag(5);
const attributesTag = bytesTag(9);
const kindTag = tagOf(6, wireTypes.varint);
const startTag = tagOf(7, wireTypes.fixed64);
const endTag = tagOf(8, wireTypes.fixed64);
const statusTag = bytesTag(15);
const statusCodeTag = tagOf(3, wireTypes.varint);
/** `scope_spans` as SDKs of 2022 and earlier call them. */
const oldScopeSpansTag = bytesTag(1000);

export const kinds = ['', 'internal', 'server', 'client', 'producer', 'consumer'] as const;
export const isClient = (kind: number): boolean => kinds[kind] === 'client';
export const isConsumer = (kind: number): boolean => kinds[kind] === 'consumer';

/** Where the resource and the scope of a span are in its page. */
export interface Envelope {
  readonly page: Uint8Array;
  readonly service: number;
  readonly resource: readonly [start: number, end: number];
  readonly scope: readonly [start: number, end: number];
}

const serviceNameKey = new TextEncoder().encode('service.name');

/** An element for each span. Whoever reads a column ignores what is behind `count`. */
const columnNames = [
  'envelope',
  'start',
  'end',
  'name',
  // The number of the text of what the span called; 0: it does not say.
  'address',
  'kind',
  'status',
  'idHigh',
  'idLow',
  // 0 and 0: the span has no parent.
  'parentHigh',
  'parentLow',
  'startHigh',
  'startLow',
  'endHigh',
  'endLow',
  // 1 + the span before it with the same `slotOf`; 0: there is none.
  'before',
] as const;
type ColumnName = (typeof columnNames)[number];
type Columns = Record<ColumnName, Uint32Array<ArrayBuffer>>;

const columnsWith = (make: (name: ColumnName) => Uint32Array<ArrayBuffer>): Columns =>
  Object.fromEntries(columnNames.map((name) => [name, make(name)])) as Columns;

const roomAtFirst = 4_096;
const slots = 2 ** 16;
/** Random, so that nobody can make a trace whose ids all share a slot. */
const [factorHigh = 1, factorLow = 1] = crypto.getRandomValues(new Uint32Array(2)).map((random) => random | 1);
const slotOf = (high: number, low: number): number => (Math.imul(high, factorHigh) + Math.imul(low, factorLow)) >>> 16;

export class SpanColumns {
  readonly texts = new Texts();
  readonly envelopes: Envelope[] = [];
  #columns = columnsWith(() => new Uint32Array(roomAtFirst));
  #count = 0;
  /** 1 + the last span of each slot; 0: there is none. */
  readonly #last = new Uint32Array(slots);

  get count(): number {
    return this.#count;
  }

  /** They are replaced when spans are added. */
  get of(): Readonly<Columns> {
    return this.#columns;
  }

  /** Adds the spans of a page. The page must stay as it is. Throws WireError if it is damaged. */
  add(page: Uint8Array): void {
    for (const _ of this.adding(page));
  }

  /** The same, with a pause after every thousand spans. */
  *adding(page: Uint8Array): Generator<void, void, void> {
    for (const resourceSpans of scanFields(new WireReader(page), first)) yield* this.#addResource(page, resourceSpans);
  }

  /** The first span with this id, or -1. */
  find(high: number, low: number): number {
    const { idHigh, idLow, before } = this.#columns;
    let found = -1;
    for (let next = this.#last[slotOf(high, low)] as number; next !== 0; next = before[next - 1] as number)
      if (idHigh[next - 1] === high && idLow[next - 1] === low) found = next - 1;
    return found;
  }

  *#addResource(page: Uint8Array, [start, end]: readonly [number, number]): Generator<void, void, void> {
    const resource = findLastField(new WireReader(page, start, end), first);
    const service = this.#serviceIn(page, resource);
    for (const tag of [second, oldScopeSpansTag])
      for (const [scopeStart, scopeEnd] of scanFields(new WireReader(page, start, end), tag)) {
        const scope = findLastField(new WireReader(page, scopeStart, scopeEnd), first);
        const envelope = this.envelopes.push({ page, service, resource, scope }) - 1;
        for (const [from, to] of scanFields(new WireReader(page, scopeStart, scopeEnd), second)) {
          this.#addSpan(envelope, page, from, to);
          if (this.count % 1_000 === 0) yield;
        }
      }
  }

  /** The number of the text of `service.name`. Without one it is the empty text. */
  #serviceIn(page: Uint8Array, resource: readonly [number, number]): number {
    let service: readonly [number, number] = [0, 0];
    for (const [start, end] of scanFields(new WireReader(page, ...resource), first)) {
      const [keyStart, keyEnd] = findLastField(new WireReader(page, start, end), first);
      if (isSame(serviceNameKey, page, keyStart, keyEnd))
        service = findLastField(
          new WireReader(page, ...findLastField(new WireReader(page, start, end), second)),
          first,
        );
    }
    return this.texts.numberOf(page, ...service);
  }

  #addSpan(envelope: number, page: Uint8Array, start: number, end: number): void {
    // One statement for each value: this runs for every span.
    const reader = new WireReader(page, start, end);
    let idHigh = 0;
    let idLow = 0;
    let parentHigh = 0;
    let parentLow = 0;
    let nameStart = 0;
    let nameEnd = 0;
    let kind = 0;
    let status = 0;
    let startHigh = 0;
    let startLow = 0;
    let endHigh = 0;
    let endLow = 0;
    while (reader.at < end) {
      const tag = reader.readTag();
      if (tag === attributesTag) reader.advance(reader.readLength());
      else if (tag === second) {
        const length = reader.readLength();
        if (length === idLength) {
          idHigh = bigEndian(page, reader.at);
          idLow = bigEndian(page, reader.at + 4);
        }
        reader.advance(length);
      } else if (tag === parentTag) {
        const length = reader.readLength();
        if (length === idLength) {
          parentHigh = bigEndian(page, reader.at);
          parentLow = bigEndian(page, reader.at + 4);
        }
        reader.advance(length);
      } else if (tag === nameTag) {
        const length = reader.readLength();
        nameStart = reader.at;
        reader.advance(length);
        nameEnd = reader.at;
      } else if (tag === kindTag) kind = reader.readUint32();
      else if (tag === startTag) {
        reader.readFixed64();
        startHigh = reader.high;
        startLow = reader.low;
      } else if (tag === endTag) {
        reader.readFixed64();
        endHigh = reader.high;
        endLow = reader.low;
      } else if (tag === statusTag) {
        const length = reader.readLength();
        status = statusCodeIn(new WireReader(page, reader.at, reader.at + length));
        reader.advance(length);
      } else reader.skip(tag);
    }
    const slot = slotOf(idHigh, idLow);
    const before = this.#last[slot] as number;
    const columns = this.#columns;
    for (let next = before; next !== 0; next = columns.before[next - 1] as number)
      if (
        columns.idHigh[next - 1] === idHigh &&
        columns.idLow[next - 1] === idLow &&
        this.#isSpan(next - 1, page, start, end)
      )
        return;
    const into = this.#count === columns.start.length ? this.#grow() : columns;
    const span = this.#count;
    this.#count += 1;
    this.#last[slot] = this.#count;
    into.before[span] = before;
    into.envelope[span] = envelope;
    into.start[span] = start;
    into.end[span] = end;
    into.name[span] = this.texts.numberOf(page, nameStart, nameEnd);
    into.address[span] = hasAddress(kind)
      ? this.texts.numberOf(page, ...findCalledAddress(new WireReader(page, start, end), kind))
      : 0;
    into.kind[span] = kind < kinds.length ? kind : 0;
    into.status[span] = status;
    into.idHigh[span] = idHigh;
    into.idLow[span] = idLow;
    into.parentHigh[span] = parentHigh;
    into.parentLow[span] = parentLow;
    into.startHigh[span] = startHigh;
    into.startLow[span] = startLow;
    into.endHigh[span] = endHigh;
    into.endLow[span] = endLow;
  }

  #grow(): Columns {
    const before = this.#columns;
    this.#columns = columnsWith((name) => {
      const column = new Uint32Array(before[name].length * 2);
      column.set(before[name]);
      return column;
    });
    return this.#columns;
  }

  #isSpan(known: number, page: Uint8Array, start: number, end: number): boolean {
    const { envelope, start: from, end: to } = this.#columns;
    const its = (this.envelopes[envelope[known] as number] as Envelope).page;
    return isSame(its.subarray(from[known], to[known]), page, start, end);
  }
}

function statusCodeIn(reader: WireReader): number {
  let code = 0;
  while (reader.at < reader.end) {
    const tag = reader.readTag();
    if (tag === statusCodeTag) code = reader.readUint32();
    else reader.skip(tag);
  }
  return code;
}

const idLength = 8;

const bigEndian = (bytes: Uint8Array, at: number): number =>
  (((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)) >>>
  0;

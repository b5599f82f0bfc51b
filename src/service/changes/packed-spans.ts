/**
 * Keeps of each span what the watcher needs to know, as bytes, until its trace is complete. Objects would live so long that V8 moves
 * them to the old part of its heap, and only a full collection, many minutes later, would free them. The buffers are used again.
 *
 * A record: start and duration in ms, the ids of the span and its parent, kind, flags, length of the name, length of the record, the
 * name, and the attributes, each after its length.
 */
import { nsPerMsNumber } from '../../common/units.ts';
import { addressKeys, rankAddress } from '../../otlp/address-keys.ts';
import { spanIdBytes, statusCode } from '../../otlp/constants.ts';
import { hasBytesAt } from '../../query/filter/string-predicates.ts';
import type { StoredSpan } from '../../query/scan/block-spans.ts';
import { addText, isShort } from './attribute-texts.ts';
import {
  type Attribute,
  isCall,
  isRequest,
  isServed,
  noParent,
  type Place,
  unknownParent,
  type WatchedSpan,
} from './watched-span.ts';

const at = {
  start: 0,
  took: 8,
  id: 16,
  parent: 24,
  kind: 32,
  flags: 36,
  nameLength: 40,
  length: 44,
  name: 48,
} as const;
const hasFailedFlag = 1;
const isRootFlag = 2;
const chunkBytes = 16_384;
const bytesMax = 8 * 1024 * 1024;
const none: ReadonlyMap<string, string> = new Map();

/** Clients of Zipkin use one id for both sides of a call. */
const sideOf = (id: string, isOfServer: boolean): string => (isOfServer ? `${id}\0` : id);

export class PackedSpans {
  /** The oldest first. A larger record has a chunk of its own. */
  readonly #chunks: Buffer[] = [];
  readonly #spare: Buffer[] = [];
  /** The number of the first chunk. */
  #first = 0;
  /** Bytes used of the last chunk. */
  #used = 0;
  /** Of the span that is added. */
  readonly #attributes: number[] = [];
  #bytes = 0;

  /** The oldest records have to go. */
  get isFull(): boolean {
    return this.#bytes > bytesMax;
  }

  /** The place of the next record, or one before it. */
  get end(): number {
    return (this.#first + Math.max(0, this.#chunks.length - 1)) * chunkBytes;
  }

  /** Returns the place of the record. Later ones have higher places. */
  add({ bytes, fields }: StoredSpan): number {
    const { kind, nameOffset, attributes, parentSpanIdOffset, spanIdOffset } = fields;
    const isRoot = fields.isRoot(bytes);
    const counts = isCall({ kind }) || isRequest({ kind, parent: isRoot ? noParent : unknownParent });
    const nameLength = counts ? fields.nameLength : 0;
    const length = at.name + nameLength + (counts ? this.#findAttributes({ bytes, fields }) : 0);
    const { chunk, start } = this.#room(length);
    chunk.writeDoubleLE((fields.startHigh * 2 ** 32 + fields.startLow) / nsPerMsNumber, start + at.start);
    chunk.writeDoubleLE(fields.durationNs / nsPerMsNumber, start + at.took);
    bytes.copy(chunk, start + at.id, spanIdOffset, spanIdOffset + spanIdBytes);
    // No span has the id 0.
    if (fields.parentSpanIdLength === spanIdBytes)
      bytes.copy(chunk, start + at.parent, parentSpanIdOffset, parentSpanIdOffset + spanIdBytes);
    else chunk.fill(0, start + at.parent, start + at.parent + spanIdBytes);
    chunk.writeInt32LE(kind, start + at.kind);
    const hasFailed = fields.statusCode === statusCode.error;
    chunk.writeInt32LE((hasFailed ? hasFailedFlag : 0) | (isRoot ? isRootFlag : 0), start + at.flags);
    chunk.writeInt32LE(nameLength, start + at.nameLength);
    chunk.writeInt32LE(length, start + at.length);
    bytes.copy(chunk, start + at.name, nameOffset, nameOffset + nameLength);
    let next = start + at.name + nameLength;
    for (const index of counts ? this.#attributes : []) {
      const [from, to] = [attributes.start[index] as number, attributes.end[index] as number];
      chunk[next] = to - from;
      next += 1 + bytes.copy(chunk, next + 1, from, to);
    }
    return (this.#first + this.#chunks.length - 1) * chunkBytes + start;
  }

  /** Those of a request, and the address of a call. Returns the bytes that they take. */
  #findAttributes({ bytes, fields }: Pick<StoredSpan, 'bytes' | 'fields'>): number {
    const { kind, attributes, spanAttributeCount } = fields;
    const { start, end } = attributes;
    this.#attributes.length = 0;
    let length = 0;
    for (let index = 0; index < (spanAttributeCount ?? attributes.length); index += 1) {
      const [from, to] = [start[index] as number, end[index] as number];
      if (!isShort(bytes, from, to) || (isCall({ kind }) && !isAddress(bytes, from))) continue;
      this.#attributes.push(index);
      length += 1 + to - from;
    }
    return length;
  }

  #room(length: number): { readonly chunk: Buffer; readonly start: number } {
    let chunk = this.#chunks.at(-1);
    if (chunk === undefined || this.#used + length > chunk.length) {
      chunk =
        length > chunkBytes
          ? Buffer.allocUnsafeSlow(length)
          : (this.#spare.pop() ?? Buffer.allocUnsafeSlow(chunkBytes));
      this.#chunks.push(chunk);
      this.#bytes += chunk.length;
      this.#used = 0;
    }
    const start = this.#used;
    this.#used += length;
    return { chunk, start };
  }

  /** What tells a span from the others of its trace. */
  sideAt(place: number): string {
    const kind = this.#chunkOf(place).readInt32LE((place % chunkBytes) + at.kind);
    return sideOf(this.#text(place, at.id), isServed({ kind }));
  }

  #text(place: number, field: number): string {
    const start = (place % chunkBytes) + field;
    return this.#chunkOf(place).toString('latin1', start, start + spanIdBytes);
  }

  #chunkOf(place: number): Buffer {
    return this.#chunks[Math.floor(place / chunkBytes) - this.#first] as Buffer;
  }

  /** `numbers`: the spans of the trace, by `sideAt`. */
  read(record: number, place: Place, numbers: ReadonlyMap<string, number>): WatchedSpan {
    const chunk = this.#chunkOf(record);
    const start = record % chunkBytes;
    const kind = chunk.readInt32LE(start + at.kind);
    const flags = chunk.readInt32LE(start + at.flags);
    const attributesAt = start + at.name + chunk.readInt32LE(start + at.nameLength);
    const attributes = attributesIn(chunk, attributesAt, start + chunk.readInt32LE(start + at.length));
    return {
      place,
      name: chunk.toString('utf8', start + at.name, attributesAt),
      kind,
      to: isCall({ kind }) ? findAddress(kind, attributes) : null,
      startMs: chunk.readDoubleLE(start + at.start),
      tookMs: chunk.readDoubleLE(start + at.took),
      hasFailed: (flags & hasFailedFlag) !== 0,
      attributes: isCall({ kind }) ? none : attributes,
      parent: this.#parentOf(record, { kind, isRoot: (flags & isRootFlag) !== 0 }, numbers),
    };
  }

  #parentOf(
    record: number,
    { kind, isRoot }: { readonly kind: number; readonly isRoot: boolean },
    numbers: ReadonlyMap<string, number>,
  ): number {
    const otherSide = isServed({ kind }) ? numbers.get(sideOf(this.#text(record, at.id), false)) : undefined;
    if (otherSide !== undefined) return otherSide;
    if (isRoot) return noParent;
    const parent = this.#text(record, at.parent);
    return numbers.get(sideOf(parent, true)) ?? numbers.get(sideOf(parent, false)) ?? unknownParent;
  }

  /** Forgets the records before a place. */
  forgetBefore(place: number): void {
    for (const first = Math.floor(place / chunkBytes); this.#first < first; this.#first += 1) {
      const chunk = this.#chunks.shift() as Buffer;
      this.#bytes -= chunk.length;
      const hasRoom = this.#bytes + this.#spare.length * chunkBytes < bytesMax;
      if (chunk.length === chunkBytes && hasRoom) this.#spare.push(chunk);
    }
  }
}

function attributesIn(bytes: Buffer, start: number, end: number): ReadonlyMap<string, string> {
  if (start === end) return none;
  const texts = new Map<string, string>();
  for (let next = start; next < end;) {
    const from = next + 1;
    next = from + (bytes[next] as number);
    addText(texts, bytes, from, next);
  }
  return texts;
}

const addressKeyBytes = addressKeys.map((key) => Buffer.from(key));

/** Whether the short KeyValue message at `start` has one of the `addressKeys`. */
function isAddress(bytes: Uint8Array, start: number): boolean {
  const length = bytes[start + 1];
  return addressKeyBytes.some((key) => key.length === length && hasBytesAt(key, bytes, start + 2));
}

/** Returns the attribute that best names the target of a call. */
function findAddress(kind: number, attributes: ReadonlyMap<string, string>): Attribute | null {
  let best: Attribute | null = null;
  let bestRank = Infinity;
  for (const [key, value] of attributes) {
    const rank = rankAddress(kind, key, value) ?? Infinity;
    if (rank < bestRank) [best, bestRank] = [{ key, value }, rank];
  }
  return best;
}

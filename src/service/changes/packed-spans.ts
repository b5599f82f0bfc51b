/**
 * Buffers the span fields that change detection needs, as bytes in reusable chunks, until the trace is complete.
 * Objects would live long enough to be promoted to V8's old generation, where only a full collection, many minutes
 * later, would free them.
 *
 * Record layout: start and duration in ms, span ID, parent ID, kind, flags, name length, record length, name, and
 * length-prefixed attributes. The address of a record is chunk number * chunkBytes + offset.
 */
import { nsPerMsNumber } from '../../common/units.ts';
import { primaryAddressKeys } from '../../otlp/address-keys.ts';
import { spanIdBytes, statusCode } from '../../otlp/constants.ts';
import { findPeerAddress, readPeerAddress } from '../../otlp/peer-address.ts';
import { hasBytesAt } from '../../query/filter/string-predicates.ts';
import type { StoredSpan } from '../../query/spans/block-spans.ts';
import { addShortAttribute, isShortAttribute } from './short-attributes.ts';
import {
  isOutgoingCall,
  isRequest,
  isIncomingCall,
  noParent,
  type WatchedResource,
  unknownParent,
  type WatchedSpan,
} from './watched-span.ts';

const recordLayout = {
  start: 0,
  duration: 8,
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
const maxAllocatedBytes = 8 * 1024 * 1024;
const noAttributes: ReadonlyMap<string, string> = new Map();

/** Zipkin clients use the same span ID for the client and server sides of a call. */
const makeSpanKey = (id: string, isServerSide: boolean): string => (isServerSide ? `${id}\0` : id);

export class PackedSpanBuffer {
  /** Oldest first. A record larger than `chunkBytes` gets a dedicated chunk. */
  readonly #chunks: Buffer[] = [];
  readonly #freeChunks: Buffer[] = [];
  #firstChunkNumber = 0;
  /** The number of bytes used in the last chunk. */
  #usedBytes = 0;
  /** Scratch space for the attribute indexes of the span being added. */
  readonly #selectedAttributeIndexes: number[] = [];
  #allocatedBytes = 0;

  /** True if the oldest records must be released. */
  get isFull(): boolean {
    return this.#allocatedBytes > maxAllocatedBytes;
  }

  /** A lower bound on the address of the next record. */
  get endAddress(): number {
    return (this.#firstChunkNumber + Math.max(0, this.#chunks.length - 1)) * chunkBytes;
  }

  /** Returns the address of the record. Addresses increase monotonically. */
  add({ bytes, fields }: StoredSpan): number {
    const { kind, nameOffset, attributes, parentSpanIdOffset, spanIdOffset } = fields;
    const isRoot = fields.isRoot(bytes);
    const isCounted = isOutgoingCall({ kind }) || isRequest({ kind, parent: isRoot ? noParent : unknownParent });
    const nameLength = isCounted ? fields.nameLength : 0;
    const length = recordLayout.name + nameLength + (isCounted ? this.#selectAttributes({ bytes, fields }) : 0);
    const { chunk, start } = this.#allocate(length);
    chunk.writeDoubleLE((fields.startHigh * 2 ** 32 + fields.startLow) / nsPerMsNumber, start + recordLayout.start);
    chunk.writeDoubleLE(fields.durationNs / nsPerMsNumber, start + recordLayout.duration);
    bytes.copy(chunk, start + recordLayout.id, spanIdOffset, spanIdOffset + spanIdBytes);
    // A missing parent is stored as zeros, which is not a valid span ID.
    if (fields.parentSpanIdLength === spanIdBytes)
      bytes.copy(chunk, start + recordLayout.parent, parentSpanIdOffset, parentSpanIdOffset + spanIdBytes);
    else chunk.fill(0, start + recordLayout.parent, start + recordLayout.parent + spanIdBytes);
    chunk.writeInt32LE(kind, start + recordLayout.kind);
    const hasFailed = fields.statusCode === statusCode.error;
    chunk.writeInt32LE((hasFailed ? hasFailedFlag : 0) | (isRoot ? isRootFlag : 0), start + recordLayout.flags);
    chunk.writeInt32LE(nameLength, start + recordLayout.nameLength);
    chunk.writeInt32LE(length, start + recordLayout.length);
    bytes.copy(chunk, start + recordLayout.name, nameOffset, nameOffset + nameLength);
    let offset = start + recordLayout.name + nameLength;
    for (const index of isCounted ? this.#selectedAttributeIndexes : []) {
      const [attributeStart, attributeEnd] = [attributes.start[index] as number, attributes.end[index] as number];
      chunk[offset] = attributeEnd - attributeStart;
      offset += 1 + bytes.copy(chunk, offset + 1, attributeStart, attributeEnd);
    }
    return (this.#firstChunkNumber + this.#chunks.length - 1) * chunkBytes + start;
  }

  /**
   * Selects the short attributes of a request, or the peer address attributes of an outgoing call. Returns their
   * packed size.
   */
  #selectAttributes({ bytes, fields }: Pick<StoredSpan, 'bytes' | 'fields'>): number {
    const { kind, attributes, spanAttributeCount } = fields;
    const { start, end } = attributes;
    this.#selectedAttributeIndexes.length = 0;
    let length = 0;
    let hasLongPeerAddress = false;
    for (let index = 0; index < (spanAttributeCount ?? attributes.length); index += 1) {
      const [attributeStart, attributeEnd] = [start[index] as number, end[index] as number];
      if (isOutgoingCall({ kind }) && !hasPeerAddressKey(bytes, attributeStart)) continue;
      if (isShortAttribute(bytes, attributeStart, attributeEnd)) {
        this.#selectedAttributeIndexes.push(index);
        length += 1 + attributeEnd - attributeStart;
      } else hasLongPeerAddress ||= isOutgoingCall({ kind });
    }
    if (!hasLongPeerAddress) return length;
    // The `to:` query condition matches only a span's preferred address. If that one is too long to keep, keep none,
    // because a query for another would find no calls.
    const offset = readPeerAddress(bytes, fields).byteOffset - bytes.byteOffset;
    const containsPeerAddress = (index: number): boolean =>
      (start[index] as number) <= offset && offset < (end[index] as number);
    if (this.#selectedAttributeIndexes.some(containsPeerAddress)) return length;
    this.#selectedAttributeIndexes.length = 0;
    return 0;
  }

  #allocate(length: number): { readonly chunk: Buffer; readonly start: number } {
    let chunk = this.#chunks.at(-1);
    if (chunk === undefined || this.#usedBytes + length > chunk.length) {
      chunk =
        length > chunkBytes
          ? Buffer.allocUnsafeSlow(length)
          : (this.#freeChunks.pop() ?? Buffer.allocUnsafeSlow(chunkBytes));
      this.#chunks.push(chunk);
      this.#allocatedBytes += chunk.length;
      this.#usedBytes = 0;
    }
    const start = this.#usedBytes;
    this.#usedBytes += length;
    return { chunk, start };
  }

  /** Returns the key that identifies the span within its trace. */
  readSpanKey(address: number): string {
    const kind = this.#getChunk(address).readInt32LE((address % chunkBytes) + recordLayout.kind);
    return makeSpanKey(this.#readId(address, recordLayout.id), isIncomingCall({ kind }));
  }

  #readId(address: number, fieldOffset: number): string {
    const start = (address % chunkBytes) + fieldOffset;
    return this.#getChunk(address).toString('latin1', start, start + spanIdBytes);
  }

  #getChunk(address: number): Buffer {
    return this.#chunks[Math.floor(address / chunkBytes) - this.#firstChunkNumber] as Buffer;
  }

  /** `indexByKey` maps the result of `readSpanKey` to the index of each span in the trace. */
  read(address: number, resource: WatchedResource, indexByKey: ReadonlyMap<string, number>): WatchedSpan {
    const chunk = this.#getChunk(address);
    const start = address % chunkBytes;
    const kind = chunk.readInt32LE(start + recordLayout.kind);
    const flags = chunk.readInt32LE(start + recordLayout.flags);
    const attributesOffset = start + recordLayout.name + chunk.readInt32LE(start + recordLayout.nameLength);
    const end = start + chunk.readInt32LE(start + recordLayout.length);
    const attributes = decodeAttributes(chunk, attributesOffset, end);
    return {
      resource,
      name: chunk.toString('utf8', start + recordLayout.name, attributesOffset),
      kind,
      peer: isOutgoingCall({ kind }) ? findPeerAddress(kind, attributes) : null,
      startMs: chunk.readDoubleLE(start + recordLayout.start),
      durationMs: chunk.readDoubleLE(start + recordLayout.duration),
      hasFailed: (flags & hasFailedFlag) !== 0,
      attributes: isOutgoingCall({ kind }) ? noAttributes : attributes,
      parent: this.#findParent(address, { kind, isRoot: (flags & isRootFlag) !== 0 }, indexByKey),
    };
  }

  #findParent(
    address: number,
    { kind, isRoot }: { readonly kind: number; readonly isRoot: boolean },
    indexByKey: ReadonlyMap<string, number>,
  ): number {
    const clientSpanIndex = isIncomingCall({ kind })
      ? indexByKey.get(makeSpanKey(this.#readId(address, recordLayout.id), false))
      : undefined;
    if (clientSpanIndex !== undefined) return clientSpanIndex;
    if (isRoot) return noParent;
    const parentId = this.#readId(address, recordLayout.parent);
    return indexByKey.get(makeSpanKey(parentId, true)) ?? indexByKey.get(makeSpanKey(parentId, false)) ?? unknownParent;
  }

  /** Releases the chunks that lie entirely before `address`. */
  releaseBefore(address: number): void {
    const firstRetainedChunk = Math.floor(address / chunkBytes);
    for (; this.#firstChunkNumber < firstRetainedChunk; this.#firstChunkNumber += 1) {
      const chunk = this.#chunks.shift() as Buffer;
      this.#allocatedBytes -= chunk.length;
      const hasRoom = this.#allocatedBytes + this.#freeChunks.length * chunkBytes < maxAllocatedBytes;
      if (chunk.length === chunkBytes && hasRoom) this.#freeChunks.push(chunk);
    }
  }
}

function decodeAttributes(bytes: Buffer, start: number, end: number): ReadonlyMap<string, string> {
  if (start === end) return noAttributes;
  const attributes = new Map<string, string>();
  for (let offset = start; offset < end;) {
    const attributeStart = offset + 1;
    offset = attributeStart + (bytes[offset] as number);
    addShortAttribute(attributes, bytes, attributeStart, offset);
  }
  return attributes;
}

/** Copying the URL of every call would slow ingest, so calls with only a fallback address are watched together. */
const addressKeyBytes = primaryAddressKeys.map((key) => Buffer.from(key));

/** Whether the KeyValue message at `start` has one of the `primaryAddressKeys`. */
function hasPeerAddressKey(bytes: Uint8Array, start: number): boolean {
  const length = bytes[start + 1];
  return addressKeyBytes.some((key) => key.length === length && hasBytesAt(key, bytes, start + 2));
}

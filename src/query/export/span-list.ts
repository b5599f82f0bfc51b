/**
 * Collects the encoded spans of a page, and keeps those with the lowest keys that fit (see span-chunk.ts). Each task of a
 * worker has a list, and the main thread merges them into its own.
 */
import { KiB } from '../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import { spanHeaderBytes, spanKeyBytes } from '../vector/vector-constants.ts';
import { SortedSpans } from './sorted-spans.ts';
import { keyTimeBytes, type SpanChunk, SpanChunkReader, SpanChunkWriter, type SpanTraits } from './span-chunk.ts';

export interface EncodedSpan extends Omit<SpanTraits, 'origin'> {
  /** Whole lines of text, or a protobuf field. */
  readonly content: Uint8Array;
}

/** `bytes` and `fields` are valid only during the call. */
export type SpanEncoder = (scope: BlockScope, bytes: Buffer, fields: SpanFields) => EncodedSpan;

export interface PageBounds {
  /** The key of the last span of the previous page. */
  readonly after: string | null;
  /** A list briefly holds twice as much. */
  readonly maxBytes: number;
}

export interface CollectedSpans {
  readonly chunks: readonly SpanChunk[];
  /** Spans from this key on belong to later pages. */
  readonly endKey: string | null;
}

/** A chunk is closed once its contents have this size. */
export const spanChunkBytes = 256 * KiB;
/** The memory for the header of one span, and for sorting it. */
const spanOverheadBytes = spanHeaderBytes + 24;

/** Returns the part of `SpanTraits.origin` that follows the span's kind. */
export const formatScopeOrigin = (scope: BlockScope): string => `${readTenant(scope)} ${decodeServiceName(scope)}`;
export const formatOrigin = (kind: number, scopeOrigin: string): string => `${kind} ${scopeOrigin}`;

export class SpanList {
  readonly #bounds: PageBounds;
  readonly #originsByScope = new WeakMap<BlockScope, string>();
  readonly #key = Buffer.alloc(spanKeyBytes);
  /** Receives the spans that are added one by one. */
  readonly #writer = new SpanChunkWriter();
  #chunks: SpanChunk[] = [];
  #chunkBytes = 0;
  #endKey: string | null = null;
  /** The size beyond which the list is truncated. */
  #limitBytes: number;

  constructor(bounds: PageBounds) {
    this.#bounds = bounds;
    this.#limitBytes = 2 * bounds.maxBytes;
  }

  get memoryBytes(): number {
    return this.#chunkBytes + this.#writer.contentBytes + spanOverheadBytes * this.#writer.count;
  }

  /**
   * Encodes the span unless it belongs to another page, and returns whether it was added. A span without content is
   * dropped. Spans with different ordinals are never taken for copies.
   */
  add(scope: BlockScope, bytes: Buffer, fields: SpanFields, encode: SpanEncoder, ordinal = 0): boolean {
    const { startHigh, startLow, traceIdOffset, spanIdOffset, kind } = fields;
    const key = this.#key;
    key.writeUInt32BE(startHigh);
    key.writeUInt32BE(startLow, 4);
    bytes.copy(key, keyTimeBytes, traceIdOffset, traceIdOffset + traceIdBytes);
    bytes.copy(key, keyTimeBytes + traceIdBytes, spanIdOffset, spanIdOffset + spanIdBytes);
    if (!this.#includesAll && !this.#includes(key)) return false;
    const { content, rows, warnings, notes } = encode(scope, bytes, fields);
    if (content.length === 0) return false;
    const origin = formatOrigin(kind, this.#originsByScope.getOrInsertComputed(scope, formatScopeOrigin));
    this.#writer.add(key, { origin: ordinal === 0 ? origin : `${origin} ${ordinal}`, rows, warnings, notes }, content);
    if (this.#writer.contentBytes >= spanChunkBytes) this.#append(this.#writer.takeChunk());
    this.#truncateIfFull();
    return true;
  }

  addChunk(chunk: SpanChunk): void {
    this.#append(this.#filter(chunk));
    this.#truncateIfFull();
  }

  /** Adds the result of another list with the same bounds. */
  merge({ chunks, endKey }: CollectedSpans): void {
    if (endKey !== null && (this.#endKey === null || endKey < this.#endKey)) this.#endAt(endKey);
    for (const chunk of chunks) this.addChunk(chunk);
  }

  finish(): CollectedSpans {
    this.#append(this.#writer.takeChunk());
    return { chunks: this.#chunks, endKey: this.#endKey };
  }

  #append(chunk: SpanChunk): void {
    const count = chunk.headers.length / spanHeaderBytes;
    if (count === 0) return;
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.contents.length + spanOverheadBytes * count;
  }

  get #includesAll(): boolean {
    return this.#bounds.after === null && this.#endKey === null;
  }

  #includes(keyBytes: Buffer): boolean {
    const key = keyBytes.toString('latin1');
    const { after } = this.#bounds;
    return (after === null || key > after) && (this.#endKey === null || key < this.#endKey);
  }

  /** Returns the chunk without the spans of other pages. */
  #filter(chunk: SpanChunk): SpanChunk {
    if (this.#includesAll) return chunk;
    const reader = new SpanChunkReader(chunk);
    const kept: number[] = [];
    for (let index = 0; index < reader.count; index += 1) if (this.#includes(reader.getKey(index))) kept.push(index);
    if (kept.length === reader.count) return chunk;
    const writer = new SpanChunkWriter();
    for (const index of kept) writer.add(reader.getKey(index), reader.getTraits(index), reader.getContent(index));
    return writer.takeChunk();
  }

  #endAt(endKey: string): void {
    const { chunks } = this.finish();
    this.#endKey = endKey;
    this.#chunks = [];
    this.#chunkBytes = 0;
    for (const chunk of chunks) this.#append(this.#filter(chunk));
  }

  #truncateIfFull(): void {
    if (this.memoryBytes <= this.#limitBytes) return;
    const { maxBytes } = this.#bounds;
    const endKey = new SortedSpans(this.finish().chunks).findKeyAfter(maxBytes, spanOverheadBytes);
    if (endKey !== null) this.#endAt(endKey);
    // If copies of one span exceed a page, this keeps each further span from causing another sort.
    this.#limitBytes = Math.max(2 * maxBytes, this.memoryBytes + maxBytes / 2);
  }
}

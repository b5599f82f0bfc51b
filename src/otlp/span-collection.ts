/**
 * The spans collected for one trace, as a struct of arrays. One object per span would mean up to 100,000 objects that
 * live as long as the lookup, and garbage-collecting them would stall the node.
 *
 * Invariants for each row: slices[slice].subarray(start, end) is a complete span, and scope is an index into `scopes`.
 */
import { KiB } from '../common/units.ts';
import { decodeLatin1 } from './encoded-fields.ts';
import type { SpanFields } from './span-fields.ts';
import { growColumn } from './span-table.ts';
import type { Scope } from './walk.ts';

interface InternedResource {
  readonly bytes: Uint8Array;
  readonly scopes: Map<string, number>;
}

/** Spans are copied into shared arenas of up to this size. */
const maxArenaBytes = 64 * KiB;

/**
 * Which copy of a span determines its writer: the one that was added first, or the one whose writer's name sorts first.
 * Cells share no log order, so gateways use the name.
 */
export type WriterRule = 'first-copy' | 'first-name';

export class SpanCollection {
  readonly writerRule: WriterRule;
  length = 0;
  /** The total size of the spans and scopes that were copied. */
  bytes = 0;
  /** The buffers that hold the spans: those passed to `addSlice`, and the arenas of `addCopy`. */
  readonly slices: Buffer[] = [];
  /** Deduplicated. Equal resources share one object. */
  readonly scopes: Scope[] = [];
  slice = new Uint32Array(256);
  start = new Uint32Array(256);
  end = new Uint32Array(256);
  scope = new Uint32Array(256);
  /** The sort key: start time and big-endian span ID, split into 32-bit halves that compare as numbers. */
  timeHigh = new Uint32Array(256);
  timeLow = new Uint32Array(256);
  idHigh = new Uint32Array(256);
  idLow = new Uint32Array(256);
  readonly #scopeIndexes = new WeakMap<Scope, number>();
  /**
   * Keyed by the bytes of a resource. Each value holds a copy of those bytes, and a map from the bytes of each scope to
   * its index.
   */
  readonly #resources = new Map<string, InternedResource>();
  /** A large resource can have thousands of scopes. */
  readonly #resourcesByInput = new WeakMap<Uint8Array, InternedResource>();
  /** The slice that currently receives copies. */
  #arena = Buffer.alloc(0);
  #arenaUsedBytes = 0;

  constructor(writerRule: WriterRule = 'first-copy') {
    this.writerRule = writerRule;
  }

  /** Adds a slice without copying it. Returns its index, to be passed to `add`. */
  addSlice(slice: Uint8Array): number {
    return this.slices.push(Buffer.from(slice.buffer, slice.byteOffset, slice.length)) - 1;
  }

  /** Adds a copy of the span that `fields` describes in `bytes`, to avoid retaining the much larger frame around it. */
  addCopy(scope: Scope, bytes: Buffer, fields: SpanFields): void {
    const length = fields.end - fields.start;
    if (length > this.#arena.length - this.#arenaUsedBytes) {
      this.#arena = Buffer.allocUnsafeSlow(Math.max(length, Math.min(2 * this.#arena.length, maxArenaBytes)));
      this.#arenaUsedBytes = 0;
      this.slices.push(this.#arena);
    }
    bytes.copy(this.#arena, this.#arenaUsedBytes, fields.start, fields.end);
    this.add(scope, this.slices.length - 1, fields, this.#arenaUsedBytes);
    this.#arenaUsedBytes += length;
    this.bytes += length;
  }

  /** Adds the span that `fields` describes, which is located at offset `start` of the slice. */
  add(scope: Scope, sliceIndex: number, fields: SpanFields, start = fields.start): void {
    const row = this.length;
    if (row === this.slice.length) this.#grow();
    this.length = row + 1;
    const bytes = this.slices[sliceIndex] as Buffer;
    const spanIdOffset = start + fields.spanIdOffset - fields.start;
    this.slice[row] = sliceIndex;
    this.start[row] = start;
    this.end[row] = start + fields.end - fields.start;
    this.scope[row] = this.#internScope(scope);
    this.timeHigh[row] = fields.startHigh;
    this.timeLow[row] = fields.startLow;
    this.idHigh[row] = bytes.readUInt32BE(spanIdOffset);
    this.idLow[row] = bytes.readUInt32BE(spanIdOffset + 4);
  }

  #internScope(scope: Scope): number {
    let index = this.#scopeIndexes.get(scope);
    if (index !== undefined) return index;
    const scopeKey = decodeLatin1(scope.scopeBytes);
    const resource = this.#internResource(scope.resourceBytes);
    index = resource.scopes.get(scopeKey);
    if (index === undefined) {
      index = this.scopes.push({ resourceBytes: resource.bytes, scopeBytes: this.#copy(scope.scopeBytes) }) - 1;
      resource.scopes.set(scopeKey, index);
    }
    this.#scopeIndexes.set(scope, index);
    return index;
  }

  #internResource(bytes: Uint8Array): InternedResource {
    let resource = this.#resourcesByInput.get(bytes);
    if (resource !== undefined) return resource;
    const key = decodeLatin1(bytes);
    resource = this.#resources.get(key);
    if (resource === undefined) this.#resources.set(key, (resource = { bytes: this.#copy(bytes), scopes: new Map() }));
    this.#resourcesByInput.set(bytes, resource);
    return resource;
  }

  #copy(bytes: Uint8Array): Uint8Array {
    this.bytes += bytes.length;
    return new Uint8Array(bytes);
  }

  #grow(): void {
    this.slice = growColumn(this.slice);
    this.start = growColumn(this.start);
    this.end = growColumn(this.end);
    this.scope = growColumn(this.scope);
    this.timeHigh = growColumn(this.timeHigh);
    this.timeLow = growColumn(this.timeLow);
    this.idHigh = growColumn(this.idHigh);
    this.idLow = growColumn(this.idLow);
  }

  getSlice(row: number): Buffer {
    return this.slices[this.slice[row] as number] as Buffer;
  }

  getScope(row: number): Scope {
    return this.scopes[this.scope[row] as number] as Scope;
  }

  getSpanBytes(row: number): Uint8Array {
    return this.getSlice(row).subarray(this.start[row], this.end[row]);
  }
}

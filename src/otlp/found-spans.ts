/**
 * The spans that were found for one trace, with one column per fact. One object per span would mean up to 100,000
 * objects that live as long as the lookup, and collecting them as garbage would stop the whole node.
 *
 * Always holds: slices[slice].subarray(start, end) is a whole span; scope is a number in `scopes`.
 */
import { KiB } from '../common/units.ts';
import type { SpanFields } from './span-fields.ts';
import { doubled } from './span-table.ts';
import type { Scope } from './walk.ts';

/** Copied spans share rooms of up to this many bytes. */
const roomBytesMax = 64 * KiB;

export class FoundSpans {
  length = 0;
  /** Those of the spans and scopes that were copied. */
  bytes = 0;
  readonly slices: Buffer[] = [];
  /** Each once. Equal resources are one object. */
  readonly scopes: Scope[] = [];
  slice = new Uint32Array(256);
  start = new Uint32Array(256);
  end = new Uint32Array(256);
  scope = new Uint32Array(256);
  /** Start time and span id, big-endian, in halves that compare as numbers. */
  timeHigh = new Uint32Array(256);
  timeLow = new Uint32Array(256);
  idHigh = new Uint32Array(256);
  idLow = new Uint32Array(256);
  readonly #scopeNumbers = new WeakMap<Scope, number>();
  /** By the bytes of the resource: its copy, and the numbers of its scopes by the bytes of the scope. */
  readonly #resources = new Map<string, { readonly bytes: Uint8Array; readonly scopes: Map<string, number> }>();
  /** The last slice, if it is for copies, and how much of it is taken. */
  #room = Buffer.alloc(0);
  #taken = 0;

  /** Adds a slice and returns its number, for the rows of its spans. */
  addSlice(slice: Uint8Array): number {
    return this.slices.push(Buffer.from(slice.buffer, slice.byteOffset, slice.length)) - 1;
  }

  /** Adds the span that `fields` has read in `bytes`, with a copy of its bytes: the frame around them is much larger. */
  addCopy(scope: Scope, bytes: Buffer, fields: SpanFields): void {
    const length = fields.end - fields.start;
    if (length > this.#room.length - this.#taken) {
      this.#room = Buffer.allocUnsafeSlow(Math.max(length, Math.min(2 * this.#room.length, roomBytesMax)));
      this.#taken = 0;
      this.slices.push(this.#room);
    }
    bytes.copy(this.#room, this.#taken, fields.start, fields.end);
    this.add(scope, this.slices.length - 1, fields, this.#taken);
    this.#taken += length;
    this.bytes += length;
  }

  /** Adds the span that `fields` has read. It begins at `start` of the slice. */
  add(scope: Scope, slice: number, fields: SpanFields, start = fields.start): void {
    const row = this.length;
    if (row === this.slice.length) this.#grow();
    this.length = row + 1;
    const bytes = this.slices[slice] as Buffer;
    const spanIdAt = start + fields.spanIdAt - fields.start;
    this.slice[row] = slice;
    this.start[row] = start;
    this.end[row] = start + fields.end - fields.start;
    this.scope[row] = this.#scopeNumber(scope);
    this.timeHigh[row] = fields.startHigh;
    this.timeLow[row] = fields.startLow;
    this.idHigh[row] = bytes.readUInt32BE(spanIdAt);
    this.idLow[row] = bytes.readUInt32BE(spanIdAt + 4);
  }

  #scopeNumber(scope: Scope): number {
    let number = this.#scopeNumbers.get(scope);
    if (number !== undefined) return number;
    const resourceKey = latin1(scope.resourceBytes);
    const scopeKey = latin1(scope.scopeBytes);
    let resource = this.#resources.get(resourceKey);
    if (resource === undefined) {
      resource = { bytes: this.#copy(scope.resourceBytes), scopes: new Map() };
      this.#resources.set(resourceKey, resource);
    }
    number = resource.scopes.get(scopeKey);
    if (number === undefined) {
      number = this.scopes.push({ resourceBytes: resource.bytes, scopeBytes: this.#copy(scope.scopeBytes) }) - 1;
      resource.scopes.set(scopeKey, number);
    }
    this.#scopeNumbers.set(scope, number);
    return number;
  }

  #copy(bytes: Uint8Array): Uint8Array {
    this.bytes += bytes.length;
    return new Uint8Array(bytes);
  }

  #grow(): void {
    this.slice = doubled(this.slice);
    this.start = doubled(this.start);
    this.end = doubled(this.end);
    this.scope = doubled(this.scope);
    this.timeHigh = doubled(this.timeHigh);
    this.timeLow = doubled(this.timeLow);
    this.idHigh = doubled(this.idHigh);
    this.idLow = doubled(this.idLow);
  }

  sliceOf(row: number): Buffer {
    return this.slices[this.slice[row] as number] as Buffer;
  }

  scopeOf(row: number): Scope {
    return this.scopes[this.scope[row] as number] as Scope;
  }

  bytesOf(row: number): Uint8Array {
    return this.sliceOf(row).subarray(this.start[row], this.end[row]);
  }
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}

/** Structs in the compact protocol of Thrift, as the index of a Parquet file has them. What was read is written with the same types. */

/** A boolean stands in the type. Numbers of all sizes are a bigint. */
export type ThriftValue = null | bigint | Uint8Array | ThriftList | ThriftStruct;
export type ThriftStruct = Map<number, { readonly type: number; value: ThriftValue }>;
export interface ThriftList {
  readonly type: number;
  readonly values: readonly ThriftValue[];
}

const types = { end: 0, true: 1, false: 2, byte: 3, i16: 4, i32: 5, i64: 6, double: 7, binary: 8, list: 9, struct: 12 };
const doubleBytes = 8;
const shortListMax = 14;

export class ThriftReader {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes;
    this.#at = at;
  }

  struct(): ThriftStruct {
    const fields: ThriftStruct = new Map();
    for (let [id, head] = [0, this.#byte()]; head !== types.end; head = this.#byte()) {
      id = head >> 4 === 0 ? Number(this.#integer()) : id + (head >> 4);
      const type = head & 15;
      fields.set(id, { type, value: type === types.true || type === types.false ? null : this.#value(type) });
    }
    return fields;
  }

  #value(type: number): ThriftValue {
    if (type === types.i16 || type === types.i32 || type === types.i64) return this.#integer();
    if (type === types.binary) return this.#take(Number(this.#varint()));
    if (type === types.double) return this.#take(doubleBytes);
    if (type === types.struct) return this.struct();
    if (type === types.list) return this.#list();
    if (type === types.byte || type === types.true || type === types.false) return this.#take(1);
    throw new Error(`Parquet has no values of the Thrift type ${type}`);
  }

  #list(): ThriftList {
    const head = this.#byte();
    const length = head >> 4 > shortListMax ? Number(this.#varint()) : head >> 4;
    return { type: head & 15, values: Array.from({ length }, () => this.#value(head & 15)) };
  }

  #take(length: number): Uint8Array {
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  #byte(): number {
    return this.#take(1)[0] ?? types.end;
  }

  #varint(): bigint {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = this.#byte();
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return value;
    }
  }

  #integer(): bigint {
    const value = this.#varint();
    return (value >> 1n) ^ -(value & 1n);
  }
}

export function thriftOf(struct: ThriftStruct): Uint8Array {
  const pieces: Uint8Array[] = [];
  writeStruct(pieces, struct);
  return Buffer.concat(pieces);
}

function writeStruct(to: Uint8Array[], struct: ThriftStruct): void {
  let before = 0;
  for (const [id, { type, value }] of struct) {
    const step = id - before;
    to.push(Uint8Array.of(step > 15 ? type : (step << 4) | type));
    if (step > 15) to.push(integer(BigInt(id)));
    write(to, type, value);
    before = id;
  }
  to.push(Uint8Array.of(types.end));
}

function write(to: Uint8Array[], type: number, value: ThriftValue): void {
  if (value === null) return;
  if (typeof value === 'bigint') to.push(integer(value));
  else if (value instanceof Map) writeStruct(to, value);
  else if (value instanceof Uint8Array)
    to.push(...(type === types.binary ? [varint(BigInt(value.length))] : []), value);
  else {
    const { length } = value.values;
    to.push(Uint8Array.of((Math.min(length, shortListMax + 1) << 4) | value.type));
    if (length > shortListMax) to.push(varint(BigInt(length)));
    for (const one of value.values) write(to, value.type, one);
  }
}

const integer = (value: bigint): Uint8Array => varint(BigInt.asUintN(64, (value << 1n) ^ (value >> 63n)));

function varint(value: bigint): Uint8Array {
  const bytes: number[] = [];
  let rest = value;
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return Uint8Array.of(...bytes, Number(rest));
}

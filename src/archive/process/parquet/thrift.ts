/**
 * Reads and writes structs in the Thrift compact protocol, which Parquet uses for its metadata. Field types are
 * preserved on a round trip.
 */

/** A boolean field is null, because its value is encoded in its type. All integer types are bigints. */
export type ThriftValue = null | bigint | Uint8Array | ThriftList | ThriftStruct;
export type ThriftStruct = Map<number, { readonly type: number; value: ThriftValue }>;
export interface ThriftList {
  readonly type: number;
  readonly values: readonly ThriftValue[];
}

const thriftTypes = {
  end: 0,
  true: 1,
  false: 2,
  byte: 3,
  i16: 4,
  i32: 5,
  i64: 6,
  double: 7,
  binary: 8,
  list: 9,
  struct: 12,
};
const doubleBytes = 8;
const maxShortListLength = 14;

export class ThriftReader {
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, offset: number) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  readStruct(): ThriftStruct {
    const fields: ThriftStruct = new Map();
    for (let [id, header] = [0, this.#readByte()]; header !== thriftTypes.end; header = this.#readByte()) {
      id = header >> 4 === 0 ? Number(this.#readZigZag()) : id + (header >> 4);
      const type = header & 15;
      fields.set(id, {
        type,
        value: type === thriftTypes.true || type === thriftTypes.false ? null : this.#readValue(type),
      });
    }
    return fields;
  }

  #readValue(type: number): ThriftValue {
    if (type === thriftTypes.i16 || type === thriftTypes.i32 || type === thriftTypes.i64) return this.#readZigZag();
    if (type === thriftTypes.binary) return this.#readBytes(Number(this.#readVarint()));
    if (type === thriftTypes.double) return this.#readBytes(doubleBytes);
    if (type === thriftTypes.struct) return this.readStruct();
    if (type === thriftTypes.list) return this.#readList();
    if (type === thriftTypes.byte || type === thriftTypes.true || type === thriftTypes.false) return this.#readBytes(1);
    throw new Error(`unexpected Thrift type ${type} in Parquet metadata`);
  }

  #readList(): ThriftList {
    const header = this.#readByte();
    const length = header >> 4 > maxShortListLength ? Number(this.#readVarint()) : header >> 4;
    return { type: header & 15, values: Array.from({ length }, () => this.#readValue(header & 15)) };
  }

  #readBytes(length: number): Uint8Array {
    this.#offset += length;
    return this.#bytes.subarray(this.#offset - length, this.#offset);
  }

  #readByte(): number {
    return this.#readBytes(1)[0] ?? thriftTypes.end;
  }

  #readVarint(): bigint {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = this.#readByte();
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return value;
    }
  }

  #readZigZag(): bigint {
    const value = this.#readVarint();
    return (value >> 1n) ^ -(value & 1n);
  }
}

export function encodeThrift(struct: ThriftStruct): Uint8Array {
  const chunks: Uint8Array[] = [];
  writeStruct(chunks, struct);
  return Buffer.concat(chunks);
}

function writeStruct(outputChunks: Uint8Array[], struct: ThriftStruct): void {
  let previousId = 0;
  for (const [id, { type, value }] of struct) {
    const delta = id - previousId;
    outputChunks.push(Uint8Array.of(delta > 15 ? type : (delta << 4) | type));
    if (delta > 15) outputChunks.push(encodeZigZag(BigInt(id)));
    writeValue(outputChunks, type, value);
    previousId = id;
  }
  outputChunks.push(Uint8Array.of(thriftTypes.end));
}

function writeValue(outputChunks: Uint8Array[], type: number, value: ThriftValue): void {
  if (value === null) return;
  if (typeof value === 'bigint') outputChunks.push(encodeZigZag(value));
  else if (value instanceof Map) writeStruct(outputChunks, value);
  else if (value instanceof Uint8Array)
    outputChunks.push(...(type === thriftTypes.binary ? [encodeVarint(BigInt(value.length))] : []), value);
  else {
    const { length } = value.values;
    outputChunks.push(Uint8Array.of((Math.min(length, maxShortListLength + 1) << 4) | value.type));
    if (length > maxShortListLength) outputChunks.push(encodeVarint(BigInt(length)));
    for (const element of value.values) writeValue(outputChunks, value.type, element);
  }
}

const encodeZigZag = (value: bigint): Uint8Array => encodeVarint(BigInt.asUintN(64, (value << 1n) ^ (value >> 63n)));

function encodeVarint(value: bigint): Uint8Array {
  const bytes: number[] = [];
  let remainingBits = value;
  for (; remainingBits > 127n; remainingBits >>= 7n) bytes.push(Number(remainingBits & 127n) | 128);
  return Uint8Array.of(...bytes, Number(remainingBits));
}

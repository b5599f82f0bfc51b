/**
 * What all stored records share: big-endian numbers, and a CRC-32 of all following bytes in the first four bytes.
 * The checksum's place never changes between formats, so damage and a newer format can be told apart.
 */
import { crc32 } from '../platform/digest.ts';
import { CorruptionError } from './damaged.ts';
import { type Reader, ShapeError } from './shape.ts';

export const checksumBytes = 4;

export function toDataView(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Reads a big-endian integer without allocating a DataView. The caller checks the bounds. */
export function getUint32(bytes: Uint8Array, at: number): number {
  return (
    (((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0)) >>> 0
  );
}

/** Writes a big-endian integer without allocating a DataView. The caller checks the bounds. */
export function setUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** Fills in the checksum of a record, its first four bytes. `seed` binds the record to a place, such as its key. */
export function writeChecksum(record: Uint8Array, seed = 0): void {
  setUint32(record, 0, crc32(record.subarray(checksumBytes), seed));
}

/** The bytes after the checksum, as a view. Throws `DamagedError` when the checksum does not match. */
export function checkedBody(record: Uint8Array, where: string, seed = 0): Uint8Array {
  if (record.length <= checksumBytes) throw new CorruptionError(where, `it has only ${record.length} bytes`);
  const body = record.subarray(checksumBytes);
  if (getUint32(record, 0) !== crc32(body, seed)) throw new CorruptionError(where, 'its checksum does not match');
  return body;
}

/** A small record of named fields: JSON behind the checksum. */
export function encodeJsonRecord(fields: object, seed = 0): Uint8Array {
  const text = Buffer.from(JSON.stringify(fields), 'utf8');
  const record = new Uint8Array(checksumBytes + text.length);
  record.set(text, checksumBytes);
  writeChecksum(record, seed);
  return record;
}

/** The fields of a record made by `encodeJsonRecord`, still to be checked. Throws `DamagedError`. */
export function decodeJsonRecord(record: Uint8Array, where: string, seed = 0): Record<string, unknown> {
  const fields = parseJson(checkedBody(record, where, seed), where);
  if (typeof fields !== 'object' || fields === null) throw new CorruptionError(where, 'it has no fields');
  return fields as Record<string, unknown>;
}

/** Throws `DamagedError` for bytes that are not JSON. */
export function parseJson(bytes: Uint8Array, where: string): unknown {
  try {
    return JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('utf8'));
  } catch (error) {
    throw new CorruptionError(where, 'it is not JSON', { cause: error });
  }
}

/** What `read` finds in fields from JSON. Throws `DamagedError` for fields that no version writes. */
export function readFields<T>(read: Reader<T>, fields: unknown, where: string): T {
  try {
    return read(fields);
  } catch (error) {
    throw error instanceof ShapeError ? new CorruptionError(where, error.message, { cause: error }) : error;
  }
}

/** Writes a safe integer as 8 bytes. */
export function setUint64(view: DataView, offset: number, value: number): void {
  view.setUint32(offset, Math.floor(value / 0x1_0000_0000));
  view.setUint32(offset + 4, value >>> 0);
}

/** 8 bytes as a number; beyond 2^53 it is no safe integer, which the caller checks. */
export function getUint64(view: DataView, offset: number): number {
  return view.getUint32(offset) * 0x1_0000_0000 + view.getUint32(offset + 4);
}

export function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('hex');
}

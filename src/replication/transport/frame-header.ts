/**
 * Frame headers are msgpack maps of plain values. Network input is validated before it is unpacked, so that a length
 * field cannot allocate more memory than the input itself, and no extension type is instantiated.
 */
import { Packr, Unpackr } from 'msgpackr';
import { ShapeError } from '../../store/shape.ts';

/** Malformed input that a correct node never sends. It closes the connection. */
export class FrameError extends Error {
  override readonly name = 'FrameError';
}

const packr = new Packr({ useRecords: false, structuredClone: false, moreTypes: false, variableMapSize: true });
// Unpack into Maps: field names come from the network, and objects of many different shapes are slow to access.
const unpackr = new Unpackr({
  useRecords: false,
  structuredClone: false,
  moreTypes: false,
  int64AsType: 'number',
  mapsAsObjects: false,
});

export function packFields(fields: object): Uint8Array {
  return packr.pack(fields);
}

export type HeaderFields = Map<unknown, unknown>;

/** Throws `FrameError` unless the bytes are exactly one map. */
export function unpackFields(bytes: Uint8Array): HeaderFields {
  const end = findValueEnd(bytes);
  if (end !== bytes.length) throw new FrameError(end === null ? 'truncated header' : 'trailing bytes in header');
  let fields: unknown;
  try {
    fields = unpackr.unpack(bytes);
  } catch (error) {
    throw new FrameError(`header is not valid MessagePack (${String(error)})`);
  }
  if (!(fields instanceof Map)) throw new FrameError('header is not a map');
  return fields;
}

/** Returns the result of `parse`, converting a `ShapeError` into a `FrameError`. */
export function readHeader<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw error instanceof ShapeError ? new FrameError(error.withParentField('header').message) : error;
  }
}

/** The size of the length field for each token from 0xd9 on: three string types, two array types and two map types. */
const lengthFieldSizes = [1, 2, 4, 2, 4, 2, 4];

/**
 * Returns the size of the msgpack value at the start of `bytes`, or null if it is incomplete. Throws `FrameError`
 * unless it is made of maps, arrays, strings, numbers, booleans and nil. Every value occupies at least one byte, so a
 * header cannot contain more values than bytes.
 */
export function findValueEnd(bytes: Uint8Array): number | null {
  let offset = 0;
  for (let pendingValues = 1; pendingValues > 0; pendingValues--) {
    const token = bytes[offset];
    if (token === undefined) return null;
    offset += 1;
    if (token <= 0x7f || token >= 0xe0) continue;
    if (token <= 0x8f) pendingValues += 2 * (token & 0x0f);
    else if (token <= 0x9f) pendingValues += token & 0x0f;
    else if (token <= 0xbf) offset += token & 0x1f;
    else if (token === 0xc0 || token === 0xc2 || token === 0xc3) continue;
    // A number of 1, 2, 4 or 8 bytes.
    else if (token >= 0xca && token <= 0xd3) offset += 1 << (token & 0x03);
    else {
      const lengthBytes = lengthFieldSizes[token - 0xd9];
      if (lengthBytes === undefined) throw new FrameError(`unknown value type 0x${token.toString(16)} in header`);
      if (offset + lengthBytes > bytes.length) return null;
      const length = readLength(bytes, offset, lengthBytes);
      offset += lengthBytes;
      if (token <= 0xdb) offset += length;
      else pendingValues += token <= 0xdd ? length : 2 * length;
    }
  }
  return offset <= bytes.length ? offset : null;
}

function readLength(bytes: Uint8Array, offset: number, lengthBytes: number): number {
  let length = 0;
  for (let index = offset; index < offset + lengthBytes; index++) length = 256 * length + (bytes[index] ?? 0);
  return length;
}

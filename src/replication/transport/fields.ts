/**
 * Frame headers: msgpack maps of plain values. Bytes from the network are scanned before they are unpacked, so that no
 * length in them can take more memory than the bytes themselves, and no extension type is created.
 */
import { Packr, Unpackr } from 'msgpackr';
import { ShapeError } from '../../store/shape.ts';

/** Malformed bytes, which no node sends. The connection that they came on is closed. */
export class FrameError extends Error {
  override readonly name = 'FrameError';
}

const packr = new Packr({ useRecords: false, structuredClone: false, moreTypes: false, variableMapSize: true });
// Maps, not objects: field names come from the network, and many different object shapes are slow to read.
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

export type Fields = Map<unknown, unknown>;

/** Throws `FrameError` unless the bytes are exactly one map. */
export function unpackFields(bytes: Uint8Array): Fields {
  scan(bytes);
  let fields: unknown;
  try {
    fields = unpackr.unpack(bytes);
  } catch (error) {
    throw new FrameError(`a header that is not msgpack (${String(error)})`);
  }
  if (!(fields instanceof Map)) throw new FrameError('the header is not a map');
  return fields;
}

/** What `read` returns. What it finds wrong in a header becomes a `FrameError`. */
export function readHeader<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw error instanceof ShapeError ? new FrameError(error.within('the header').message) : error;
  }
}

/** How many bytes a length has, by its token from 0xd9 on: three for strings, two for lists, two for maps. */
const lengthSizes = [1, 2, 4, 2, 4, 2, 4];

/**
 * Walks one msgpack value of maps, lists, strings, numbers, booleans and nil. It must fill `bytes` exactly. Every value
 * takes at least one byte, so a header cannot hold more values than bytes.
 */
function scan(bytes: Uint8Array): void {
  let at = 0;
  for (let values = 1; values > 0; values--) {
    const token = bytes[at];
    if (token === undefined) throw new FrameError('a header that ends in the middle');
    at += 1;
    if (token <= 0x7f || token >= 0xe0) continue;
    if (token <= 0x8f) values += 2 * (token & 0x0f);
    else if (token <= 0x9f) values += token & 0x0f;
    else if (token <= 0xbf) at += token & 0x1f;
    else if (token === 0xc0 || token === 0xc2 || token === 0xc3) continue;
    // A number of 1, 2, 4 or 8 bytes.
    else if (token >= 0xca && token <= 0xd3) at += 1 << (token & 0x03);
    else {
      const lengthBytes = lengthSizes[token - 0xd9];
      if (lengthBytes === undefined)
        throw new FrameError(`a header with a value of an unknown type (0x${token.toString(16)})`);
      const length = lengthAt(bytes, at, lengthBytes);
      at += lengthBytes;
      if (token <= 0xdb) at += length;
      else values += token <= 0xdd ? length : 2 * length;
    }
  }
  if (at !== bytes.length) throw new FrameError('a header with bytes behind its end');
}

function lengthAt(bytes: Uint8Array, at: number, lengthBytes: number): number {
  if (at + lengthBytes > bytes.length) throw new FrameError('a header that ends in the middle');
  let length = 0;
  for (let next = at; next < at + lengthBytes; next++) length = 256 * length + (bytes[next] ?? 0);
  return length;
}

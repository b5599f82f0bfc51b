/**
 * The payload of a `transfer-response`. The keys of the header are part of the wire format.
 *
 *   per part: length u32 | bytes          The first part is the header, as a JSON record.
 */
import { logBase } from '../../store/log/base-record.ts';
import { decodeJsonRecord, encodeJsonRecord, getUint32, setUint32, validateFields } from '../../store/record.ts';
import { boolean, oneOf, type Read, string, term, variants, wholeNumber } from '../../store/shape.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { indexCursor } from '../transport/transport.ts';

export type ChunkHeader = Read<typeof chunkHeader>;
const chunkHeader = variants('what', {
  /** The donor cannot serve the request now. */
  declined: { reason: string },
  /** `logBytes` estimates the size on disk of the requested entries. */
  plan: { hasPacks: boolean, logBytes: wholeNumber },
  /** The parts are keys and values in turn. */
  windows: { cursor: indexCursor, windowCount: wholeNumber, remainingWindowCount: wholeNumber },
  /** Each part is a pack or an entry. There are none if the requested entry is at or below the donor's base. */
  log: { term, formatLevel: wholeNumber, base: logBase, form: oneOf(['packs', 'entries']) },
  /** Each part holds the expiry markers of one bucket. `isComplete` is false if the donor may lack some itself. */
  markers: { isComplete: boolean },
});

export interface Chunk<What extends ChunkHeader['what'] = ChunkHeader['what']> {
  readonly header: Extract<ChunkHeader, { readonly what: What }>;
  readonly parts: readonly Uint8Array[];
}

const lengthBytes = 4;
const location = 'transferred chunk';

export function encodeChunk({ header, parts }: Chunk): Uint8Array {
  const allParts = [encodeJsonRecord(header), ...parts];
  const payload = new Uint8Array(countPartBytes(allParts) + lengthBytes * allParts.length);
  let offset = 0;
  for (const part of allParts) {
    setUint32(payload, offset, part.length);
    payload.set(part, offset + lengthBytes);
    offset += lengthBytes + part.length;
  }
  return payload;
}

/** The parts are views of `payload`. Throws `CorruptionError`. */
export function decodeChunk(payload: Uint8Array): Chunk {
  const parts: Uint8Array[] = [];
  for (let offset = 0; offset < payload.length;) {
    const start = offset + lengthBytes;
    offset = start > payload.length ? Infinity : start + getUint32(payload, offset);
    if (offset > payload.length) throw new CorruptionError(location, 'data is truncated');
    parts.push(payload.subarray(start, offset));
  }
  const header = validateFields(chunkHeader, decodeJsonRecord(parts.shift() ?? payload, location), location);
  return { header, parts };
}

export const countPartBytes = (parts: readonly Uint8Array[]): number =>
  parts.reduce((sum, { length }) => sum + length, 0);

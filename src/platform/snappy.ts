/**
 * Decompresses snappy blocks, from LevelDB's tables and from clients. Format: google/snappy, format_description.txt.
 */
import { KiB } from '../common/units.ts';

/** The raw bytes between two pauses: about half a millisecond of work. */
const pauseBytes = 128 * KiB;

/**
 * The number of raw bytes that a block promises, and where its data begins. Throws a RangeError when it has no length.
 */
export function snappyHead(block: Uint8Array): { readonly rawBytes: number; readonly at: number } {
  let rawBytes = 0;
  for (let at = 0; at < 5; at += 1) {
    const byte = block[at];
    if (byte === undefined) break;
    rawBytes += (byte & 127) * 128 ** at;
    if (byte < 128) return { rawBytes, at: at + 1 };
  }
  throw new RangeError('a snappy block without a length');
}

/** The raw bytes. Throws a RangeError when they are not what the head of the block says. */
export function snappyDecompress(block: Uint8Array): Uint8Array {
  const raw = new Uint8Array(snappyHead(block).rawBytes);
  const job = snappyDecompressing(block, raw);
  while (job.next().done !== true);
  return raw;
}

function littleEndian(bytes: Uint8Array, at: number, length: number): number {
  let value = 0;
  for (let k = length - 1; k >= 0; k -= 1) value = value * 256 + (bytes[at + k] ?? 0);
  return value;
}

/** Fills `raw`, which must have the length that the head of the block says. Pauses now and then. */
export function* snappyDecompressing(block: Uint8Array, raw: Uint8Array): Generator<void, void, void> {
  const rawBytes = raw.length;
  let { at } = snappyHead(block);
  let filled = 0;
  let pauseAt = pauseBytes;
  while (at < block.length) {
    if (filled >= pauseAt) {
      pauseAt = filled + pauseBytes;
      yield;
    }
    const tag = block[at] as number;
    at += 1;
    const upper = tag >>> 2;
    if ((tag & 3) === 0) {
      const lengthBytes = Math.max(0, upper - 59);
      const length = 1 + (lengthBytes === 0 ? upper : littleEndian(block, at, lengthBytes));
      at += lengthBytes;
      if (at + length > block.length) throw new RangeError('a snappy block is cut');
      raw.set(block.subarray(at, at + length), filled);
      at += length;
      filled += length;
      continue;
    }
    const isShort = (tag & 3) === 1;
    const offsetBytes = isShort ? 1 : (tag & 3) === 2 ? 2 : 4;
    const length = isShort ? 4 + (upper & 7) : 1 + upper;
    const offset = littleEndian(block, at, offsetBytes) + (isShort ? (upper >>> 3) * 256 : 0);
    at += offsetBytes;
    if (offset === 0 || offset > filled || filled + length > rawBytes)
      throw new RangeError('a snappy copy from nowhere');
    // Byte by byte: a copy may overlap its own source.
    for (let k = 0; k < length; k += 1) raw[filled + k] = raw[filled + k - offset] as number;
    filled += length;
  }
  if (filled !== rawBytes) throw new RangeError('a snappy block is shorter than it says');
}

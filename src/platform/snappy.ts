/** Decompresses Snappy blocks from LevelDB tables and from clients. Format: google/snappy, format_description.txt. */
import { KiB } from '../common/units.ts';
import { runSync } from './executor.ts';

/** The number of output bytes between yields, which is about half a millisecond of work. */
const yieldIntervalBytes = 128 * KiB;

/** Returns the declared uncompressed length and the offset of the data. Throws a RangeError if there is no header. */
export function parseSnappyHeader(block: Uint8Array): { readonly rawBytes: number; readonly dataOffset: number } {
  let rawBytes = 0;
  for (let index = 0; index < 5; index += 1) {
    const byte = block[index];
    if (byte === undefined) break;
    rawBytes += (byte & 127) * 128 ** index;
    if (byte < 128) return { rawBytes, dataOffset: index + 1 };
  }
  throw new RangeError('snappy block has no length header');
}

/** Throws a RangeError if the block is malformed or does not match its declared length. */
export function snappyDecompress(block: Uint8Array): Uint8Array {
  const raw = new Uint8Array(parseSnappyHeader(block).rawBytes);
  runSync(snappyDecompressInto(block, raw));
  return raw;
}

function readLittleEndian(bytes: Uint8Array, position: number, length: number): number {
  let value = 0;
  for (let k = length - 1; k >= 0; k -= 1) value = value * 256 + (bytes[position + k] ?? 0);
  return value;
}

/** Decompresses into `raw`, which must have the block's declared length. Yields periodically. */
export function* snappyDecompressInto(block: Uint8Array, raw: Uint8Array): Generator<void, void, void> {
  const rawBytes = raw.length;
  let { dataOffset: inputOffset } = parseSnappyHeader(block);
  let outputOffset = 0;
  let nextYieldOffset = yieldIntervalBytes;
  while (inputOffset < block.length) {
    if (outputOffset >= nextYieldOffset) {
      nextYieldOffset = outputOffset + yieldIntervalBytes;
      yield;
    }
    const tag = block[inputOffset] as number;
    inputOffset += 1;
    const upperBits = tag >>> 2;
    if ((tag & 3) === 0) {
      const lengthBytes = Math.max(0, upperBits - 59);
      const length = 1 + (lengthBytes === 0 ? upperBits : readLittleEndian(block, inputOffset, lengthBytes));
      inputOffset += lengthBytes;
      if (inputOffset + length > block.length) throw new RangeError('snappy block is truncated');
      raw.set(block.subarray(inputOffset, inputOffset + length), outputOffset);
      inputOffset += length;
      outputOffset += length;
      continue;
    }
    const isShortCopy = (tag & 3) === 1;
    const distanceBytes = isShortCopy ? 1 : (tag & 3) === 2 ? 2 : 4;
    const length = isShortCopy ? 4 + (upperBits & 7) : 1 + upperBits;
    const copyDistance =
      readLittleEndian(block, inputOffset, distanceBytes) + (isShortCopy ? (upperBits >>> 3) * 256 : 0);
    inputOffset += distanceBytes;
    if (copyDistance === 0 || copyDistance > outputOffset || outputOffset + length > rawBytes)
      throw new RangeError('snappy copy is out of bounds');
    // Copy byte by byte, because the source and destination may overlap.
    for (let k = 0; k < length; k += 1) raw[outputOffset + k] = raw[outputOffset + k - copyDistance] as number;
    outputOffset += length;
  }
  if (outputOffset !== rawBytes) throw new RangeError('snappy block is shorter than its declared length');
}

/**
 * The value filter of a run: a split block Bloom filter, as in Parquet, of the hashes of all attribute values. A hash
 * selects one block of eight words, and one bit in each of them, so a probe reads a single chunk of the index. The IDs
 * of the spans and of their parents have a second filter of this kind.
 */
import { crc32 } from '../../platform/digest.ts';
import { mix32 } from '../blocks/fingerprint.ts';
import { toDataView } from '../record.ts';
import type { SectionAddress } from './run-format.ts';

/** This gives 0.5% false positives. */
const bitsPerValue = 12;
const blockWords = 8;
const blockBytes = 4 * blockWords;
/** Odd multipliers, from the Parquet specification. */
const salts = Int32Array.of(
  0x47b6_137b,
  0x4497_4d91,
  0x8824_ad5b,
  0xa2b7_289d,
  0x7054_95c7,
  0x2df1_424b,
  0x9efc_4947,
  0x5c6b_fb31,
);
/** Beyond this length, a call to native code is faster than a loop. */
const maxLoopBytes = 96;
const scratch = new DataView(new ArrayBuffer(8));

/** FNV-1a for short strings, and CRC-32 for long ones. */
export function hashString(bytes: Uint8Array, start = 0, end = bytes.length): number {
  if (end - start > maxLoopBytes) return mix32(crc32(bytes.subarray(start, end))) | 0;
  let hash = 0x811c_9dc5 | 0;
  for (let offset = start; offset < end; offset += 1) hash = Math.imul(hash ^ (bytes[offset] as number), 0x0100_0193);
  return mix32(hash) | 0;
}

/** An integer is hashed as the nearest double. */
export function hashNumber(value: number): number {
  // Adding zero turns negative zero into zero.
  scratch.setFloat64(0, value + 0);
  return hashWords(scratch.getInt32(0), scratch.getInt32(4));
}

/** A span ID is hashed as two little-endian words. */
export const hashWords = (first: number, second: number): number => mix32(mix32(first) ^ second) | 0;

/** Scales the hash to the number of blocks, which avoids a division. */
const getBlockOffset = (hash: number, filterBytes: number): number =>
  blockBytes * Math.floor(((hash >>> 0) * (filterBytes / blockBytes)) / 2 ** 32);

const getBit = (hash: number, word: number): number => 1 << (Math.imul(hash, salts[word] as number) >>> 27);

/** The hashes may repeat, and are sorted in place. */
export function encodeValueFilter(hashes: Int32Array): Uint8Array {
  hashes.sort();
  let count = 0;
  for (let index = 0; index < hashes.length; index += 1)
    if (index === 0 || hashes[index] !== hashes[index - 1]) count += 1;
  const words = new Int32Array(blockWords * Math.max(1, Math.ceil((count * bitsPerValue) / 8 / blockBytes)));
  for (let index = 0; index < hashes.length; index += 1) {
    const hash = hashes[index] as number;
    if (index > 0 && hash === hashes[index - 1]) continue;
    const first = getBlockOffset(hash, words.byteLength) / 4;
    for (let word = 0; word < blockWords; word += 1)
      words[first + word] = (words[first + word] as number) | getBit(hash, word);
  }
  return new Uint8Array(words.buffer);
}

/** Returns the address of the block that `mayContainHash` needs. The filter is stored uncompressed. */
export function locateBlock(filter: SectionAddress, hash: number): SectionAddress {
  const start = filter.start + getBlockOffset(hash, filter.rawBytes);
  return { start, end: start + blockBytes, rawBytes: blockBytes };
}

export function mayContainHash(block: Uint8Array, hash: number): boolean {
  const view = toDataView(block);
  for (let word = 0; word < blockWords; word += 1)
    if ((view.getInt32(4 * word, true) & getBit(hash, word)) === 0) return false;
  return true;
}

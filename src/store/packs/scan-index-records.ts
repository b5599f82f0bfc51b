/**
 * The records that hold the parts of a pack's scan index (see segments/scan-index-format.ts). Their keys directly follow
 * the pack's key, so the batch and the compaction that erase a pack also erase its index (rule P9 in docs/protocol.md).
 */
import { crc32 } from '../../platform/digest.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import { checksumBytes, getUint32, writeChecksum } from '../record.ts';
import { type PackInfo, packKeyBytes, type ScanIndexInfo, writePackKey } from './pack-catalog.ts';
import type { EntryRange } from './pack-format.ts';

export const allIndexParts = [0, 1, 2, 3, 4];
/** The further parts of an index of format level 11. They hold columns, which nothing reads. */
export const obsoleteIndexParts = [5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];

export interface BuiltScanIndex {
  readonly info: PackInfo;
  readonly scanIndex: ScanIndexInfo;
  readonly writes: readonly KeyValueOperation[];
}

const partKeyBytes = packKeyBytes + 1;

/** Returns the keys by pack and then by part. They share a buffer, because a search needs one for every pack. */
export function listIndexPartKeys(ranges: readonly EntryRange[], parts: readonly number[]): Uint8Array[] {
  const buffer = new ArrayBuffer(ranges.length * parts.length * partKeyBytes);
  const view = new DataView(buffer);
  const keys: Uint8Array[] = [];
  for (const { first, last } of ranges)
    for (const part of parts) {
      const offset = keys.length * partKeyBytes;
      writePackKey(view, offset, first, last);
      view.setUint8(offset + packKeyBytes, part);
      keys.push(new Uint8Array(buffer, offset, partKeyBytes));
    }
  return keys;
}

export const indexPartKey = (range: EntryRange, part: number): Uint8Array =>
  listIndexPartKeys([range], [part])[0] as Uint8Array;

/** Binds a record to its part, and to the exact bytes of its pack. */
const computeSeed = (packChecksum: number, part: number): number => (packChecksum + part) >>> 0;

export function encodeIndexRecords(info: PackInfo, packChecksum: number, parts: readonly Uint8Array[]): BuiltScanIndex {
  const writes = parts.map((bytes, part) => {
    const value = new Uint8Array(checksumBytes + bytes.length);
    value.set(bytes, checksumBytes);
    writeChecksum(value, computeSeed(packChecksum, part));
    return { type: 'put', key: indexPartKey(info, part), value } as const;
  });
  const bytes = writes.reduce((sum, { value }) => sum + value.length, 0);
  return { info, writes, scanIndex: { packChecksum, bytes, partCount: parts.length } };
}

/** Returns null if the record is missing or corrupt. */
export function decodeIndexRecord(
  record: Uint8Array | undefined,
  { packChecksum }: ScanIndexInfo,
  part: number,
): Uint8Array | null {
  if (record === undefined || record.length <= checksumBytes) return null;
  const bytes = record.subarray(checksumBytes);
  return getUint32(record, 0) === crc32(bytes, computeSeed(packChecksum, part)) ? bytes : null;
}

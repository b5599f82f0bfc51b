/**
 * The records that hold the parts of a pack's scan index (see segments/scan-index-format.ts). Their keys directly follow
 * the pack's key, so the batch and the compaction that erase a pack also erase its index (rule P9 in docs/protocol.md).
 */
import { crc32 } from '../../platform/digest.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import { checksumBytes, getUint32, writeChecksum } from '../record.ts';
import { type PackInfo, packKey, packKeyBytes, type ScanIndexInfo } from './pack-catalog.ts';
import type { EntryRange } from './pack-format.ts';

export const scanIndexPartCount = 16;
export const allIndexParts = Array.from({ length: scanIndexPartCount }, (_, part) => part);

export interface BuiltScanIndex {
  readonly info: PackInfo;
  readonly scanIndex: ScanIndexInfo;
  readonly writes: readonly KeyValueOperation[];
}

export function indexPartKey(range: EntryRange, part: number): Uint8Array {
  const key = new Uint8Array(packKeyBytes + 1);
  key.set(packKey(range));
  key[packKeyBytes] = part;
  return key;
}

/** Binds a record to its part, and to the exact bytes of its pack. */
const computeSeed = (packChecksum: number, part: number): number => (packChecksum + part) >>> 0;

export function encodeIndexRecords(
  info: PackInfo,
  packRecord: Uint8Array,
  parts: readonly Uint8Array[],
): BuiltScanIndex {
  const packChecksum = getUint32(packRecord, 0);
  const writes = parts.map((bytes, part) => {
    const value = new Uint8Array(checksumBytes + bytes.length);
    value.set(bytes, checksumBytes);
    writeChecksum(value, computeSeed(packChecksum, part));
    return { type: 'put', key: indexPartKey(info, part), value } as const;
  });
  return { info, writes, scanIndex: { packChecksum, bytes: writes.reduce((sum, { value }) => sum + value.length, 0) } };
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

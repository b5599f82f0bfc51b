/**
 * Finds the tables that a LevelDB store uses, by replaying the version edits in its MANIFEST. A table that is not
 * listed is the unfinished or obsolete output of a compaction: LevelDB never reads it, and deletes it when it opens the
 * store.
 *
 * Formats: https://github.com/google/leveldb/blob/1.20/doc/log_format.md and db/version_edit.cc.
 */
import { KiB } from '../../common/units.ts';
import { maskedCrc32c } from '../crc32c.ts';

export const logBlockSizeBytes = 32 * KiB;
export const logHeaderSizeBytes = 7;

const fragmentTypes = { full: 1, first: 2, middle: 3, last: 4 };
const deletedFileTag = 6;
const newFileTag = 7;
/** The fields that follow each tag of a version edit: `n` is a varint, and `s` is a length-prefixed string. */
const fieldTypesByTag: Readonly<Record<number, string>> = {
  1: 's',
  2: 'n',
  3: 'n',
  4: 'n',
  5: 'ns',
  6: 'nn',
  7: 'nnnss',
  9: 'n',
};

/** Returns the numbers of the live tables, or null if the MANIFEST is corrupt and any table may be live. */
export function parseLiveTables(manifest: Buffer): ReadonlySet<number> | null {
  const edits = splitRecords(manifest);
  if (edits === null || edits.length === 0) return null;
  const liveTables = new Set<number>();
  for (const edit of edits) if (!applyEdit(edit, liveTables)) return null;
  return liveTables;
}

/** Reassembles the records. Like LevelDB, it ignores a last record that a crash cut short. */
function splitRecords(manifest: Buffer): Buffer[] | null {
  const records: Buffer[] = [];
  let fragments: Buffer[] = [];
  for (let blockOffset = 0; blockOffset < manifest.length; blockOffset += logBlockSizeBytes) {
    const block = manifest.subarray(blockOffset, blockOffset + logBlockSizeBytes);
    for (let offset = 0; offset + logHeaderSizeBytes <= block.length;) {
      const end = offset + logHeaderSizeBytes + block.readUInt16LE(offset + 4);
      if (end > block.length) return block.length < logBlockSizeBytes ? records : null;
      if (block.readUInt32LE(offset) !== maskedCrc32c(block.subarray(offset + 6, end))) return null;
      const type = block[offset + 6];
      if (type === fragmentTypes.full || type === fragmentTypes.first) fragments = [];
      fragments.push(block.subarray(offset + logHeaderSizeBytes, end));
      if (type === fragmentTypes.full || type === fragmentTypes.last) records.push(Buffer.concat(fragments));
      offset = end;
    }
  }
  return records;
}

/**
 * Applies a version edit to `liveTables`, and returns false if it is malformed. Deletions precede additions, so a table
 * that changes its level stays live.
 */
function applyEdit(edit: Buffer, liveTables: Set<number>): boolean {
  let offset = 0;
  const readVarint = (): number => {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = edit[offset++] ?? 0;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  };
  while (offset < edit.length) {
    const tag = readVarint();
    const fields = fieldTypesByTag[tag];
    if (fields === undefined) return false;
    const [, tableNumber = 0] = Array.from(fields, (field) => {
      const value = readVarint();
      if (field === 's') offset += value;
      return value;
    });
    if (tag === deletedFileTag) liveTables.delete(tableNumber);
    if (tag === newFileTag) liveTables.add(tableNumber);
  }
  return offset === edit.length;
}

/**
 * Verifies the files of a LevelDB store without opening it. LevelDB misses most corruption: it skips corrupt records,
 * deletes files that then appear obsolete, returns whatever a table contains, or aborts on an assertion. This check
 * verifies every checksum in the files and writes nothing.
 *
 * Formats: https://github.com/google/leveldb/blob/1.20/doc/table_format.md and log_format.md.
 */
import { open, readdir, readFile, stat, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../common/units.ts';
import { maskedCrc32c } from '../crc32c.ts';
import { snappyDecompress } from '../snappy.ts';
import { logBlockSizeBytes, logHeaderSizeBytes, parseLiveTables } from './level-manifest.ts';
import { ignoreNotFound, withDiskErrors } from './system-error.ts';

export interface LevelFileProblem {
  readonly file: string;
  /** A description such as `checksum mismatch in data block at byte 4096`. */
  readonly what: string;
}

interface CheckProgress {
  /** Called with the number of bytes read since the previous call. */
  readonly read?: (bytes: number) => void;
}

const footerSizeBytes = 48;
const tableMagic = Uint8Array.of(0x57, 0xfb, 0x80, 0x8b, 0x24, 0x75, 0x47, 0xdb);
/** Every block of a table is followed by its compression type and checksum. */
const trailerSizeBytes = 5;
const readChunkBytes = 4 * MiB;

/**
 * Returns the problems in the store at `path`, or none if it does not exist. Normal crash leftovers are not reported.
 * Rejects with a `DiskError`.
 */
export function checkLevelFiles(path: string, progress: CheckProgress = {}): Promise<LevelFileProblem[]> {
  return withDiskErrors(path, async () => {
    const files = (await readdir(path).catch(ignoreNotFound)) ?? [];
    const problems: LevelFileProblem[] = [];
    const liveTables = await readLiveTables(path, files);
    for (const file of files.toSorted()) {
      const tableNumber = /^(\d+)\.(?:ldb|sst)$/.exec(file)?.[1];
      if (tableNumber !== undefined && liveTables?.has(Number(tableNumber)) === false) continue;
      const descriptions = await checkFile(join(path, file), file, new Set(files), progress);
      problems.push(...descriptions.map((description) => ({ file, what: description })));
    }
    // LevelDB creates a store by writing MANIFEST-000001 and then CURRENT, so a crash can leave MANIFEST-000001 without
    // CURRENT.
    const isStore = files.some((file) => /\.(log|ldb|sst)$|^MANIFEST-/.test(file) && file !== 'MANIFEST-000001');
    if (isStore && !files.includes('CURRENT')) problems.push({ file: 'CURRENT', what: 'file is missing' });
    return problems;
  });
}

/** Returns null if the MANIFEST is missing or corrupt, in which case every table is checked. */
async function readLiveTables(path: string, files: readonly string[]): Promise<ReadonlySet<number> | null> {
  if (!files.includes('CURRENT')) return null;
  const manifest = (await readFile(join(path, 'CURRENT'), 'latin1')).trim();
  return files.includes(manifest) ? parseLiveTables(await readFile(join(path, manifest))) : null;
}

/** Returns the total size of the store's files, nearly all of which `checkLevelFiles` reads. */
export async function measureLevelStore(path: string): Promise<number> {
  const files = (await readdir(path).catch(ignoreNotFound)) ?? [];
  const sizes = await Promise.all(files.map(async (file) => (await stat(join(path, file))).size));
  return sizes.reduce((sum, size) => sum + size, 0);
}

async function checkFile(
  path: string,
  file: string,
  files: ReadonlySet<string>,
  progress: CheckProgress,
): Promise<string[]> {
  if (file === 'CURRENT') return checkCurrent(path, files);
  const check = /\.(ldb|sst)$/.test(file) ? checkTable : /\.log$|^MANIFEST-/.test(file) ? checkRecordFile : null;
  if (check === null) return [];
  const handle = await open(path, 'r');
  try {
    return await check(handle, progress);
  } finally {
    await handle.close();
  }
}

async function checkCurrent(path: string, files: ReadonlySet<string>): Promise<string[]> {
  const text = await readFile(path, 'latin1');
  if (!/^MANIFEST-\d+\n$/.test(text)) return ['does not reference a MANIFEST file'];
  return files.has(text.trim()) ? [] : [`references ${text.trim()}, which is missing`];
}

/**
 * Checks a write-ahead log or MANIFEST, which consists of checksummed records in 32 KiB blocks. A truncated tail is
 * normal after a crash.
 */
async function checkRecordFile(handle: FileHandle, { read: onRead }: CheckProgress): Promise<string[]> {
  const { size } = await handle.stat();
  const problems: string[] = [];
  for (let chunkOffset = 0; chunkOffset < size; chunkOffset += readChunkBytes) {
    const bytes = await readAt(handle, chunkOffset, Math.min(readChunkBytes, size - chunkOffset));
    for (let blockOffset = 0; blockOffset < bytes.length; blockOffset += logBlockSizeBytes) {
      const block = bytes.subarray(blockOffset, blockOffset + logBlockSizeBytes);
      const problem = checkRecordBlock(block, chunkOffset + blockOffset);
      if (problem !== null) problems.push(problem);
    }
    onRead?.(bytes.length);
  }
  return problems;
}

/** Returns the block's first problem, or null. LevelDB also skips the rest of a corrupt block. */
function checkRecordBlock(block: Buffer, offset: number): string | null {
  for (let position = 0; position + logHeaderSizeBytes <= block.length;) {
    const length = block.readUInt16LE(position + 4);
    const end = position + logHeaderSizeBytes + length;
    // The rest of the block is zeros. At the end of the file, that is preallocated space that was never written.
    if (length === 0 && block[position + 6] === 0 && block.subarray(position).every((byte) => byte === 0)) {
      return block.length === logBlockSizeBytes ? `block at byte ${offset} is zero-filled` : null;
    }
    if (end > block.length)
      return block.length === logBlockSizeBytes
        ? `record at byte ${offset + position} extends past the end of its block`
        : null;
    if (block.readUInt32LE(position) !== maskedCrc32c(block.subarray(position + 6, end))) {
      return `checksum mismatch in record at byte ${offset + position}`;
    }
    position = end;
  }
  return null;
}

interface BlockHandle {
  readonly offset: number;
  readonly size: number;
}

/** Checks a table, which consists of data blocks, meta blocks, their indexes, and a footer that locates the indexes. */
async function checkTable(handle: FileHandle, { read: onRead }: CheckProgress): Promise<string[]> {
  const { size } = await handle.stat();
  if (size < footerSizeBytes) return ['file is too short to contain a footer'];
  const footer = await readAt(handle, size - footerSizeBytes, footerSizeBytes);
  if (!footer.subarray(footerSizeBytes - tableMagic.length).equals(tableMagic)) return ['invalid footer'];
  const metaIndex = parseBlockHandle(footer, 0);
  const index = metaIndex && parseBlockHandle(footer, metaIndex.end);
  if (metaIndex === null || index === null) return ['invalid footer'];
  const problems: string[] = [];
  /** Reads a block with its trailer. If it is corrupt, records the problem and returns null. */
  const readBlock = async ({ offset, size: bytes }: BlockHandle, label: string): Promise<Buffer | null> => {
    if (offset + bytes + trailerSizeBytes > size - footerSizeBytes) {
      problems.push(`${label} at byte ${offset} extends past the end of the file`);
      return null;
    }
    const block = await readAt(handle, offset, bytes + trailerSizeBytes);
    onRead?.(block.length);
    if (block.readUInt32LE(bytes + 1) === maskedCrc32c(block.subarray(0, bytes + 1))) return block;
    problems.push(`checksum mismatch in ${label} at byte ${offset}`);
    return null;
  };
  for (const [indexHandle, label] of [
    [metaIndex, 'filter block'],
    [index, 'data block'],
  ] as const) {
    const block = await readBlock(indexHandle, 'index block');
    if (block === null) continue;
    const handles = parseIndexBlock(decodeBlock(block));
    if (handles === null) problems.push(`invalid index block at byte ${indexHandle.offset}`);
    for (const blockHandle of handles ?? []) await readBlock(blockHandle, label);
  }
  return problems;
}

/** Strips the trailer and decompresses the block if necessary. The checksum must already have been verified. */
function decodeBlock(block: Buffer): Buffer {
  const bytes = block.subarray(0, -trailerSizeBytes);
  return block.at(-trailerSizeBytes) === 1 ? Buffer.from(snappyDecompress(bytes).buffer) : bytes;
}

/** Returns the block handles in an index block, or null if it is malformed. */
function parseIndexBlock(block: Buffer): BlockHandle[] | null {
  const handles: BlockHandle[] = [];
  if (block.length < 4) return null;
  const entriesEnd = block.length - 4 * (1 + block.readUInt32LE(block.length - 4));
  let position = 0;
  while (position < entriesEnd) {
    const lengths = readVarints(block, position, 3);
    if (lengths === null) return null;
    const [, keyBytes = 0, valueBytes = 0] = lengths.values;
    const valueOffset = lengths.end + keyBytes;
    position = valueOffset + valueBytes;
    const handle = parseBlockHandle(block.subarray(0, position), valueOffset);
    if (handle === null) return null;
    handles.push(handle);
  }
  return position === entriesEnd ? handles : null;
}

/** Returns the block handle at `position` and the position after it, or null if it is malformed. */
function parseBlockHandle(bytes: Buffer, position: number): (BlockHandle & { readonly end: number }) | null {
  const varints = readVarints(bytes, position, 2);
  const [offset = 0, size = 0] = varints?.values ?? [];
  return varints && { offset, size, end: varints.end };
}

function readVarints(bytes: Buffer, startOffset: number, count: number): { values: number[]; end: number } | null {
  const values: number[] = [];
  let position = startOffset;
  for (let value = 0, scale = 1; values.length < count; position += 1) {
    const byte = bytes[position];
    if (byte === undefined || !Number.isSafeInteger(scale)) return null;
    value += (byte & 127) * scale;
    scale *= 128;
    if (byte < 128) {
      values.push(value);
      value = 0;
      scale = 1;
    }
  }
  return { values, end: position };
}

async function readAt(handle: FileHandle, offset: number, length: number): Promise<Buffer> {
  const bytes = Buffer.alloc(length);
  for (let position = 0; position < length;) {
    const { bytesRead } = await handle.read(bytes, position, length - position, offset + position);
    if (bytesRead === 0) throw new Error('the file was truncated while being read');
    position += bytesRead;
  }
  return bytes;
}

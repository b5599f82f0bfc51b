/** Searches a node's data directory, both raw and decompressed, to verify that data has been physically removed. */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { constants, zstdDecompressSync } from 'node:zlib';
import { Level } from 'level';

const zstdMagic = Buffer.from('28b52ffd', 'hex');

/** Decompresses every zstd frame in `bytes`. This also finds overwritten values that LevelDB has not compacted yet. */
function* decompressFrames(bytes: Buffer): Generator<Buffer, void, void> {
  for (let offset = bytes.indexOf(zstdMagic); offset >= 0; offset = bytes.indexOf(zstdMagic, offset + 1))
    try {
      // The file may contain only part of the frame.
      yield zstdDecompressSync(bytes.subarray(offset), { finishFlush: constants.ZSTD_e_continue });
    } catch {
      // The magic number occurred by chance.
    }
}

/**
 * Strips the record headers from a LevelDB write-ahead log, because they split large values. Each fragment has one
 * header, and no fragment crosses a 32 KiB block boundary.
 */
function stripRecordHeaders(log: Buffer): Buffer {
  const [blockBytes, headerBytes] = [32_768, 7];
  const fragments: Buffer[] = [];
  for (let blockStart = 0; blockStart < log.length; blockStart += blockBytes) {
    const end = Math.min(blockStart + blockBytes, log.length);
    for (let offset = blockStart; offset + headerBytes < end;) {
      const nextOffset = offset + headerBytes + log.readUInt16LE(offset + 4);
      fragments.push(log.subarray(offset + headerBytes, Math.min(nextOffset, end)));
      offset = nextOffset;
    }
  }
  return Buffer.concat(fragments);
}

/**
 * Returns the keywords that occur anywhere in the data directory. If `openDatabases` is false, only the raw files are
 * read, so the node may still be running.
 */
export async function findStoredKeywords(
  dataDir: string,
  keywords: readonly string[],
  { openDatabases = true }: { readonly openDatabases?: boolean } = {},
): Promise<string[]> {
  const foundKeywords = new Set<string>();
  const search = (bytes: Buffer): void => {
    for (const keyword of keywords) if (bytes.includes(keyword)) foundKeywords.add(keyword);
  };
  const databaseDirs = new Set<string>();
  for (const entry of readdirSync(dataDir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const file = join(entry.parentPath, entry.name);
    if (openDatabases && entry.name === 'CURRENT') databaseDirs.add(dirname(file));
    const bytes = readFileSync(file);
    for (const content of entry.name.endsWith('.log') ? [bytes, stripRecordHeaders(bytes)] : [bytes]) {
      search(content);
      for (const raw of decompressFrames(content)) search(raw);
    }
  }
  for (const path of databaseDirs) {
    const database = new Level<Buffer, Buffer>(path, { keyEncoding: 'buffer', valueEncoding: 'buffer' });
    for await (const [key, value] of database.iterator()) {
      search(key);
      search(value);
      for (let offset = value.indexOf(zstdMagic); offset >= 0; offset = value.indexOf(zstdMagic, offset + 1))
        search(zstdDecompressSync(value.subarray(offset)));
    }
    await database.close();
  }
  return keywords.filter((keyword) => foundKeywords.has(keyword));
}

/**
 * Searches a node's data directory to verify that data has been physically removed. The search covers the raw files,
 * their compressed frames, and the entries inside packs.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { constants, crc32, zstdDecompressSync } from 'node:zlib';
import { Level } from 'level';
import { runSync } from '../../src/platform/executor.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { EntryRebuilder } from '../../src/store/packs/entry-rebuilder.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { Pack } from '../../src/store/packs/pack.ts';
import { listLevelValues, stripRecordHeaders } from './level-values.ts';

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
 * Rebuilds the payloads of a pack's entries. Searching the pack itself would miss hex values, which it stores as bytes.
 * A chunk of an index has a seeded checksum, and is skipped: it holds values in their original form.
 */
function unpackPayloads(record: Buffer): Buffer[] {
  if (record.readUInt32BE() !== crc32(record.subarray(4))) return [];
  const pack = new Pack(record, realCodec);
  const entries = runSync(new EntryRebuilder(realCodec).rebuildRange(pack, pack.first, pack.last));
  return entries.map(({ payload }) => Buffer.from(payload));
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
    const isPackFile = basename(entry.parentPath) === packStoreName;
    if (openDatabases && entry.name === 'CURRENT' && !isPackFile) databaseDirs.add(dirname(file));
    const bytes = readFileSync(file);
    const contents = [
      bytes,
      ...(entry.name.endsWith('.log') ? [stripRecordHeaders(bytes)] : []),
      ...(isPackFile ? listLevelValues(entry.name, bytes).flatMap(unpackPayloads) : []),
    ];
    for (const content of contents) {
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

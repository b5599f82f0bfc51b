/** Reads and renames archive files that another cluster wrote. */
import { createHash } from 'node:crypto';
import { open, rm } from 'node:fs/promises';
import { zstdDecompressSync } from 'node:zlib';
import { parquetMetadataAsync, parquetReadObjects } from 'hyparquet';
import { MiB, nsPerUs } from '../../common/units.ts';
import { fullSha256 } from '../../platform/digest.ts';
import { filterKey, spansKey } from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import type { FileContents } from '../location-control.ts';
import { hashBytes, treeOf } from '../proofs/hash-tree.ts';
import { type ObjectStore, ObjectStoreError } from './object-store/place.ts';

const chunkBytes = 4 * MiB;

async function* readChunks(place: ObjectStore, key: string): AsyncGenerator<Uint8Array, void, undefined> {
  for (let at = 0; ; at += chunkBytes) {
    const chunk = await place.read(key, at, at + chunkBytes);
    if (chunk === null) throw new ObjectStoreError(`${key} in ${place.name} is missing`);
    yield chunk;
    if (chunk.length < chunkBytes) return;
  }
}

/** Derives the record of a file from its bytes. Damage that leaves the file parseable cannot be detected. */
export async function inspectFile(place: ObjectStore, name: string): Promise<FileContents> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of readChunks(place, filterKey(name))) chunks.push(chunk);
  const filter = Buffer.concat(chunks);
  // The leaves of the hash tree follow the last part, which is that of the highest attribute hash.
  const leaves = filter.subarray(new FilterReader(filter, `the filter ${name}`).getPartRange(0xffff_ffff).end);
  const hash = createHash('sha256');
  let bytes = 0;
  for await (const chunk of readChunks(place, spansKey(name))) {
    hash.update(chunk);
    bytes += chunk.length;
  }
  return {
    ...(await readStartTimes(place, spansKey(name), bytes)),
    bytes,
    sha256: hash.digest('hex'),
    filterBytes: filter.length,
    filterSha256: fullSha256(filter).toString('hex'),
    ...(leaves.length > 0 && leaves.length % hashBytes === 0 ? { tree: treeOf(leaves) } : {}),
  };
}

async function readStartTimes(
  place: ObjectStore,
  key: string,
  byteLength: number,
): Promise<Pick<FileContents, 'spans' | 'earliestNanos' | 'latestNanos'>> {
  const file = {
    byteLength,
    slice: async (start: number, end = byteLength) => new Uint8Array((await place.read(key, start, end)) ?? []).buffer,
  };
  const metadata = await parquetMetadataAsync(file);
  const options = {
    file,
    metadata,
    columns: ['Timestamp'],
    compressors: { ZSTD: (input: Uint8Array): Uint8Array => zstdDecompressSync(input) },
    parsers: { timestampFromMicroseconds: (us: bigint) => us },
  };
  let [spans, earliestUs, latestUs] = [0, 2n ** 64n / nsPerUs, 0n];
  for (const group of metadata.row_groups) {
    const rowEnd = spans + Number(group.num_rows);
    for (const row of await parquetReadObjects({ ...options, rowStart: spans, rowEnd })) {
      const us = row['Timestamp'] as bigint;
      if (us < earliestUs) earliestUs = us;
      if (us > latestUs) latestUs = us;
    }
    spans = rowEnd;
  }
  return { spans, earliestNanos: String(earliestUs * nsPerUs), latestNanos: String((latestUs + 1n) * nsPerUs - 1n) };
}

/** At every moment, one of the two names has both the Parquet file and the filter. */
export async function renameFile(place: ObjectStore, from: string, to: string): Promise<void> {
  for (const keyOf of [filterKey, spansKey]) await copyObject(place, keyOf(from), keyOf(to));
  for (const keyOf of [spansKey, filterKey]) await place.remove(keyOf(from));
  // Otherwise the old versions would outlive the file's expiry.
  for (const keyOf of [spansKey, filterKey]) await place.removeVersionsOf?.(keyOf(from));
}

async function copyObject(place: ObjectStore, from: string, to: string): Promise<void> {
  const path = await place.draft();
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  let bytes = 0;
  try {
    const draft = await open(path, 'wx');
    try {
      for await (const chunk of readChunks(place, from)) {
        await draft.writeFile(chunk);
        for (const hash of [sha256, md5]) hash.update(chunk);
        bytes += chunk.length;
      }
      await draft.sync();
    } finally {
      await draft.close();
    }
    await place.put(to, { path, bytes, sha256: sha256.digest('hex'), md5: md5.digest('hex') });
  } finally {
    await rm(path, { force: true });
  }
}

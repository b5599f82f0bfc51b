/** Reads and renames archive files that another cluster wrote. */
import { createHash } from 'node:crypto';
import { open, rm } from 'node:fs/promises';
import { parquetMetadataAsync, parquetReadObjects } from 'hyparquet';
import { MiB, nsPerUs } from '../../common/units.ts';
import { fullSha256 } from '../../platform/digest.ts';
import { toFilterKey, toParquetKey } from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import type { FileContents } from '../location-control.ts';
import { merkleHashSizeBytes, buildMerkleTree } from '../proofs/merkle-tree.ts';
import { type ObjectStore, ObjectStoreError } from '../../object-store/object-store.ts';
import { compressors, type FileBytes, listRowRanges, openUnverified } from './parquet/file-bytes.ts';

const chunkBytes = 4 * MiB;

async function* readChunks(store: ObjectStore, key: string): AsyncGenerator<Uint8Array, void, undefined> {
  for (let offset = 0; ; offset += chunkBytes) {
    const chunk = await store.read(key, offset, offset + chunkBytes);
    if (chunk === null) throw new ObjectStoreError(`${key} is missing from ${store.name}`);
    yield chunk;
    if (chunk.length < chunkBytes) return;
  }
}

/** Recomputes a file's metadata from its bytes. Corruption that leaves the file parseable cannot be detected. */
export async function inspectFile(store: ObjectStore, name: string): Promise<FileContents> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of readChunks(store, toFilterKey(name))) chunks.push(chunk);
  const filterFile = Buffer.concat(chunks);
  const leaves = filterFile.subarray(new FilterReader(filterFile, `filter file ${name}`).leavesOffset);
  const hash = createHash('sha256');
  let sizeBytes = 0;
  for await (const chunk of readChunks(store, toParquetKey(name))) {
    hash.update(chunk);
    sizeBytes += chunk.length;
  }
  return {
    ...(await readStartTimes(openUnverified(store, toParquetKey(name), sizeBytes))),
    bytes: sizeBytes,
    sha256: hash.digest('hex'),
    filterBytes: filterFile.length,
    filterSha256: fullSha256(filterFile).toString('hex'),
    ...(leaves.length > 0 && leaves.length % merkleHashSizeBytes === 0 ? { tree: buildMerkleTree(leaves) } : {}),
  };
}

async function readStartTimes(file: FileBytes): Promise<Pick<FileContents, 'spans' | 'earliestNanos' | 'latestNanos'>> {
  const metadata = await parquetMetadataAsync(file);
  const parsers = { timestampFromMicroseconds: (startUs: bigint) => startUs };
  const rowRanges = listRowRanges(metadata);
  let [earliestUs, latestUs] = [2n ** 64n / nsPerUs, 0n];
  for (const range of rowRanges)
    for (const row of await parquetReadObjects({
      file,
      metadata,
      columns: ['Timestamp'],
      compressors,
      parsers,
      ...range,
    })) {
      const startUs = row['Timestamp'] as bigint;
      if (startUs < earliestUs) earliestUs = startUs;
      if (startUs > latestUs) latestUs = startUs;
    }
  return {
    spans: rowRanges.at(-1)?.rowEnd ?? 0,
    earliestNanos: String(earliestUs * nsPerUs),
    latestNanos: String((latestUs + 1n) * nsPerUs - 1n),
  };
}

/** The steps are ordered so that, at every moment, one of the two names has both the Parquet file and the filter. */
export async function renameFile(store: ObjectStore, oldName: string, newName: string): Promise<void> {
  for (const toKey of [toFilterKey, toParquetKey]) await copyObject(store, toKey(oldName), toKey(newName));
  for (const toKey of [toParquetKey, toFilterKey]) await store.remove(toKey(oldName));
  // In a versioned bucket, the versions under the old name would otherwise outlive the file's expiry.
  for (const toKey of [toParquetKey, toFilterKey]) await store.removeAllVersions?.(toKey(oldName));
}

async function copyObject(store: ObjectStore, sourceKey: string, targetKey: string): Promise<void> {
  const path = await store.createTempPath();
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  let sizeBytes = 0;
  try {
    const tempFile = await open(path, 'wx', store.tempFileMode);
    try {
      for await (const chunk of readChunks(store, sourceKey)) {
        await tempFile.writeFile(chunk);
        for (const hash of [sha256, md5]) hash.update(chunk);
        sizeBytes += chunk.length;
      }
      await tempFile.sync();
    } finally {
      await tempFile.close();
    }
    await store.putFile(targetKey, { path, bytes: sizeBytes, sha256: sha256.digest('hex'), md5: md5.digest('hex') });
  } finally {
    await rm(path, { force: true });
  }
}

/**
 * A cache of the SHA-256 digests of each block of the archive files that this node has verified. Here, a block is a
 * fixed-size byte range of a file, not a block of spans. The log records one hash for a whole file, so without these
 * digests every lookup would have to download the whole file.
 *
 * Entries are keyed by the file's hash, so they never become stale. They need no checksum either: a corrupt digest
 * matches no block, which causes the whole file to be verified again. A failure to write the cache only costs time.
 */
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { KiB } from '../common/units.ts';
import { BoundedCache } from '../platform/bounded-cache.ts';
import { createDataSubdirectory } from '../platform/real/private-files.ts';

export const digestBlockSizeBytes = 128 * KiB;
export const blockDigestSizeBytes = 32;

/** The memory cache stays small, because the digests of a 100 MB file take only 25 KB. */
const maxMemoryEntries = 256;
const maxDiskEntries = 20_000;
/** Smaller files are verified with a single request, so their digests are not worth storing on disk. */
const minBlocksForDisk = 9;

export interface Checksum {
  readonly bytes: number;
  /** In hex. */
  readonly sha256: string;
}

export class BlockDigestCache {
  readonly #directory: string | null;
  readonly #memoryCache = new BoundedCache<string, Buffer>(maxMemoryEntries);

  /** Without a directory, digests are kept only in memory. */
  constructor(directory: string | null) {
    this.#directory = directory;
  }

  async get(file: Checksum): Promise<Buffer | null> {
    const path = this.#getPath(file);
    const digests =
      this.#memoryCache.peek(file.sha256) ?? (path === null ? null : await readFile(path).catch(() => null));
    if (digests?.length !== blockDigestSizeBytes * Math.ceil(file.bytes / digestBlockSizeBytes)) return null;
    this.#memoryCache.set(file.sha256, digests);
    return digests;
  }

  async set(file: Checksum, digests: Buffer): Promise<void> {
    this.#memoryCache.set(file.sha256, digests);
    const path = this.#getPath(file);
    if (path === null || this.#directory === null) return;
    try {
      await createDataSubdirectory(this.#directory);
      await writeFile(path, digests);
      await evictOldest(this.#directory);
    } catch {
      // Without the stored digests, the next process only has to verify the file again.
    }
  }

  async delete(file: Checksum): Promise<void> {
    this.#memoryCache.delete(file.sha256);
    const path = this.#getPath(file);
    if (path !== null) await rm(path, { force: true }).catch(() => undefined);
  }

  #getPath({ bytes, sha256 }: Checksum): string | null {
    return this.#directory === null || bytes < minBlocksForDisk * digestBlockSizeBytes
      ? null
      : join(this.#directory, sha256);
  }
}

/** Evicts the oldest tenth of a full cache, which includes the entries of long-expired files. */
async function evictOldest(directory: string): Promise<void> {
  const names = await readdir(directory);
  if (names.length <= maxDiskEntries) return;
  const entries: { readonly path: string; readonly writtenMs: number }[] = [];
  for (const path of names.map((name) => join(directory, name)))
    entries.push({ path, writtenMs: (await stat(path)).mtimeMs });
  entries.sort((a, b) => a.writtenMs - b.writtenMs);
  for (const { path } of entries.slice(0, maxDiskEntries / 10)) await rm(path, { force: true });
}

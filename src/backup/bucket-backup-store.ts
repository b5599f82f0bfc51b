/** A bucket that holds a backup. Its objects are immutable, and its manifest changes only by a conditional write. */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { MiB } from '../common/units.ts';
import type { BucketStore, ObjectRevision } from '../object-store/bucket-store.ts';
import { mapAhead } from '../recovery/read-ahead.ts';
import { BackupError } from './backup-error.ts';
import { BackupGapError, type BackupStore, forEachConcurrently, MissingObjectError } from './backup-store.ts';
import { assertConditionalWrites, assertUnusedPrefix } from './bucket-checks.ts';
import { manifestKey, objectPrefix, parseBackupKey, toBackupFilterKey } from './manifest.ts';

const readChunkBytes = 8 * MiB;

export class BucketBackupStore implements BackupStore {
  readonly location: string;
  readonly layout = 'bucket';
  readonly #bucket: BucketStore;
  readonly #signal: AbortSignal | undefined;
  #isChecked = false;

  /** `signal` cancels the reads in progress. It requires a bucket with `retryForMs`, which times out stalled ones. */
  constructor(bucket: BucketStore, signal?: AbortSignal) {
    this.#signal = signal;
    this.location = bucket.name;
    this.#bucket = bucket;
  }

  async readManifest(): ReturnType<BackupStore['readManifest']> {
    const object = await this.#bucket.readRevision(manifestKey);
    if (object === null) return null;
    const { bytes, ...revision } = object;
    return { bytes, revision };
  }

  async *read(key: string, sizeHint = 0): AsyncGenerator<Uint8Array, void, undefined> {
    const readChunk = async (index: number): Promise<Uint8Array> => {
      const chunk = await this.#bucket.read(key, index * readChunkBytes, (index + 1) * readChunkBytes, this.#signal);
      if (chunk === null) throw new MissingObjectError(key);
      return chunk;
    };
    // A short chunk is the last one. The object may be longer than expected.
    const count = Math.floor(sizeHint / readChunkBytes) + 1;
    for (let start = 0; ; start += count) {
      const indexes = Array.from({ length: count }, (_, offset) => start + offset);
      for await (const chunk of mapAhead(indexes, readChunk, () => 2 * readChunkBytes)) {
        yield chunk;
        if (chunk.length < readChunkBytes) return;
      }
    }
  }

  async readSizes(keys: readonly string[], prefix: string): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>();
    for await (const { key, bytes } of this.#bucket.list(prefix)) sizes.set(key, bytes);
    await forEachConcurrently(
      keys.filter((key) => !key.startsWith(prefix)),
      async (key) => {
        const bytes = await this.#bucket.readSize(key);
        if (bytes !== null) sizes.set(key, bytes);
      },
    );
    return sizes;
  }

  async *listKeys(prefix: string, isRecursive = false): AsyncGenerator<string, void, undefined> {
    // The names of log files start with a zero, and only they are needed from the top level.
    for await (const { key } of this.#bucket.list(prefix === '' && !isRecursive ? '0' : prefix))
      if (isRecursive || !key.includes('/', prefix.length)) yield key;
  }

  async describeMissingManifest(): Promise<string | null> {
    if ((await this.#bucket.findDeleteMarker(manifestKey)) !== null)
      return `a delete marker hides ${manifestKey}, but its older versions exist: remove the delete markers of this prefix before a lifecycle rule expires those versions (see "Recover a deleted bucket prefix" in backup.md)`;
    for await (const { key } of this.#bucket.list(objectPrefix))
      if (parseBackupKey(key) !== null)
        return `it has backup files, but no ${manifestKey}: see "Recover a lost manifest" in backup.md`;
    return null;
  }

  withWriteAccess<Result>(body: () => Promise<Result>): Promise<Result> {
    return body();
  }

  async checkWritable(hasManifest: boolean): Promise<void> {
    if (!hasManifest) {
      await assertUnusedPrefix(this.#bucket);
      // A new manifest would make all hidden versions obsolete.
      const reason = await this.describeMissingManifest();
      if (reason !== null)
        throw new BackupGapError(
          `${this.location} held a backup, and ${reason}, or start a new backup in another prefix`,
        );
    }
    if (!this.#isChecked) await assertConditionalWrites(this.#bucket);
    this.#isChecked = true;
  }

  async writeFile(...[chunks, inspect]: Parameters<BackupStore['writeFile']>): ReturnType<BackupStore['writeFile']> {
    const path = await this.#bucket.createTempPath();
    const removeTempFile = (): void => this.#bucket.removeTempFilesSync();
    process.on('exit', removeTempFile);
    try {
      await pipeline(chunks, createWriteStream(path, { mode: 0o600, highWaterMark: MiB }));
      const read = (): AsyncIterable<Uint8Array> => createReadStream(path, { highWaterMark: MiB });
      const key = await inspect(read);
      if (key === null) return null;
      const { md5, ...content } = await hashChunks(read());
      await this.#bucket.putFile(key, { path, md5, ...content });
      return { key, ...content };
    } finally {
      process.off('exit', removeTempFile);
      removeTempFile();
    }
  }

  writeBytes(key: string, bytes: Uint8Array): Promise<void> {
    return this.#bucket.putBytes(key, bytes);
  }

  async replaceManifest(bytes: Uint8Array, previous: unknown): Promise<ObjectRevision> {
    const previousRevision = previous as ObjectRevision | null;
    let revision = await this.#bucket.putIf(manifestKey, bytes, previousRevision?.etag ?? null);
    if (revision === null) {
      // If a response is lost, the retry conflicts with the first attempt.
      const current = await this.#bucket.readRevision(manifestKey);
      if (current === null || Buffer.compare(current.bytes, bytes) !== 0)
        throw new BackupError(
          `another \`quorate backup\` is writing to ${this.location}: run only one process for each prefix`,
        );
      revision = current;
    }
    if (previousRevision !== null) await this.#bucket.tryRemoveRevision(manifestKey, previousRevision);
    return revision;
  }

  remove(key: string): Promise<void> {
    return this.#bucket.remove(key);
  }

  removeVersions(key: string): Promise<void> {
    const matches = async (candidate: string): Promise<boolean> =>
      candidate === key || candidate === toBackupFilterKey(key);
    return this.#bucket.removeVersions(matches, manifestKey, key);
  }

  async findVersionedKeys(isSelected: (key: string) => boolean): Promise<ReadonlySet<string>> {
    const keys = new Set<string>();
    const collect = async (key: string): Promise<boolean> => {
      if (isSelected(key)) keys.add(key);
      return false;
    };
    await this.#bucket.removeVersions(collect, manifestKey, objectPrefix);
    return keys;
  }
}

async function hashChunks(chunks: AsyncIterable<Uint8Array>): Promise<{ bytes: number; sha256: string; md5: string }> {
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  let bytes = 0;
  for await (const chunk of chunks) {
    sha256.update(chunk);
    md5.update(chunk);
    bytes += chunk.length;
  }
  return { bytes, sha256: sha256.digest('hex'), md5: md5.digest('hex') };
}

/** A directory that holds a backup. A file gets its name only once it is complete and synced. */
import assert from 'node:assert';
import { createReadStream } from 'node:fs';
import { chmod, chown, mkdir, opendir, readdir, readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { toError } from '../common/errors.ts';
import { KiB, MiB } from '../common/units.ts';
import {
  createPrivateDirectory,
  isPublicDirectory,
  makeEntryPrivate,
  privateDirectoryMode,
} from '../platform/real/private-files.ts';
import { syncDirectory } from '../platform/real/slot-file.ts';
import { ignoreNotFound, toDiskError } from '../platform/real/system-error.ts';
import { parseBackupFileName } from '../recovery/backup-file.ts';
import { BackupError } from './backup-error.ts';
import { type BackupStore, forEachConcurrently, MissingObjectError } from './backup-store.ts';
import { DirectoryLock } from './directory-lock.ts';
import { manifestKey, metadataPrefix, objectPrefix } from './manifest.ts';

export class DirectoryBackupStore implements BackupStore {
  readonly location: string;
  readonly layout = 'directory';
  #heldLock: DirectoryLock | null = null;
  #hasCheckedModes = false;

  constructor(directory: string) {
    this.location = directory;
  }

  async readManifest(): ReturnType<BackupStore['readManifest']> {
    await stat(`${this.location}/.`).catch((error: unknown) => {
      throw new BackupError(`failed to read backup directory ${this.location}: ${toError(error).message}`);
    });
    const bytes = await readFile(join(this.location, manifestKey)).catch(ignoreNotFound);
    return bytes === undefined ? null : { bytes, revision: true };
  }

  read(key: string, sizeHint = 0): AsyncIterable<Uint8Array> {
    return streamFile(join(this.location, key), sizeHint);
  }

  async readSizes(keys: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>();
    await forEachConcurrently(keys, async (key) => {
      const stats = await stat(join(this.location, key)).catch(ignoreNotFound);
      if (stats !== undefined) sizes.set(key, stats.size);
    });
    return sizes;
  }

  async *listKeys(prefix: string, isRecursive = false): AsyncGenerator<string, void, undefined> {
    const directory = await opendir(join(this.location, prefix), { bufferSize: 1_024 }).catch(ignoreNotFound);
    for await (const entry of directory ?? [])
      if (!entry.isDirectory()) yield prefix + entry.name;
      else if (isRecursive) yield* this.listKeys(`${prefix}${entry.name}/`, true);
  }

  async describeMissingManifest(): Promise<string | null> {
    const hasDirectory = async (name: string): Promise<boolean> =>
      (await stat(join(this.location, name)).catch(ignoreNotFound))?.isDirectory() === true;
    if (await hasDirectory(metadataPrefix)) return `${manifestKey} is missing, so lost files may go unnoticed`;
    if (!(await hasDirectory(objectPrefix))) return null;
    return `it has the ${objectPrefix} of a backup in a bucket, but not its ${manifestKey}: copy that object too`;
  }

  async withWriteAccess<Result>(body: () => Promise<Result>): Promise<Result> {
    try {
      await createPrivateDirectory(this.location);
      this.#heldLock = new DirectoryLock(this.location);
      if (!this.#hasCheckedModes) await this.#makeExistingFilesPrivate();
      return await body();
    } catch (error) {
      throw error instanceof Error && 'syscall' in error ? toDiskError(error, this.location, '--to') : error;
    } finally {
      this.#heldLock?.release();
      this.#heldLock = null;
    }
  }

  /** The directory may have become public, or hold files that were copied into it. Unrelated files keep their modes. */
  async #makeExistingFilesPrivate(): Promise<void> {
    const stats = await stat(this.location);
    if (isPublicDirectory(stats))
      for (const name of await readdir(this.location))
        if (parseBackupFileName(name) !== null || `${name}/` === metadataPrefix)
          await makeEntryPrivate(join(this.location, name), stats);
    this.#hasCheckedModes = true;
  }

  async checkWritable(): Promise<void> {
    this.#lock.assertHeld();
  }

  async writeFile(...[chunks, inspect]: Parameters<BackupStore['writeFile']>): ReturnType<BackupStore['writeFile']> {
    let object = null;
    await this.#lock.writeFile(chunks, async (path) => {
      const key = await inspect(() => streamFile(path, MiB));
      if (key !== null) object = { key, bytes: (await stat(path)).size, sha256: '' };
      return key;
    });
    return object;
  }

  async writeBytes(key: string, bytes: Uint8Array): Promise<void> {
    const isMetadata = key.startsWith(metadataPrefix);
    const metadataPath = join(this.location, metadataPrefix);
    // It gets the mode and the owner of the backup itself, so that whoever could read or write that still can.
    if (isMetadata && (await mkdir(metadataPath, { recursive: true, mode: privateDirectoryMode })) !== undefined) {
      const stats = await stat(this.location);
      const { mode, uid, gid } = stats;
      // Some network file systems support neither call.
      await chmod(metadataPath, mode).catch(() => undefined);
      if (process.geteuid?.() === 0) await chown(metadataPath, uid, gid).catch(() => undefined);
      await makeEntryPrivate(metadataPath, stats);
    }
    await this.#lock.writeFile([bytes], async () => key);
    if (isMetadata) await syncDirectory(metadataPath);
  }

  async replaceManifest(bytes: Uint8Array): Promise<unknown> {
    await this.writeBytes(manifestKey, bytes);
    return true;
  }

  async remove(key: string): Promise<void> {
    this.#lock.assertHeld();
    await rm(join(this.location, key), { force: true });
  }

  /** A directory has no versions, but a removal is durable only once it has been synced. */
  async removeVersions(): Promise<void> {
    await syncDirectory(this.location);
  }

  async findVersionedKeys(): Promise<ReadonlySet<string>> {
    return new Set();
  }

  get #lock(): DirectoryLock {
    assert(this.#heldLock !== null, 'a backup can be changed only during an update');
    return this.#heldLock;
  }
}

async function* streamFile(path: string, sizeHint: number): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    yield* createReadStream(path, { highWaterMark: sizeHint >= MiB ? MiB : 64 * KiB }) as AsyncIterable<Uint8Array>;
  } catch (error) {
    ignoreNotFound(error);
    throw new MissingObjectError(path);
  }
}

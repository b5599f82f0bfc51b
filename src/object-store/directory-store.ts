/**
 * An object store backed by a directory. A file is renamed into place only after all its bytes are on disk, so readers
 * never see a partial file.
 */
import { mkdir, open, readdir, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { createPrivateDirectory, makeEntryPrivate } from '../platform/real/private-files.ts';
import { syncDirectory } from '../platform/real/slot-file.ts';
import { toDiskError, ignoreNotFound } from '../platform/real/system-error.ts';
import { TempFileTracker } from './temp-files.ts';
import { type ObjectStore, type LocalFile, markerKey, ObjectStoreError, type StoredFile } from './object-store.ts';

/** The subdirectory for files that are still being written. */
export const tempDirectoryName = 'unfinished';
const contentDirectories = ['spans', 'logs'];

export class DirectoryStore implements ObjectStore {
  readonly name: string;
  /** Other programs read an archive, so its root directory and the directories in that decide who has access. */
  readonly tempFileMode = 0o666;
  readonly #tempDirectory: string;
  readonly #tempFiles: TempFileTracker;

  constructor(path: string) {
    this.name = path;
    this.#tempDirectory = join(path, tempDirectoryName);
    this.#tempFiles = new TempFileTracker(this.#tempDirectory);
  }

  async createTempPath(): Promise<string> {
    return this.#withDiskErrors(async () => {
      await createPrivateDirectory(this.name);
      await this.#createDirectory(tempDirectoryName);
      // The root may have become public since the last write to one of these.
      const root = await stat(this.name);
      for (const name of contentDirectories) await makeEntryPrivate(join(this.name, name), root);
      return this.#tempFiles.createPath();
    });
  }

  removeStaleTempFiles(includeRecent: boolean): Promise<void> {
    return this.#withDiskErrors(async () => this.#tempFiles.removeStaleFiles(includeRecent));
  }

  removeTempFilesSync(): void {
    this.#tempFiles.removeAllSync();
  }

  async putFile(key: string, { path }: Pick<LocalFile, 'path'>): Promise<void> {
    const targetPath = join(this.name, key);
    await this.#withDiskErrors(async () => {
      await this.#createDirectory(dirname(key));
      await rename(path, targetPath);
      this.#tempFiles.untrack(path);
      // Sync all parent directories, because they may be new too.
      for (let directory = dirname(targetPath); directory.length >= this.name.length; directory = dirname(directory))
        await syncDirectory(directory);
    });
  }

  async putBytes(key: string, bytes: Uint8Array): Promise<void> {
    const path = await this.createTempPath();
    await this.#withDiskErrors(async () => writeFile(path, bytes, { flush: true })).catch(async (error: unknown) => {
      await rm(path, { force: true });
      throw error;
    });
    await this.putFile(key, { path });
  }

  async read(key: string, start: number, end: number): Promise<Uint8Array | null> {
    return this.#withDiskErrors(async () => {
      const file = await open(join(this.name, key)).catch(ignoreNotFound);
      if (file === undefined) return null;
      try {
        const { size } = await file.stat();
        const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(end, size) - start));
        let offset = 0;
        while (offset < bytes.length) {
          const { bytesRead } = await file.read(bytes, offset, bytes.length - offset, start + offset);
          if (bytesRead === 0) break;
          offset += bytesRead;
        }
        return bytes.subarray(0, offset);
      } finally {
        await file.close();
      }
    });
  }

  async checkAvailable(): Promise<void> {
    const names = (await this.#withDiskErrors(async () => readdir(this.name).catch(ignoreNotFound))) ?? [];
    if (![markerKey, ...contentDirectories].some((name) => names.includes(name)))
      throw new ObjectStoreError(`${this.name} does not contain an archive: mount its disk or check --archive`);
  }

  async *list(prefix: string): AsyncGenerator<StoredFile, void, undefined> {
    const entries = await this.#withDiskErrors(async () =>
      readdir(join(this.name, prefix), { recursive: true, withFileTypes: true }).catch(ignoreNotFound),
    );
    const paths = (entries ?? []).flatMap((entry) => (entry.isFile() ? [join(entry.parentPath, entry.name)] : []));
    for (const path of paths.toSorted()) {
      const { size } = await this.#withDiskErrors(async () => stat(path));
      yield { key: path.slice(this.name.length + 1), bytes: size };
    }
  }

  async remove(key: string): Promise<void> {
    await this.#withDiskErrors(async () => rm(join(this.name, key), { force: true }));
  }

  /** In a public root, the topmost directory keeps other users from all files below it, including older ones. */
  async #createDirectory(prefix: string): Promise<void> {
    await mkdir(join(this.name, prefix), { recursive: true });
    const [topmost = '.'] = prefix.split('/');
    if (topmost !== '.') await makeEntryPrivate(join(this.name, topmost), await stat(this.name));
  }

  async #withDiskErrors<Result>(operation: () => Promise<Result>): Promise<Result> {
    try {
      return await operation();
    } catch (error) {
      throw toDiskError(error, this.name, 'archive directory');
    }
  }
}

/**
 * An archive in a directory. A file gets its name only when all of its bytes are on the disk, so readers never see a part of one.
 */
import { mkdir, open, readdir, rename, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncDirectory } from '../../../platform/real/slot-file.ts';
import { toDiskError, ignoreNotFound } from '../../../platform/real/system-error.ts';
import { Drafts } from './drafts.ts';
import { type ObjectStore, type LocalFile, markerKey, ObjectStoreError, type StoredFile } from './place.ts';

/** The folder of files that are still being written. */
export const unfinished = 'unfinished';

export class DirectoryPlace implements ObjectStore {
  readonly name: string;
  readonly #unfinished: string;
  readonly #drafts: Drafts;

  constructor(path: string) {
    this.name = path;
    this.#unfinished = join(path, unfinished);
    this.#drafts = new Drafts(this.#unfinished);
  }

  async draft(): Promise<string> {
    return this.#tried(async () => {
      await mkdir(this.#unfinished, { recursive: true });
      return this.#drafts.next();
    });
  }

  removeLeftDrafts(isAll: boolean): Promise<void> {
    return this.#tried(async () => this.#drafts.removeLeft(isAll));
  }

  abandon(): void {
    this.#drafts.abandon();
  }

  async put(key: string, { path }: Pick<LocalFile, 'path'>): Promise<void> {
    const target = join(this.name, key);
    await this.#tried(async () => {
      await mkdir(dirname(target), { recursive: true });
      await rename(path, target);
      this.#drafts.forget(path);
      // The directories above may be new, too.
      for (let above = dirname(target); above.length >= this.name.length; above = dirname(above))
        await syncDirectory(above);
    });
  }

  async putBytes(key: string, bytes: Uint8Array): Promise<void> {
    const path = await this.draft();
    await this.#tried(async () => writeFile(path, bytes, { flush: true })).catch(async (error: unknown) => {
      await rm(path, { force: true });
      throw error;
    });
    await this.put(key, { path });
  }

  async read(key: string, start: number, end: number): Promise<Uint8Array | null> {
    return this.#tried(async () => {
      const file = await open(join(this.name, key)).catch(ignoreNotFound);
      if (file === undefined) return null;
      try {
        const { size } = await file.stat();
        const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(end, size) - start));
        let at = 0;
        while (at < bytes.length) {
          const { bytesRead } = await file.read(bytes, at, bytes.length - at, start + at);
          if (bytesRead === 0) break;
          at += bytesRead;
        }
        return bytes.subarray(0, at);
      } finally {
        await file.close();
      }
    });
  }

  async checkAvailable(): Promise<void> {
    const names = (await this.#tried(async () => readdir(this.name).catch(ignoreNotFound))) ?? [];
    if (!names.includes(markerKey) && !names.includes('spans'))
      throw new ObjectStoreError(`${this.name} contains no archive. Mount its disk, or correct --archive.`);
  }

  async *list(prefix: string): AsyncGenerator<StoredFile, void, undefined> {
    const found = await this.#tried(async () =>
      readdir(join(this.name, prefix), { recursive: true, withFileTypes: true }).catch(ignoreNotFound),
    );
    const paths = (found ?? []).flatMap((one) => (one.isFile() ? [join(one.parentPath, one.name)] : []));
    for (const path of paths.toSorted()) {
      const { size } = await this.#tried(async () => stat(path));
      yield { key: path.slice(this.name.length + 1), bytes: size };
    }
  }

  async remove(key: string): Promise<void> {
    await this.#tried(async () => rm(join(this.name, key), { force: true }));
  }

  async #tried<Result>(call: () => Promise<Result>): Promise<Result> {
    try {
      return await call();
    } catch (error) {
      throw toDiskError(error, this.name, 'directory for the archive');
    }
  }
}

/** Tracks temporary files, which hold archive files while they are being written. */
import { randomUUID } from 'node:crypto';
import { rmSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { hourMs } from '../common/units.ts';
import { ignoreNotFound } from '../platform/real/system-error.ts';

/** A file that has not been modified for this long was left behind by a killed process. */
const staleAfterMs = hourMs;
const namePrefix = 'quorate-draft-';

export const isTempFile = (name: string): boolean => name.startsWith(namePrefix);

export class TempFileTracker {
  readonly #directory: string;
  readonly #paths = new Set<string>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Returns a path for a new file. The directory must exist. */
  async createPath(): Promise<string> {
    await this.removeStaleFiles();
    const path = join(this.#directory, namePrefix + randomUUID());
    this.#paths.add(path);
    return path;
  }

  /**
   * Deletes the temporary files of killed processes. With `includeRecent`, deletes the temporary files of all other
   * processes, too. A process that is still running then fails, and its task is retried.
   */
  async removeStaleFiles(includeRecent = false): Promise<void> {
    for (const name of (await readdir(this.#directory).catch(ignoreNotFound)) ?? []) {
      if (!isTempFile(name)) continue;
      const path = join(this.#directory, name);
      const stats = await stat(path).catch(ignoreNotFound);
      if (stats === undefined || this.#paths.has(path)) continue;
      if (includeRecent || Date.now() - stats.mtimeMs > staleAfterMs) await rm(path, { force: true });
    }
  }

  /** Call this once the file has been moved or deleted. */
  untrack(path: string): void {
    this.#paths.delete(path);
  }

  /** Deletes all of this process's temporary files synchronously, so that it also works at exit. */
  removeAllSync(): void {
    for (const path of this.#paths) rmSync(path, { force: true });
    this.#paths.clear();
  }
}

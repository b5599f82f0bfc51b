/** Files that are still being written, under names that nobody reads. */
import { randomUUID } from 'node:crypto';
import { rmSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { hourMs } from '../../../common/units.ts';
import { ignoreNotFound } from '../../../platform/real/system-error.ts';

/** A file that nobody has written to for so long was left by a process that was killed. */
const abandonedMs = hourMs;
const beginning = 'quorate-draft-';

export const isDraft = (name: string): boolean => name.startsWith(beginning);

export class Drafts {
  readonly #directory: string;
  readonly #paths = new Set<string>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** A path for a new file, in a directory that exists. */
  async next(): Promise<string> {
    await this.removeLeft();
    const path = join(this.#directory, beginning + randomUUID());
    this.#paths.add(path);
    return path;
  }

  /** Deletes those of processes that were killed. With `isAll`, those of all other processes: one that lives fails, and is asked again. */
  async removeLeft(isAll = false): Promise<void> {
    for (const name of (await readdir(this.#directory).catch(ignoreNotFound)) ?? []) {
      if (!isDraft(name)) continue;
      const path = join(this.#directory, name);
      const found = await stat(path).catch(ignoreNotFound);
      if (found === undefined || this.#paths.has(path)) continue;
      if (isAll || Date.now() - found.mtimeMs > abandonedMs) await rm(path, { force: true });
    }
  }

  /** The file is not here any more. */
  forget(path: string): void {
    this.#paths.delete(path);
  }

  /** Deletes all, at once: the process is about to end. */
  abandon(): void {
    for (const path of this.#paths) rmSync(path, { force: true });
  }
}

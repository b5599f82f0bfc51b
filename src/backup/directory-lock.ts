/**
 * The lock of a backup directory: a file named `partial`, which its holder touches periodically. The next writer
 * breaks a lock that is no longer touched, and deletes all temporary files. A writer checks the lock after it has
 * created a temporary file, so a paused writer fails either that check or the rename.
 */
import { randomUUID } from 'node:crypto';
import { closeSync, fstatSync, futimes, openSync, readdirSync, rmSync, statSync } from 'node:fs';
import { open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../common/units.ts';
import { chooseFileMode, makeEntryPrivate } from '../platform/real/private-files.ts';
import { syncDirectory } from '../platform/real/slot-file.ts';
import { BackupError } from './backup-error.ts';

const lockName = 'partial';
const heartbeatIntervalMs = 10_000;
const abandonedAfterMs = 4 * heartbeatIntervalMs;
const syncIntervalBytes = 8 * MiB;

export class DirectoryLock {
  readonly #directory: string;
  readonly #path: string;
  readonly #fd: number;
  readonly #heartbeat: NodeJS.Timeout;

  /** Throws BackupError if another command holds the lock. */
  constructor(directory: string) {
    this.#directory = directory;
    this.#path = join(directory, lockName);
    const existingStats = statSync(this.#path, { throwIfNoEntry: false });
    if (existingStats !== undefined && Date.now() - existingStats.mtimeMs > abandonedAfterMs)
      rmSync(this.#path, { force: true });
    try {
      this.#fd = openSync(this.#path, 'wx', chooseFileMode(directory));
    } catch (error) {
      throw (error as NodeJS.ErrnoException).code === 'EEXIST' ? this.#createConflictError() : error;
    }
    this.#removeTempFiles();
    // A failed heartbeat can only cost the lock, which the next write detects.
    this.#heartbeat = setInterval(
      () => futimes(this.#fd, new Date(), new Date(), () => undefined),
      heartbeatIntervalMs,
    );
    process.on('exit', this.release);
  }

  readonly release = (): void => {
    process.off('exit', this.release);
    clearInterval(this.#heartbeat);
    if (this.#isHeld()) {
      this.#removeTempFiles();
      rmSync(this.#path, { force: true });
    }
    closeSync(this.#fd);
  };

  /** Writes a temporary file, and renames it to the result of `chooseName`, or discards it if that is null. */
  async writeFile(
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    chooseName: (tempPath: string) => Promise<string | null>,
  ): Promise<void> {
    const path = `${this.#path}.${randomUUID()}`;
    try {
      const file = await open(path, 'wx', chooseFileMode(this.#directory));
      try {
        this.assertHeld();
        let unsyncedBytes = 0;
        for await (const chunk of chunks) {
          await file.writeFile(chunk);
          unsyncedBytes += chunk.length;
          if (unsyncedBytes < syncIntervalBytes) continue;
          // One large sync at the end would stall a node on the same disk.
          await file.datasync();
          unsyncedBytes = 0;
        }
        await file.sync();
      } finally {
        await file.close();
      }
      const name = await chooseName(path);
      if (name === null) return;
      await makeEntryPrivate(path, statSync(this.#directory));
      await rename(path, join(this.#directory, name));
      await syncDirectory(this.#directory);
    } catch (error) {
      this.assertHeld();
      throw error;
    } finally {
      await rm(path, { force: true });
    }
  }

  assertHeld(): void {
    if (!this.#isHeld()) throw this.#createConflictError();
  }

  #isHeld(): boolean {
    return statSync(this.#path, { throwIfNoEntry: false })?.ino === fstatSync(this.#fd).ino;
  }

  #removeTempFiles(): void {
    for (const name of readdirSync(this.#directory))
      if (/^partial\.[\da-f-]{36}$/.test(name)) rmSync(join(this.#directory, name), { force: true });
  }

  #createConflictError(): BackupError {
    return new BackupError(
      `another \`quorate backup\` is writing to ${this.#directory}: wait for it to finish, or retry in a minute if it was killed`,
    );
  }
}

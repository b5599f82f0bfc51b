/**
 * A backup in a directory. A new file is read back before it gets its name, so every named file was intact when it was
 * written. The `deletions` file is marked as dirty before a log file is added, so that the next run purges whatever an
 * interrupted run left behind.
 */
import assert from 'node:assert';
import { createReadStream } from 'node:fs';
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { toError } from '../../common/errors.ts';
import { MiB } from '../../common/units.ts';
import { syncDirectory } from '../../platform/real/slot-file.ts';
import { ignoreNotFound, toDiskError } from '../../platform/real/system-error.ts';
import type { Entry } from '../../raft/types.ts';
import { decodeDeletions, type DeletionList, encodeDeletions } from '../../store/log/deletion-list.ts';
import { decodeJournal } from '../../store/log/journal-chain.ts';
import { readSegment } from '../../store/log/log-segment.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { CommandError } from '../command.ts';
import { type BackupFile, formatBackupFileName, parseBackupFileName, sortBackupFiles } from '../offline/backup-file.ts';
import {
  BackupChangedError,
  BackupGapError,
  type BackupStore,
  type CheckedRange,
  type NewBackupFile,
} from './backup-store.ts';
import { DirectoryLock } from './directory-lock.ts';

export class DirectoryBackup implements BackupStore {
  readonly location: string;
  completedParts = 0;
  #files: readonly BackupFile[] = [];
  #deletions: ReturnType<typeof decodeDeletions> | null = null;
  /** By file name. It lets the next run of this process continue a purge. */
  readonly #purgedParts = new Map<string, number>();
  #heldLock: DirectoryLock | null = null;

  constructor(directory: string) {
    this.location = directory;
  }

  async load(): Promise<void> {
    const names = await readdir(this.location).catch((error: unknown) => {
      throw new CommandError(`failed to read backup directory ${this.location}: ${(error as Error).message}`);
    });
    const files = names.flatMap((name) => {
      const range = parseBackupFileName(name);
      return range === null ? [] : [{ ...range, name, read: () => streamFile(join(this.location, name)) }];
    });
    try {
      this.#files = sortBackupFiles(files);
    } catch (error) {
      throw new BackupGapError(toError(error).message, { cause: error });
    }
  }

  listFiles(): readonly BackupFile[] {
    return this.#files;
  }

  readDeletions(): Promise<ReturnType<typeof decodeDeletions> | null> {
    return this.#readList('deletions', decodeDeletions, 'if the cluster is gone, restore with --deletions FILE');
  }

  async readJournal(): Promise<readonly Entry[]> {
    return (await this.#readList('archive', decodeJournal, 'a restore without it reports what is missing')) ?? [];
  }

  /** A directory has no filters. */
  async mayContain(): Promise<boolean> {
    return true;
  }

  async update<Result>(body: () => Promise<Result>): Promise<Result> {
    try {
      await mkdir(this.location, { recursive: true });
      this.#heldLock = new DirectoryLock(this.location);
      await this.load();
      const list = await this.readDeletions();
      if (list?.atMs !== this.#deletions?.atMs) {
        // Someone else has replaced the list, so its parts may be numbered differently.
        this.#purgedParts.clear();
        this.completedParts = 0;
      }
      this.#deletions = list;
      if (list?.isClean === true) {
        this.completedParts = list.parts.length;
        for (const file of this.#files) this.setPurgedParts(file, list.parts.length);
      }
      return await body();
    } catch (error) {
      throw error instanceof Error && 'syscall' in error ? toDiskError(error, this.location, '--to') : error;
    } finally {
      this.#heldLock?.release();
      this.#heldLock = null;
    }
  }

  async addFile({ chunks, check }: NewBackupFile): Promise<CheckedRange | null> {
    let range: CheckedRange | null = null;
    await this.#lock.writeFile(chunks, async (path) => {
      range = await check(
        () => streamFile(path),
        () => undefined,
      );
      if (range === null) return null;
      if (this.#deletions?.isClean === true) await this.#writeDeletions(this.#deletions, false);
      return formatBackupFileName(range);
    });
    await this.load();
    return range;
  }

  writeDeletions(list: DeletionList): Promise<void> {
    return this.#writeDeletions(list, this.#deletions?.isClean === true && list.parts.length === this.completedParts);
  }

  writeJournal(bytes: Uint8Array): Promise<void> {
    return this.#lock.writeFile([bytes], async () => 'archive');
  }

  getPurgedParts({ name }: BackupFile): number {
    return this.#purgedParts.get(name) ?? 0;
  }

  setPurgedParts({ name }: BackupFile, partCount: number): void {
    this.#purgedParts.set(name, partCount);
  }

  async readEndTimeMs(_file: BackupFile, nextFile: BackupFile): Promise<number> {
    const chunks = streamFile(join(this.location, nextFile.name));
    try {
      return (await readSegment(chunks)).base.timeMs;
    } finally {
      await chunks.return();
    }
  }

  async removeFiles(files: readonly BackupFile[]): Promise<void> {
    for (const { name } of files) {
      this.#lock.assertHeld();
      await rm(join(this.location, name));
      // If a power failure reordered the removals, it would leave a gap.
      await syncDirectory(this.location);
      this.#purgedParts.delete(name);
    }
    await this.load();
  }

  /** Each change is already durable. */
  async commit(): Promise<void> {
    this.#lock.assertHeld();
  }

  async cleanUp(purgedParts: number): Promise<void> {
    if (this.#deletions?.isClean === false && purgedParts === this.#deletions.parts.length)
      await this.#writeDeletions(this.#deletions, true);
    this.completedParts = purgedParts;
  }

  get #lock(): DirectoryLock {
    assert(this.#heldLock !== null, 'a backup can be changed only during an update');
    return this.#heldLock;
  }

  async #writeDeletions(list: DeletionList, isClean: boolean): Promise<void> {
    await this.#lock.writeFile([encodeDeletions(list, isClean)], async () => 'deletions');
    this.#deletions = { ...list, isClean };
  }

  async #readList<List>(
    name: string,
    decode: (bytes: Uint8Array, path: string) => List,
    hint: string,
  ): Promise<List | null> {
    const path = join(this.location, name);
    const bytes = await readFile(path).catch(ignoreNotFound);
    try {
      return bytes === undefined ? null : decode(bytes, path);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      throw new CommandError(
        `${error.message}; delete the file, and the next \`quorate backup\` will recreate it (${hint})`,
        { cause: error },
      );
    }
  }
}

async function* streamFile(path: string): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    yield* createReadStream(path, { highWaterMark: MiB }) as AsyncIterable<Uint8Array>;
  } catch (error) {
    ignoreNotFound(error);
    throw new BackupChangedError(basename(path));
  }
}

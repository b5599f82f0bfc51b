/**
 * Manages the directory of a backup. A new file is written as `partial`, read back, and only then renamed, so every
 * named file was intact when it was written. `partial` also serves as a lock against a concurrent `quorate backup`.
 */
import { createReadStream, rmSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../common/units.ts';
import {
  type BackupFile,
  type BackupFileRange,
  sortBackupFiles,
  formatBackupFileName,
  parseBackupFileName,
} from '../../offline/backup-file.ts';
import { syncDirectory } from '../../../platform/real/slot-file.ts';
import { toDiskError } from '../../../platform/real/system-error.ts';
import { CommandError } from '../../command.ts';
import { clientTimeoutMs } from '../../client/fetch-json.ts';

const readChunkBytes = MiB;
/** A `partial` file that has not been modified for this long belongs to a command that is no longer running. */
const abandonedAfterMs = 4 * clientTimeoutMs;

/** Returns the files of the backup in log order. Throws CommandError. */
export async function listBackupFiles(directory: string): Promise<readonly BackupFile[]> {
  const names = await readdir(directory).catch((error: unknown) => {
    throw new CommandError(`failed to read backup directory ${directory}: ${(error as Error).message}`);
  });
  const files = names.flatMap((name) => {
    const range = parseBackupFileName(name);
    return range === null ? [] : [toBackupFile(directory, name, range)];
  });
  return sortBackupFiles(files);
}

/** Like `listBackupFiles`, but throws CommandError if there are none. */
export async function requireBackupFiles(directory: string): Promise<readonly BackupFile[]> {
  const files = await listBackupFiles(directory);
  if (files.length === 0)
    throw new CommandError(
      `no backup found in ${directory}: specify the directory that was passed to \`quorate backup --to\``,
    );
  return files;
}

const toBackupFile = (directory: string, name: string, range: BackupFileRange): BackupFile => ({
  ...range,
  name,
  read: () => createReadStream(join(directory, name), { highWaterMark: readChunkBytes }),
});

interface NewBackupFile {
  readonly write: (file: FileHandle) => Promise<void>;
  /** Reads the written file back, and returns its range, or null to discard an empty file. */
  readonly check: (read: BackupFile['read']) => Promise<BackupFileRange | null>;
}

/** Adds a file to a backup, and returns the result of `check`. Throws CommandError if another command is adding one. */
export async function addBackupFile(
  directory: string,
  { write, check }: NewBackupFile,
): Promise<BackupFileRange | null> {
  const partialPath = join(directory, 'partial');
  const file = await createPartialFile(directory, partialPath);
  const onSignal = (): never => {
    rmSync(partialPath, { force: true });
    process.exit(130);
  };
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, onSignal);
  try {
    try {
      await write(file);
      await file.sync();
    } finally {
      await file.close();
    }
    const range = await check(() => createReadStream(partialPath, { highWaterMark: readChunkBytes }));
    if (range === null) return null;
    await rename(partialPath, join(directory, formatBackupFileName(range)));
    await syncDirectory(directory);
    return range;
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? toDiskError(error, directory, '--to') : error;
  } finally {
    for (const signal of ['SIGINT', 'SIGTERM']) process.off(signal, onSignal);
    await rm(partialPath, { force: true });
  }
}

async function createPartialFile(directory: string, partialPath: string): Promise<FileHandle> {
  try {
    await mkdir(directory, { recursive: true });
    const existingStats = await stat(partialPath).catch(() => null);
    if (existingStats !== null && Date.now() - existingStats.mtimeMs > abandonedAfterMs)
      await rm(partialPath, { force: true });
  } catch (error) {
    throw toDiskError(error, directory, '--to');
  }
  try {
    return await open(partialPath, 'wx');
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST'))
      throw toDiskError(error, directory, '--to');
    throw new CommandError(
      `another \`quorate backup\` is writing to ${directory}: wait for it to finish, or retry in a minute if it was killed`,
    );
  }
}

/**
 * The directory of a backup. A new file is written as `partial`, read back, and gets its name only then. So a file with a
 * name was intact. `partial` also keeps a second `quorate backup` out.
 */
import { createReadStream, rmSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../common/units.ts';
import { type BackupFile, type FileRange, inOrder, nameOfFile, rangeOfFile } from '../../offline/backup-file.ts';
import { syncDirectory } from '../../../platform/real/slot-file.ts';
import { toDiskError } from '../../../platform/real/system-error.ts';
import { CommandError } from '../../command.ts';
import { clientTimeoutMs } from '../../client/fetch-json.ts';

const readBytes = MiB;
/** A command that still runs has written to its file since. */
const abandonedMs = 4 * clientTimeoutMs;

/** The files of the backup, in order. Throws CommandError. */
export async function filesOf(directory: string): Promise<readonly BackupFile[]> {
  const names = await readdir(directory).catch((error: unknown) => {
    throw new CommandError(
      `${directory} cannot be read (${(error as Error).message}). Give the directory of a backup.`,
    );
  });
  const files = names.flatMap((name) => {
    const range = rangeOfFile(name);
    return range === null ? [] : [fileAt(directory, name, range)];
  });
  return inOrder(files);
}

/** The same. Throws CommandError if there is none. */
export async function someFilesOf(directory: string): Promise<readonly BackupFile[]> {
  const files = await filesOf(directory);
  if (files.length === 0)
    throw new CommandError(`${directory} holds no backup. Give the directory that \`quorate backup --to\` had.`);
  return files;
}

const fileAt = (directory: string, name: string, range: FileRange): BackupFile => ({
  ...range,
  name,
  read: () => createReadStream(join(directory, name), { highWaterMark: readBytes }),
});

/**
 * Adds a file to a backup. `write` writes it, and `check` reads it back and says what it holds; null: nothing, and no file
 * is added. Throws CommandError while another command adds one.
 */
export async function addFile(
  directory: string,
  {
    write,
    check,
  }: {
    readonly write: (file: FileHandle) => Promise<void>;
    readonly check: (read: BackupFile['read']) => Promise<FileRange | null>;
  },
): Promise<void> {
  const partial = join(directory, 'partial');
  const file = await begin(directory, partial);
  const interrupted = (): never => {
    rmSync(partial, { force: true });
    process.exit(130);
  };
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, interrupted);
  try {
    try {
      await write(file);
      await file.sync();
    } finally {
      await file.close();
    }
    const range = await check(() => createReadStream(partial, { highWaterMark: readBytes }));
    if (range === null) return;
    await rename(partial, join(directory, nameOfFile(range)));
    await syncDirectory(directory);
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? toDiskError(error, directory, '--to') : error;
  } finally {
    for (const signal of ['SIGINT', 'SIGTERM']) process.off(signal, interrupted);
    await rm(partial, { force: true });
  }
}

async function begin(directory: string, partial: string): Promise<FileHandle> {
  try {
    await mkdir(directory, { recursive: true });
    const found = await stat(partial).catch(() => null);
    if (found !== null && Date.now() - found.mtimeMs > abandonedMs) await rm(partial, { force: true });
  } catch (error) {
    throw toDiskError(error, directory, '--to');
  }
  try {
    return await open(partial, 'wx');
  } catch (error) {
    if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST'))
      throw toDiskError(error, directory, '--to');
    throw new CommandError(
      `Another \`quorate backup\` writes to ${directory}. Wait until it has ended. If it was killed, try again in a minute.`,
    );
  }
}

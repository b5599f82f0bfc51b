/**
 * Copies a data directory for reading, without most of its bytes. Tables never change once they are written, so they
 * are linked. The files that LevelDB writes or replaces are copied. Meanwhile the original is locked by its own lock
 * file, so no node runs on it. Nothing is written to the original.
 */
import { constants, copyFile, link, mkdir, mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { DiskError } from '../disk-error.ts';
import { goneSuffix } from './disk.ts';
import { openLevel } from './key-value.ts';
import { toDiskError, ignoreAbsent } from './system-error.ts';

export interface DirectoryCopy {
  readonly path: string;
  remove(): Promise<void>;
}

const stores = ['log', 'index', 'log-own', 'index-own'] as const;
const probeOptions = { compression: false, writeBufferBytes: 64 * 1024 };

/** Rejects with a `DiskError` when a node uses the directory, or when there is no data directory. */
export async function copyDirectory(dataDir: string): Promise<DirectoryCopy> {
  await assertDataDirectory(dataDir);
  const path = await placeFor(dataDir);
  const copy = { path, remove: () => rm(path, { recursive: true, force: true }) };
  try {
    await copyLocked(dataDir, path);
    return copy;
  } catch (error) {
    await copy.remove();
    throw toDiskError(error, dataDir);
  }
}

/**
 * Copies the directory, and removes the copy once `work` has ended, or at Ctrl-C: its hard links would keep the disk space
 * of tables that a node deletes. Rejects like `copyDirectory`.
 */
export async function withDirectoryCopy<Result>(
  dataDir: string,
  work: (path: string) => Promise<Result>,
): Promise<Result> {
  const copy = await copyDirectory(dataDir);
  const interrupted = (): void => void copy.remove().then(() => process.exit(130));
  process.on('SIGINT', interrupted);
  process.on('SIGTERM', interrupted);
  try {
    return await work(copy.path);
  } finally {
    process.off('SIGINT', interrupted);
    process.off('SIGTERM', interrupted);
    await copy.remove();
  }
}

/** Rejects with a `DiskError` unless `dataDir` is a data directory. */
export async function assertDataDirectory(dataDir: string): Promise<void> {
  const found = await stat(dataDir).catch(() => null);
  if (found === null)
    throw new DiskError('io', `${dataDir} does not exist: give the data directory of a node to --data`);
  const names = found.isDirectory() ? await readdir(dataDir) : [];
  if (!names.includes('log') && !names.includes('hard-state'))
    throw new DiskError('not-a-directory', `${dataDir} is not a data directory: it has neither a log nor a hard state`);
}

/**
 * The copy goes beside the data directory. When that is another file system, links do not reach it, and the copy goes
 * inside; the next start of the node deletes what is left there.
 */
async function placeFor(dataDir: string): Promise<string> {
  const [inside, beside] = await Promise.all([stat(dataDir), stat(dirname(dataDir))]);
  if (inside.dev === beside.dev) {
    const path = await mkdtemp(join(dirname(dataDir), `${basename(dataDir)}.verify-`)).catch(() => null);
    if (path !== null) return path;
  }
  const path = join(dataDir, `verify-${process.pid}${goneSuffix}`);
  await mkdir(path);
  return path;
}

async function copyLocked(dataDir: string, path: string): Promise<void> {
  const probe = join(path, 'lock');
  await mkdir(probe);
  const isLocked = await link(join(dataDir, 'log', 'LOCK'), join(probe, 'LOCK')).then(
    () => true,
    () => false,
  );
  // LevelDB locks the file itself, by whatever name it was opened: so this locks the original.
  const lock = isLocked ? await openLevel(probe, { ...probeOptions, dataDir }) : null;
  try {
    for (const store of stores) await copyStore(join(dataDir, store), join(path, store));
    await copyFile(join(dataDir, 'hard-state'), join(path, 'hard-state')).catch(ignoreAbsent);
  } finally {
    await lock?.close();
  }
}

async function copyStore(from: string, to: string): Promise<void> {
  const files = await readdir(from).catch(ignoreAbsent);
  if (files === undefined) return;
  await mkdir(to);
  for (const file of files) {
    if (/\.(ldb|sst)$/.test(file)) await link(join(from, file), join(to, file));
    else if (!/^LO(CK|G)/.test(file)) await copyFile(join(from, file), join(to, file), constants.COPYFILE_FICLONE);
  }
}

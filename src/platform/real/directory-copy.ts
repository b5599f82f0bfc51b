/**
 * Makes a cheap copy of a data directory for reading. LevelDB tables are immutable, so they are hard-linked, and only
 * the mutable files are copied. The original is locked during the copy, so that no node can run on it, and is never
 * modified.
 */
import { constants, copyFile, link, mkdir, mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { DiskError } from '../disk-error.ts';
import { trashSuffix } from './trash.ts';
import { openLevel } from './key-value.ts';
import { privateDirectoryMode } from './private-files.ts';
import { toDiskError, ignoreNotFound } from './system-error.ts';

export interface DirectoryCopy {
  readonly path: string;
  remove(): Promise<void>;
}

/** The stores that end in `-own` hold the local log and its trace index. */
const storeNames = ['log', 'log-packs', 'index', 'log-own', 'index-own'] as const;
const lockStoreOptions = { compression: false, writeBufferBytes: 64 * 1024 };

/** Rejects with a `DiskError` if a node is using the directory, or if it is not a data directory. */
export async function copyDirectory(dataDir: string): Promise<DirectoryCopy> {
  await assertDataDirectory(dataDir);
  const path = await createCopyDirectory(dataDir);
  const copy = { path, remove: () => rm(path, { recursive: true, force: true }) };
  try {
    await copyUnderLock(dataDir, path);
    return copy;
  } catch (error) {
    await copy.remove();
    throw toDiskError(error, dataDir);
  }
}

/**
 * Runs `work` on a copy, and removes the copy afterward or on SIGINT or SIGTERM. Its hard links would otherwise pin the
 * space of tables that a node later deletes. Rejects like `copyDirectory`.
 */
export async function withDirectoryCopy<Result>(
  dataDir: string,
  work: (path: string) => Promise<Result>,
): Promise<Result> {
  const copy = await copyDirectory(dataDir);
  const onSignal = (): void => void copy.remove().then(() => process.exit(130));
  process.on('SIGINT', onSignal);
  process.on('SIGTERM', onSignal);
  try {
    return await work(copy.path);
  } finally {
    process.off('SIGINT', onSignal);
    process.off('SIGTERM', onSignal);
    await copy.remove();
  }
}

/** Rejects with a `DiskError` unless `dataDir` is a data directory. */
export async function assertDataDirectory(dataDir: string): Promise<void> {
  const stats = await stat(dataDir).catch(() => null);
  if (stats === null) throw new DiskError('io', `${dataDir} does not exist: set --data to a node's data directory`);
  const names = stats.isDirectory() ? await readdir(dataDir) : [];
  if (!names.includes('log') && !names.includes('hard-state'))
    throw new DiskError(
      'not-a-directory',
      `${dataDir} is not a data directory: it contains neither a log nor a hard-state file`,
    );
}

/**
 * Creates the copy's directory next to the data directory. If that is on another file system, where hard links cannot
 * reach, creates it inside the data directory, where the node's next start deletes any leftovers.
 */
async function createCopyDirectory(dataDir: string): Promise<string> {
  const [dataStats, parentStats] = await Promise.all([stat(dataDir), stat(dirname(dataDir))]);
  if (dataStats.dev === parentStats.dev) {
    const path = await mkdtemp(join(dirname(dataDir), `${basename(dataDir)}.verify-`)).catch(() => null);
    if (path !== null) return path;
  }
  const path = join(dataDir, `verify-${process.pid}${trashSuffix}`);
  await mkdir(path, { mode: privateDirectoryMode });
  return path;
}

async function copyUnderLock(dataDir: string, copyPath: string): Promise<void> {
  const lockStorePath = join(copyPath, 'lock');
  await mkdir(lockStorePath);
  const isLinked = await link(join(dataDir, 'log', 'LOCK'), join(lockStorePath, 'LOCK')).then(
    () => true,
    () => false,
  );
  // LevelDB locks the inode, so locking the hard link also locks the original.
  const lock = isLinked ? await openLevel(lockStorePath, { ...lockStoreOptions, dataDir }) : null;
  try {
    for (const storeName of storeNames) await copyStore(join(dataDir, storeName), join(copyPath, storeName));
    await copyFile(join(dataDir, 'hard-state'), join(copyPath, 'hard-state')).catch(ignoreNotFound);
  } finally {
    await lock?.close();
  }
}

async function copyStore(sourcePath: string, targetPath: string): Promise<void> {
  const files = await readdir(sourcePath).catch(ignoreNotFound);
  if (files === undefined) return;
  await mkdir(targetPath);
  for (const file of files) {
    if (/\.(ldb|sst)$/.test(file)) await link(join(sourcePath, file), join(targetPath, file));
    else if (!/^LO(CK|G)/.test(file))
      await copyFile(join(sourcePath, file), join(targetPath, file), constants.COPYFILE_FICLONE);
  }
}

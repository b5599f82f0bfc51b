/**
 * Keeps a data directory usable by its node when another user writes to it, typically with `sudo`. Root returns the new
 * files at exit instead of changing its user first, because the owner may be unable to read the program, a backup, or
 * the parents of the directory.
 */
import { lchownSync, lstatSync, readdirSync, type Stats, statSync } from 'node:fs';
import { join } from 'node:path';
import { DiskError } from '../disk-error.ts';
import { lostAndFound } from './new-directory.ts';
import { toDiskError } from './system-error.ts';

/**
 * Call it before writing to `dataDir`. Only root can give files away. For any other user who does not own the node's
 * files, `onForeignOwner` decides whether to throw a `DiskError`.
 */
export function preserveDataOwner(dataDir: string, options: { readonly onForeignOwner: 'reject' | 'allow' }): void {
  const userId = process.geteuid?.();
  const owner = findOwner(dataDir);
  if (userId === undefined || owner === null || owner.uid === userId) return;
  if (userId === 0) process.once('exit', () => returnFilesAtExit(dataDir, owner));
  else if (options.onForeignOwner === 'reject')
    throw new DiskError(
      'permission',
      `the data in ${dataDir} belongs to user ${owner.uid}, who could not use this user's files: run the command as that user or as root`,
    );
}

/** The node's own file takes precedence, because a mounted volume often belongs to root. */
function findOwner(dataDir: string): Stats | null {
  for (const path of [join(dataDir, 'hard-state'), dataDir])
    try {
      return statSync(path);
    } catch {
      // The directory is new, or opening it will report the problem.
    }
  return null;
}

function returnFilesAtExit(dataDir: string, owner: Stats): void {
  try {
    returnFiles(dataDir, owner);
  } catch (error) {
    process.stderr.write(`failed to give the new files to user ${owner.uid}: ${toDiskError(error, dataDir).message}\n`);
    process.exitCode = 1;
  }
}

/** Follows no symbolic link, and skips hard links: either could lead to a file of root outside the directory. */
function returnFiles(directory: string, owner: Stats): void {
  for (const name of readdirSync(directory)) {
    const path = join(directory, name);
    const stats = name === lostAndFound ? undefined : lstatSync(path, { throwIfNoEntry: false });
    if (stats === undefined) continue;
    if (stats.isDirectory()) returnFiles(path, owner);
    if (stats.uid === 0 && (stats.isDirectory() || stats.nlink === 1)) lchownSync(path, owner.uid, owner.gid);
  }
}

/** Reads the content and the recent history of a git checkout. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';

const daySeconds = 86_400;

const runGit = (root: string, ...args: readonly string[]): string =>
  execFileSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 26 });

const splitPaths = (output: string): string[] => output.split('\0').filter(Boolean);

/** Lists the tracked files, and the untracked files that git does not ignore. */
export const listWorkTreeFiles = (root: string): string[] =>
  splitPaths(runGit(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard'));

/** Lists the paths that have changed since HEAD diverged from `base`, including uncommitted and untracked files. */
export const listWorkTreeChanges = (root: string, base: string): string[] => [
  ...splitPaths(runGit(root, 'diff', '-z', '--name-only', '--no-renames', '--merge-base', base, '--')),
  ...splitPaths(runGit(root, 'ls-files', '-z', '--others', '--exclude-standard')),
];

/** Hashes the path, content and executable bit of every file that git does not ignore, whether or not it is committed. */
export function hashWorkTree(root: string, excludedPaths: readonly string[] = []): string {
  const paths = new Set(listWorkTreeFiles(root));
  const hash = createHash('sha256');
  for (const path of [...paths].toSorted()) {
    const file = join(root, path);
    const stats = lstatSync(file, { throwIfNoEntry: false });
    if (stats === undefined || stats.isDirectory() || excludedPaths.includes(path)) continue;
    const content = stats.isSymbolicLink() ? readlinkSync(file) : readFileSync(file);
    hash.update(`${path}\0${stats.mode & 0o100}\0${content.length}\0`).update(content);
  }
  return hash.digest('hex');
}

/** Derives a seed from the content of the commit, so that a rebase or a new commit message does not change it. */
export function deriveSeed(root: string, excludedPaths: readonly string[] = []): number {
  const entries = splitPaths(runGit(root, 'ls-tree', '-rz', 'HEAD')).filter(
    (entry) => !excludedPaths.some((path) => entry.endsWith(`\t${path}`)),
  );
  return Number.parseInt(createHash('sha256').update(entries.join('\0')).digest('hex').slice(0, 7), 16);
}

/**
 * Returns the newest ancestor that is at least a day older than HEAD. CI has no record of the last commit that it
 * tested, so this approximates the start of a push. Returns null if a shallow clone does not reach back that far.
 */
export function findBaseCommit(root: string): string | null {
  const headSeconds = Number(runGit(root, 'show', '--no-patch', '--format=%ct', 'HEAD'));
  return (
    runGit(root, 'rev-list', '-1', '--first-parent', `--min-age=${headSeconds - daySeconds}`, 'HEAD').trim() || null
  );
}

/** Lists the paths that differ between `base` and HEAD. Without a base, every file counts as changed. */
export function listChangedFiles(root: string, base: string | null): readonly string[] {
  const args = base === null ? ['ls-tree', '-rz', '--name-only'] : ['diff', '-z', '--name-only', '--no-renames', base];
  return splitPaths(runGit(root, ...args, 'HEAD', '--'));
}

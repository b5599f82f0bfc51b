/** Reads the content of a git checkout. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';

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
export function hashWorkTree(root: string): string {
  const paths = new Set(listWorkTreeFiles(root));
  const hash = createHash('sha256');
  for (const path of [...paths].toSorted()) {
    const file = join(root, path);
    const stats = lstatSync(file, { throwIfNoEntry: false });
    if (stats === undefined || stats.isDirectory()) continue;
    const content = stats.isSymbolicLink() ? readlinkSync(file) : readFileSync(file);
    hash.update(`${path}\0${stats.mode & 0o100}\0${content.length}\0`).update(content);
  }
  return hash.digest('hex');
}

/** Derives a seed from the content of the commit, so that a rebase or a new commit message does not change it. */
export function deriveSeed(root: string): number {
  return Number.parseInt(runGit(root, 'rev-parse', 'HEAD^{tree}').slice(0, 7), 16);
}

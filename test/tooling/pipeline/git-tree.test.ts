import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { createTestDirectory } from '../../support/fixtures.ts';
import { findBaseCommit, hashWorkTree, listChangedFiles, listWorkTreeChanges } from './git-tree.ts';

let root = '';

function runGit(args: readonly string[], date = '2026-01-01T00:00:00Z'): void {
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com'];
  const env = { PATH: process.env['PATH'], GIT_COMMITTER_DATE: date };
  execFileSync('git', [...identity, ...args], { cwd: root, env, stdio: 'ignore' });
}

function commitFile(name: string, date?: string): void {
  writeFileSync(join(root, name), 'ignored\n');
  runGit(['add', name]);
  runGit(['commit', '--message', name], date);
}

beforeEach(() => {
  root = createTestDirectory('git-tree');
  runGit(['init']);
  commitFile('.gitignore');
});

it('changes the hash when a file is added, edited, made executable or deleted', () => {
  commitFile('tracked');
  const edits = [
    () => {},
    () => writeFileSync(join(root, 'untracked'), 'a'),
    () => writeFileSync(join(root, 'untracked'), 'b'),
    () => chmodSync(join(root, 'tracked'), 0o755),
    () => rmSync(join(root, 'tracked')),
  ];
  const hashes = edits.map((edit) => {
    edit();
    return hashWorkTree(root);
  });
  expect(new Set(hashes).size).toBe(edits.length);
});

it('keeps the hash across a commit and changes to ignored or excluded files', () => {
  writeFileSync(join(root, 'new'), 'ignored\n');
  const before = hashWorkTree(root);
  commitFile('new');
  for (const name of ['ignored', 'excluded']) writeFileSync(join(root, name), 'a');
  expect(hashWorkTree(root, ['excluded'])).toBe(before);
});

it('lists the files changed in the 24 hours up to the newest commit', () => {
  commitFile('old', '2026-01-02T00:00:00Z');
  commitFile('recent', '2026-01-05T00:00:00Z');
  commitFile('newest', '2026-01-05T12:00:00Z');
  expect(listChangedFiles(root, findBaseCommit(root))).toEqual(['newest', 'recent']);
});

it('treats every file as changed if the history covers less than a day', () => {
  commitFile('recent');
  expect(listChangedFiles(root, findBaseCommit(root))).toEqual(['.gitignore', 'recent']);
});

it('lists uncommitted and untracked files, and the commits since a base', () => {
  for (const name of ['edited', 'committed']) commitFile(name);
  for (const name of ['edited', 'untracked', 'ignored']) writeFileSync(join(root, name), 'a');
  expect(listWorkTreeChanges(root, 'HEAD')).toEqual(['edited', 'untracked']);
  expect(listWorkTreeChanges(root, 'HEAD~')).toEqual(['committed', 'edited', 'untracked']);
});

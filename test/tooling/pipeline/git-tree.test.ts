import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { createTestDirectory } from '../../support/fixtures.ts';
import { hashWorkTree, listWorkTreeChanges } from './git-tree.ts';

let root = '';

function runGit(args: readonly string[]): void {
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com'];
  const env = { PATH: process.env['PATH'] };
  execFileSync('git', [...identity, ...args], { cwd: root, env, stdio: 'ignore' });
}

function commitFile(name: string): void {
  writeFileSync(join(root, name), 'ignored\n');
  runGit(['add', name]);
  runGit(['commit', '--message', name]);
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

it('keeps the hash across a commit and changes to ignored files', () => {
  writeFileSync(join(root, 'new'), 'ignored\n');
  const before = hashWorkTree(root);
  commitFile('new');
  writeFileSync(join(root, 'ignored'), 'a');
  expect(hashWorkTree(root)).toBe(before);
});

it('lists uncommitted and untracked files, and the commits since a base', () => {
  for (const name of ['edited', 'committed']) commitFile(name);
  for (const name of ['edited', 'untracked', 'ignored']) writeFileSync(join(root, name), 'a');
  expect(listWorkTreeChanges(root, 'HEAD')).toEqual(['edited', 'untracked']);
  expect(listWorkTreeChanges(root, 'HEAD~')).toEqual(['committed', 'edited', 'untracked']);
});

import { expect, it } from 'vitest';
import { essentialFiles, listTestFiles, readFileCosts, selectQuickFiles } from './file-costs.ts';
import { modules } from './layering.ts';

it('omits the most expensive files, but keeps one in each directory', () => {
  const costs = { 'a/cheap': 1, 'a/medium': 5, 'a/slow': 80, 'b/slow': 30, 'b/slower': 84 };
  expect(selectQuickFiles(Object.keys(costs), costs).toSorted()).toEqual(['a/cheap', 'a/medium', 'b/slow']);
});

it('runs files without a recorded cost, and ignores the costs of deleted files', () => {
  const costs = { 'a/old': 5, 'a/deleted': 1_000, 'b/slow': 50 };
  const files = ['a/new', 'a/newer', 'a/old', 'b/slow'];
  expect(selectQuickFiles(files, costs).toSorted()).toEqual(['a/new', 'a/newer', 'b/slow']);
});

it('covers every module, the simulator and the loss of a leader', () => {
  const files = selectQuickFiles(listTestFiles(), readFileCosts());
  expect(files).toEqual(expect.arrayContaining([...essentialFiles]));
  expect(modules.filter((name) => !files.some((file) => file.startsWith(`test/${name}/`)))).toEqual([]);
});

import { existsSync } from 'node:fs';
import { expect, it } from 'vitest';
import { deepOnlyFiles, listDeepFiles } from './deep-files.ts';
import { slowFiles } from './slow-files.ts';

it('includes system tests and tests that import depth.ts, but no others', () => {
  expect(listDeepFiles()).toEqual(
    expect.arrayContaining(['test/system/corruption.test.ts', 'test/fuzz/corpus.test.ts']),
  );
  expect(listDeepFiles()).not.toContain('test/tooling/deep-files.test.ts');
});

it('lists only existing files as slow or deep-only, and none as both', () => {
  const files = [...slowFiles, ...deepOnlyFiles];
  expect(files.filter((file) => !existsSync(file))).toEqual([]);
  expect(new Set(files).size).toBe(files.length);
});

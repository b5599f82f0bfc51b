import { existsSync } from 'node:fs';
import { expect, it } from 'vitest';
import { deepOnlyFiles, listDeepFiles } from './deep-files.ts';

it('includes system tests and tests that import depth.ts, but no others', () => {
  expect(listDeepFiles()).toEqual(
    expect.arrayContaining(['test/system/corruption.test.ts', 'test/fuzz/corpus.test.ts']),
  );
  expect(listDeepFiles()).not.toContain('test/tooling/deep-files.test.ts');
});

it('lists only existing files as deep-only', () => {
  expect(deepOnlyFiles.filter((file) => !existsSync(file))).toEqual([]);
});

import { expect, it } from 'vitest';
import { deepFiles } from './deep-files.ts';

it('includes system tests and tests that import depth.ts, but no others', () => {
  expect(deepFiles()).toEqual(expect.arrayContaining(['test/system/corruption.test.ts', 'test/fuzz/corpus.test.ts']));
  expect(deepFiles()).not.toContain('test/tooling/deep-files.test.ts');
});

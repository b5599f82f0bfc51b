/**
 * The deep tier. In `make test`, a test with many inputs tries only a few, and the slowest tests do not run. `make test-deep` runs
 * every test file that imports this module again, in full (test/tooling/deep-files.ts). For one file: `DEEP=1 npx vitest FILE`.
 */
import { test, type TestFunction } from 'vitest';

export const isDeep = process.env['DEEP'] === '1';

/** A test of the deep tier. The quick tier does not register it, so it is not reported as skipped. */
export function deepTest(name: string, run: TestFunction): void {
  if (isDeep) test(name, run);
}

/** Returns all cases in the deep tier, and otherwise every `stride`th one, starting with the first. */
export function sampleCases<const Case>(stride: number, cases: readonly Case[]): readonly Case[] {
  return isDeep ? cases : cases.filter((_, index) => index % stride === 0);
}

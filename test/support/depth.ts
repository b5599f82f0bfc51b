/**
 * Helpers for the deep test tier. In `make test`, a test with many inputs tries only a few, and the slowest tests do
 * not run. `make test-deep` reruns every test file that imports this module, with all inputs (see
 * test/tooling/deep-files.ts). To run one file that way, use `DEEP=1 npx vitest FILE`.
 */
import { test, type TestFunction } from 'vitest';

export const isDeep = process.env['DEEP'] === '1';

/**
 * Registers a test in the deep tier only. In the quick tier, the test does not exist, so it is not reported as skipped.
 */
export function deepTest(name: string, run: TestFunction): void {
  if (isDeep) test(name, run);
}

/** Returns all cases in the deep tier, and otherwise every `stride`th one, starting with the first. */
export function sampleCases<const Case>(stride: number, cases: readonly Case[]): readonly Case[] {
  return isDeep ? cases : cases.filter((_, index) => index % stride === 0);
}

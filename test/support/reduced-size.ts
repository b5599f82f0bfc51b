/**
 * When CI runs a slow test file as a required job, the file can use fewer rounds or cases, with the same assertions.
 * A test file that imports this module remains an optional job at its full size.
 */
import { test, type TestFunction } from 'vitest';

export const isReduced = process.env['REDUCED'] === '1';

/** Registers a test at the full size only. It does not exist at the reduced size, where a skip would fail CI. */
export function fullSizeTest(name: string, run: TestFunction): void {
  if (!isReduced) test(name, run);
}

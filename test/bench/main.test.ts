/** The benchmarks import test helpers, so a helper that needs a running Vitest would crash them at startup. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

test('make bench loads all its sections outside Vitest', async () => {
  const main = join(import.meta.dirname, '../../bench/main.ts');
  const { stdout } = await promisify(execFile)(process.execPath, [main, '--help']);
  expect(stdout).toContain('--only');
});

/** Finds the test files of the deep tier, the slow and exhaustive tests that `make test-deep` runs. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const root = join(import.meta.dirname, '../..');

/**
 * Test files that are too slow even for `make test FULL=1`. In that tier, quicker tests or the simulator cover the same
 * features.
 */
export const deepOnlyFiles: readonly string[] = [
  'test/api/bad-clients.test.ts',
  'test/api/deletion/former-archive.test.ts',
  'test/api/auth/sign-in/stream-reauthorization.test.ts',
  'test/archive/process/heap-limit.test.ts',
  'test/cli/commands/data/backup-deletions.test.ts',
  'test/cli/commands/auth/login.test.ts',
  'test/platform/damage-differential.test.ts',
  'test/sim/plant-rotation.test.ts',
  'test/stories/members.test.ts',
  'test/stories/mode-ap.test.ts',
  'test/stories/retention.test.ts',
  'test/stories/wiped-disk.test.ts',
];

/** Returns all tests in test/system, the deep-only files, and every test that imports test/support/depth.ts. */
export function listDeepFiles(): readonly string[] {
  return globSync('test/**/*.test.ts', { cwd: root })
    .filter(
      (file) =>
        file.startsWith('test/system/') ||
        deepOnlyFiles.includes(file) ||
        listImports(file).includes('test/support/depth.ts'),
    )
    .toSorted();
}

/** Returns the modules that `file` imports directly, apart from types. Paths are relative to the repository root. */
export function listImports(file: string): readonly string[] {
  const path = join(root, file);
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return Array.from(text.matchAll(/^(?:import|export) (?!type )[^;']* from '([^']+)'/gm), ([, imported = '']) =>
    imported.startsWith('.') ? join(dirname(file), imported) : imported,
  );
}

/**
 * `make test` runs three projects: `unit`, `sim` (the simulator) and `stories` (real processes). `make test-deep` runs
 * `deep`: the files that test/tooling/deep-files.ts selects, with all their inputs. `make test-ui` runs `browser`,
 * `make test-packages` runs `packages`, `make test-containers` runs `containers`, and `make interop` runs `interop`.
 */
import { realpathSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { defineConfig } from 'vitest/config';
import { noFastApiCallsFlag } from './src/platform/real/fast-api-calls.ts';
import { hangTimeoutMs } from './test/support/timeouts.ts';
import { listDeepFiles, deepOnlyFiles } from './test/tooling/deep-files.ts';
import { separateSuites } from './test/tooling/test-files.ts';

/** These only detect hangs. No test may come close to them, even on a slow, busy machine. */
const timeouts = { testTimeout: 600_000, hookTimeout: 600_000, expect: { poll: { timeout: hangTimeoutMs } } };

/**
 * Node.js imports the sources itself, as it does in production. Vite's module runner would transform every file and
 * turn each use of an import into a getter call. Without it, `vi.mock` and `vi.resetModules` are not available.
 */
const nativeImports = { viteModuleRunner: false, nodeLoader: false };

/** The cache that bin/quorate uses, so that test workers, worker threads and child processes share compiled code. */
const compileCache = { NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules/.cache/node-compile-cache') };

/** A busy machine can miss the request deadlines of production (see test/support/time-limits.ts). */
const extendedDeadlines = { EXTEND_DEADLINES: '1' };

// Without this, a bucket that has no credentials would query the cloud's metadata address. Workers and child processes
// inherit it.
process.env['AWS_EC2_METADATA_DISABLED'] = 'true';
// On macOS, the temporary directory is behind a symbolic link, so resolved paths would differ from the expected ones.
process.env['TMPDIR'] = realpathSync(tmpdir());

export default defineConfig({
  test: {
    // One more worker than there are cores, because many tests wait for an election, a deadline or the disk.
    maxWorkers: availableParallelism() + 1,
    execArgv: [noFastApiCallsFlag],
    // Reports show only the first line of a failure, so that line must include the actual value.
    chaiConfig: { truncateThreshold: 400 },
    projects: [
      {
        extends: true,
        test: {
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: ['test/sim/**', 'test/stories/**', ...separateSuites, ...deepOnlyFiles],
          // Importing the product once per worker instead of once per file saves much CPU time.
          isolate: false,
          experimental: nativeImports,
          env: { ...compileCache, ...extendedDeadlines },
          globalSetup: ['test/support/bundle-cli.ts'],
          setupFiles: [
            'test/support/unit-setup.ts',
            'test/support/seed-fast-check.ts',
            'test/support/extended-search-budgets.ts',
          ],
          ...timeouts,
        },
      },
      {
        extends: true,
        test: {
          name: 'sim',
          include: ['test/sim/**/*.test.ts'],
          exclude: [...deepOnlyFiles],
          isolate: false,
          experimental: nativeImports,
          env: compileCache,
          setupFiles: ['test/support/seed-fast-check.ts'],
          ...timeouts,
        },
      },
      {
        extends: true,
        test: {
          name: 'stories',
          include: ['test/stories/**/*.test.ts'],
          exclude: [...deepOnlyFiles],
          isolate: false,
          experimental: nativeImports,
          env: { ...compileCache, ...extendedDeadlines },
          ...timeouts,
          // Each story runs several processes, so this does not grow with the number of cores.
          maxWorkers: 3,
          // Run after the other projects, because CPU starvation would look like a failure.
          sequence: { groupOrder: 1 },
        },
      },
      {
        extends: true,
        test: {
          name: 'browser',
          include: ['test/browser/**/*.test.ts'],
          experimental: nativeImports,
          env: compileCache,
          setupFiles: ['test/support/extended-search-budgets.ts'],
          ...timeouts,
          // As long as Playwright waits (test/support/browser.ts).
          expect: { poll: { timeout: 30_000 } },
          maxWorkers: 1,
        },
      },
      {
        extends: true,
        test: {
          name: 'packages',
          include: ['test/packages/**/*.test.ts'],
          testTimeout: 300_000,
          hookTimeout: 120_000,
          maxWorkers: 1,
        },
      },
      {
        extends: true,
        test: {
          name: 'interop',
          include: ['test/interop/**/*.test.ts'],
          // Includes the time to install the third-party programs.
          testTimeout: 1_500_000,
          hookTimeout: 120_000,
          maxWorkers: 1,
        },
      },
      {
        extends: true,
        test: {
          name: 'containers',
          include: ['test/containers/**/*.test.ts'],
          // The image of Ryuk, the cleanup container, cannot be pulled offline, so the tests remove their own
          // containers.
          env: { TESTCONTAINERS_RYUK_DISABLED: 'true' },
          testTimeout: 600_000,
          hookTimeout: 600_000,
          maxWorkers: 1,
        },
      },
      {
        extends: true,
        test: {
          name: 'deep',
          include: [...listDeepFiles()],
          experimental: nativeImports,
          env: { ...compileCache, ...extendedDeadlines, DEEP: '1' },
          setupFiles: ['test/support/seed-fast-check.ts', 'test/support/extended-search-budgets.ts'],
          ...timeouts,
          maxWorkers: 1,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
});

/**
 * Checks that the soak test detects an injected span loss. A passing run is too slow for this tier: see `make soak`.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';

test('the soak test fails if an acknowledged span is missing', () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-soak-plant-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  const { status, stderr } = spawnSync(
    process.execPath,
    [join(import.meta.dirname, '../soak/main.ts'), '--minutes', '1', '--seed', '1', '--plant', 'spans'],
    { encoding: 'utf8', env: { ...process.env, PROGRAM: currentProgramPath, TMPDIR: directory } },
  );
  expect(stderr).toContain('is missing acknowledged spans');
  expect(status).toBe(1);
});

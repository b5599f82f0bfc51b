/** Simulates what other operating systems report, because the tests run only on Linux. */
import { spawnSync } from 'node:child_process';
import { promises, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import { readFileSystemSpace } from '../../src/platform/real/disk-space.ts';
import { createTestDirectory } from '../support/fixtures.ts';

test('free space is counted in fragments, which are smaller than blocks on Docker Desktop', async () => {
  const stats = Object.assign(await promises.statfs('.'), { bsize: 2 ** 20, frsize: 4096, bavail: 1, blocks: 2 });
  onTestFinished(syncBuiltinESMExports);
  using _ = vi.spyOn(promises, 'statfs').mockResolvedValue(stats);
  syncBuiltinESMExports();
  expect(await readFileSystemSpace('.')).toEqual({ freeBytes: 4096, totalBytes: 8192 });
});

test('on Windows, both npm and the program recommend WSL or Docker', () => {
  const cwd = createTestDirectory('windows');
  const { name, version, os } = manifest;
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name, version, os }));
  writeFileSync(join(cwd, 'windows.cjs'), "Object.defineProperty(process, 'platform', { value: 'win32' });");
  const options = { cwd, encoding: 'utf8', env: { ...process.env, NODE_OPTIONS: '--require ./windows.cjs' } } as const;
  const failure = { status: 1, stderr: expect.stringContaining('use WSL 2 or Docker') };
  expect(spawnSync(process.execPath, [join(process.cwd(), 'src/cli/quorate.ts'), 'dev'], options)).toMatchObject(
    failure,
  );
  const args = ['install', '--offline', '--dry-run', '--ignore-scripts', '--cache=cache'];
  expect(spawnSync('npm', args, options)).toMatchObject(failure);
});

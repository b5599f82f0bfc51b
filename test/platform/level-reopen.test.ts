/** A store that reopens itself to rewrite its MANIFEST keeps its lock, and hides no failure. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { Level } from 'level';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MiB } from '../../src/common/units.ts';
import { openLevel } from '../../src/platform/real/key-value.ts';
import { createTestDirectory } from '../support/fixtures.ts';

type Method = (this: Level, ...args: unknown[]) => Promise<void>;
const prototype = Level.prototype as unknown as Record<'close' | 'compactRange', Method>;
const { close, compactRange } = prototype;

async function setUp() {
  const dataDir = createTestDirectory('level-reopen');
  const path = join(dataDir, 'log');
  const store = await openLevel(path, { compression: false, writeBufferBytes: MiB, dataDir, manifestBytesMin: 0 });
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await store.close();
  });
  const put = (key: Uint8Array): Promise<void> => store.batch([{ type: 'put', key, value: key }], { sync: false });
  /** The MANIFEST records the key range of every table. */
  const growManifest = async (): Promise<void> => {
    await put(new Uint8Array(2_000).fill(1));
    await store.compact({ gte: Uint8Array.of(1), lt: Uint8Array.of(2) });
  };
  const writeUntil = async (isDone: () => boolean): Promise<void> => {
    for (let count = 0; count < 20_000 && !isDone(); count += 1) await put(Uint8Array.of(3));
  };
  return { dataDir, path, store, growManifest, writeUntil };
}

function openInOtherProcess(path: string): string {
  const script = `new (require('level').Level)(process.argv[1]).open().then(() => 'opened', (e) => e.cause.code).then(console.log)`;
  return spawnSync(process.execPath, ['-e', script, path], { encoding: 'utf8' }).stdout.trim();
}

test('no other process can open the store during or after a rewrite, until it is closed', async () => {
  const { dataDir, path, store, growManifest, writeUntil } = await setUp();
  const results: string[] = [];
  const spy = vi.spyOn(prototype, 'close').mockImplementation(async function (this: Level) {
    await close.call(this);
    if (this.location === path) results.push(openInOtherProcess(path));
  });
  for (const rewriteCount of [1, 2]) {
    await growManifest();
    await growManifest();
    await writeUntil(() => results.length === rewriteCount);
  }
  expect([...results, openInOtherProcess(path)]).toEqual(['LEVEL_LOCKED', 'LEVEL_LOCKED', 'LEVEL_LOCKED']);
  spy.mockRestore();
  await store.close();
  expect(openInOtherProcess(path)).toBe('opened');
  expect(readdirSync(dataDir)).toEqual(['log']);
});

test('a failed flush before the rewrite fails the store', async () => {
  const { path, growManifest, writeUntil } = await setUp();
  await growManifest();
  const flush = vi.spyOn(prototype, 'compactRange').mockImplementation(async function (this: Level, ...range) {
    // LevelDB cannot create a table where a directory is.
    const tables = Array.from({ length: 50 }, (_, number) => join(path, `${String(number).padStart(6, '0')}.ldb`));
    const obstacles = tables.filter((table) => !existsSync(table));
    for (const obstacle of obstacles) mkdirSync(obstacle);
    await compactRange.apply(this, range);
    for (const obstacle of obstacles) rmdirSync(obstacle);
  });
  await expect(writeUntil(() => flush.mock.calls.length > 0)).rejects.toMatchObject({ name: 'DiskError' });
});

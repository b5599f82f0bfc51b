/** Optional work on a real LevelDB store survives a full disk. Requires permission to mount a tmpfs. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, type TestContext, test } from 'vitest';
import { MiB } from '../../src/common/units.ts';
import { DeferredWriteError } from '../../src/platform/disk-error.ts';
import { openLevel } from '../../src/platform/real/key-value.ts';

const toKey = (name: string): Uint8Array => Buffer.from(name);
const put = (name: string, text: string) =>
  [{ type: 'put', key: toKey(name), value: Buffer.alloc(65_536, text) }] as const;

/** Returns a store in which `b` was overwritten before the disk filled up. */
async function openOnFullDisk({ skip, onTestFinished }: TestContext) {
  const disk = mkdtempSync(join(tmpdir(), 'quorate-full-'));
  onTestFinished(() => rmSync(disk, { recursive: true }));
  skip(spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=8m', 'tmpfs', disk]).status !== 0, 'cannot mount a tmpfs');
  onTestFinished(() => void spawnSync('umount', ['-l', disk]));
  const path = join(disk, 'log');
  const store = await openLevel(path, { compression: false, writeBufferBytes: MiB, dataDir: disk });
  onTestFinished(() => store.close());
  for (const text of ['secret', 'public']) await store.batch(put('b', text), { sync: true });
  expect(() => writeFileSync(join(disk, 'filler'), Buffer.alloc(8 * MiB))).toThrow('ENOSPC');
  return {
    store,
    freeSpace: () => rmSync(join(disk, 'filler')),
    read: async (name: string) => Buffer.from((await store.get(toKey(name))) ?? []).toString('utf8', 0, 6),
    isOnDisk: (text: string) => readdirSync(path).some((file) => readFileSync(join(path, file)).includes(text)),
  };
}

test('deferred batches are applied in order once there is space, and reads continue meanwhile', async (context) => {
  const { store, freeSpace, read } = await openOnFullDisk(context);
  for (const name of ['c', 'd'])
    await expect(store.batch(put(name, 'former'), { sync: true, isDeferrable: true })).rejects.toThrow(
      DeferredWriteError,
    );
  expect(await read('b')).toBe('public');
  freeSpace();
  await store.batch(put('d', 'latter'), { sync: true });
  expect(await Promise.all(['b', 'c', 'd'].map(read))).toEqual(['public', 'former', 'latter']);
});

test('a compaction that ran out of space can be repeated', async (context) => {
  const { store, freeSpace, read, isOnDisk } = await openOnFullDisk(context);
  const range = { gte: toKey('b'), lt: toKey('c') };
  await expect(store.compact(range)).rejects.toThrow(DeferredWriteError);
  expect([await read('b'), isOnDisk('secret')]).toEqual(['public', true]);
  freeSpace();
  await store.compact(range);
  expect([await read('b'), isOnDisk('secret')]).toEqual(['public', false]);
});

test('a required batch that fails leaves the store unusable', async (context) => {
  const { store, freeSpace } = await openOnFullDisk(context);
  await expect(store.batch(put('c', 'former'), { sync: true })).rejects.not.toBeInstanceOf(DeferredWriteError);
  freeSpace();
  await expect(store.batch(put('d', 'latter'), { sync: true })).rejects.toMatchObject({ code: 'full' });
});

/** The checksum scan of a LevelDB store distinguishes damage from what a crash leaves behind. */
import { randomBytes } from 'node:crypto';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Level } from 'level';
import { expect, test } from 'vitest';
import { checkLevelFiles } from '../../src/platform/real/level-files.ts';
import { createTestDirectory } from '../support/fixtures.ts';

/** Returns a closed store with several tables. Its long keys make MANIFEST records span blocks. */
async function createStore(): Promise<{ path: string; manifest: string }> {
  const path = createTestDirectory('level');
  const store = new Level<string, Buffer>(path, { valueEncoding: 'buffer', writeBufferSize: 64 * 1024 });
  for (let key = 0; key < 60; key += 1) await store.put(String(key % 40).padEnd(20_000, 'k'), randomBytes(8_000));
  await store.close();
  return { path, manifest: join(path, readFileSync(join(path, 'CURRENT'), 'utf8').trim()) };
}

const listFaultyFiles = async (path: string): Promise<string[]> => [
  ...new Set((await checkLevelFiles(path)).map(({ file }) => file)),
];

test.each([0, 20, 5_000])('an unfinished table of %i bytes is not a fault', async (bytes) => {
  const { path, manifest } = await createStore();
  writeFileSync(join(path, '009999.ldb'), Buffer.alloc(bytes, 1));
  expect(await listFaultyFiles(path)).toEqual([]);
  // The crash may also have cut short the record that would have added the table.
  appendFileSync(manifest, Buffer.of(1, 2, 3));
  expect(await listFaultyFiles(path)).toEqual([]);
});

test('damage is reported for exactly the tables that LevelDB uses', async () => {
  const { path } = await createStore();
  // Reopening removes obsolete tables, and LevelDB lists the remaining ones.
  const store = new Level(path);
  await store.open();
  const { compactRange, getProperty } = store as unknown as {
    compactRange: (this: Level, start: string, end: string) => Promise<void>;
    getProperty: (this: Level, name: string) => string;
  };
  await compactRange.call(store, '', '~');
  const listing = getProperty.call(store, 'leveldb.sstables');
  await store.close();
  const used = Array.from(listing.matchAll(/^ (\d+):/gm), ([, number = '']) => `${number.padStart(6, '0')}.ldb`);
  expect(used.length).toBeGreaterThan(0);
  // Write a corrupt table under every file number. Most numbers are unused, or belong to tables that were compacted
  // away.
  for (let number = 1; number <= 500; number += 1)
    writeFileSync(join(path, `${String(number).padStart(6, '0')}.ldb`), 'x');
  expect(await listFaultyFiles(path)).toEqual(used.toSorted());
});

test('every table is checked if the MANIFEST is damaged', async () => {
  const { path, manifest } = await createStore();
  writeFileSync(join(path, '009999.ldb'), 'x');
  writeFileSync(manifest, readFileSync(manifest).fill(0xff, 10, 12));
  expect(await listFaultyFiles(path)).toEqual(
    expect.arrayContaining(['009999.ldb', expect.stringMatching(/^MANIFEST-/)]),
  );
});

test('a crash while the store is being created is not a fault', async () => {
  const path = createTestDirectory('level');
  writeFileSync(join(path, 'MANIFEST-000001'), '');
  expect(await listFaultyFiles(path)).toEqual([]);
  writeFileSync(join(path, '000003.log'), '');
  expect(await listFaultyFiles(path)).toEqual(['CURRENT']);
});

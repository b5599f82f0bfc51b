/** The tables of the pack store grow only once there are many of them. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../src/common/units.ts';
import { chooseTableBytes, openLevel } from '../../src/platform/real/key-value.ts';
import { createTestDirectory } from '../support/fixtures.ts';

test.each([
  [0, 2],
  [8_191, 2],
  [8_192, 4],
  [12_287, 4],
  [12_288, 8],
  [16_383, 8],
  [16_384, 16],
  [1_000_000, 16],
])('a store with %i tables writes tables of %i MiB', (tableCount, size) => {
  expect(chooseTableBytes(tableCount)).toBe(size * MiB);
});

test.each([
  [true, 4],
  [false, 2],
])('with growsTables %s, LevelDB writes tables of %i MiB into a large store', async (growsTables, size) => {
  const dataDir = createTestDirectory('level-table-size');
  const path = join(dataDir, 'log-packs');
  const options = { compression: false, writeBufferBytes: 16 * MiB, dataDir, growsTables };
  mkdirSync(path);
  await (await openLevel(path, options)).close();
  // The store counts these before LevelDB deletes them as unreferenced.
  for (let table = 0; table < 8_192; table += 1) writeFileSync(join(path, `${100_000 + table}.ldb`), '');
  const store = await openLevel(path, options);
  // The second round overlaps the first, so a compaction must rewrite both.
  for (let round = 0; round < 2; round += 1) {
    const writes = Array.from({ length: 90 }, (_, key) => ({
      type: 'put' as const,
      key: Uint8Array.of(key),
      value: randomBytes(100 * KiB),
    }));
    await store.batch(writes, { sync: false });
    await store.compact({ gte: Uint8Array.of(0), lt: Uint8Array.of(255) });
  }
  await store.close();
  const tables = readdirSync(path).filter((file) => file.endsWith('.ldb'));
  expect(Math.round(Math.max(...tables.map((file) => statSync(join(path, file)).size)) / MiB)).toBe(size);
});

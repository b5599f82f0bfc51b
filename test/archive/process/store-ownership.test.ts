/** Tests which directories a cluster may claim for its archive. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { claimStore, readMarker, openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { createTestDirectory } from '../../support/fixtures.ts';

const directory = createTestDirectory('store-ownership', afterAll);
const claim = (name: string): Promise<void> =>
  claimStore(openObjectStore(join(directory, name)), { cluster: 'c1', writer: 'nodes', isNew: true });

test('claims the root of an empty file system, even after an interrupted first write', async () => {
  mkdirSync(join(directory, 'disk', 'lost+found'), { recursive: true });
  const store = openObjectStore(join(directory, 'disk'));
  writeFileSync(await store.createTempPath(), 'a part');
  await claim('disk');
  expect(await readMarker(store)).toEqual({ cluster: 'c1', writer: 'nodes' });
});

test.each(['notes.txt', 'unfinished', 'unfinished/notes.txt'])(
  'rejects a directory that contains the foreign file %s',
  async (file) => {
    const name = file.replaceAll('/', '-');
    mkdirSync(join(directory, name, file, '..'), { recursive: true });
    writeFileSync(join(directory, name, file), 'mine');
    await expect(claim(name)).rejects.toThrow('contains unrelated files');
  },
);

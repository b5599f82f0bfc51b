/** Which directories an archive takes for its own. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import {
  claimStore,
  readMarker,
  openObjectStore,
} from '../../../../src/archive/process/object-store/store-ownership.ts';
import { directoryForTest } from '../../../support/for-test.ts';

const directory = directoryForTest('archive-places', afterAll);
const claim = (name: string): Promise<void> =>
  claimStore(openObjectStore(join(directory, name)), { cluster: 'c1', writer: 'nodes', isNew: true });

test('the root of a file system is empty, also after a first write that was interrupted', async () => {
  mkdirSync(join(directory, 'disk', 'lost+found'), { recursive: true });
  const place = openObjectStore(join(directory, 'disk'));
  writeFileSync(await place.createTempPath(), 'a part');
  await claim('disk');
  expect(await readMarker(place)).toEqual({ cluster: 'c1', writer: 'nodes' });
});

test.each(['notes.txt', 'unfinished', 'unfinished/notes.txt'])(
  'a directory with %s of somebody else is refused',
  async (file) => {
    const name = file.replaceAll('/', '-');
    mkdirSync(join(directory, name, file, '..'), { recursive: true });
    writeFileSync(join(directory, name, file), 'mine');
    await expect(claim(name)).rejects.toThrow('has other files');
  },
);

/**
 * Makes a data directory that appears whole: it is made in a folder inside, and then moved up. If that is interrupted,
 * the next start of a node, or the next call, deletes the folder.
 */
import { mkdir, readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { DiskError } from '../disk-error.ts';
import { goneSuffix } from './disk.ts';
import { syncDirectory } from './slot-file.ts';
import { toDiskError } from './system-error.ts';

/** Of the file system itself, at its root. */
export const notOurs = 'lost+found';

/** Rejects with a `DiskError`, before anything is changed, when the directory holds anything. */
export async function withNewDirectory<Result>(
  dataDir: string,
  work: (path: string) => Promise<Result>,
): Promise<Result> {
  const path = join(dataDir, `new${goneSuffix}`);
  try {
    await mkdir(dataDir, { recursive: true });
    const held = (await readdir(dataDir)).find((name) => name !== notOurs && !name.endsWith(goneSuffix));
    if (held !== undefined)
      throw new DiskError(
        'io',
        `${dataDir} is not empty (it holds ${held}), and nothing is overwritten: give an empty --data`,
      );
    await rm(path, { recursive: true, force: true });
    await mkdir(path);
  } catch (error) {
    throw error instanceof DiskError ? error : toDiskError(error, dataDir);
  }
  try {
    const result = await work(path);
    for (const name of await readdir(path)) await rename(join(path, name), join(dataDir, name));
    await syncDirectory(dataDir);
    return result;
  } finally {
    await rm(path, { recursive: true, force: true });
  }
}

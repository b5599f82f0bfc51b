/**
 * Populates a new data directory by building its contents in a subdirectory and then moving them up. If that is
 * interrupted, the next call or node start deletes the subdirectory.
 */
import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { DiskError } from '../disk-error.ts';
import { createDataSubdirectory, createPrivateDirectory } from './private-files.ts';
import { trashSuffix } from './trash.ts';
import { syncDirectory } from './slot-file.ts';
import { withDiskErrors } from './system-error.ts';

/** The file system creates this directory at its root, so it does not count as content. */
export const lostAndFound = 'lost+found';

/** Rejects with a `DiskError`, without changing anything, if the directory is not empty. */
export async function withNewDirectory<Result>(
  dataDir: string,
  work: (stagingPath: string) => Promise<Result>,
): Promise<Result> {
  const stagingPath = join(dataDir, `new${trashSuffix}`);
  await withDiskErrors(dataDir, async () => {
    await createPrivateDirectory(dataDir);
    const existing = (await readdir(dataDir)).find((name) => name !== lostAndFound && !name.endsWith(trashSuffix));
    if (existing !== undefined)
      throw new DiskError('io', `${dataDir} is not empty (it contains ${existing}): set --data to an empty directory`);
    await rm(stagingPath, { recursive: true, force: true });
    await createDataSubdirectory(stagingPath);
  });
  try {
    const result = await work(stagingPath);
    for (const name of await readdir(stagingPath)) await rename(join(stagingPath, name), join(dataDir, name));
    await syncDirectory(dataDir);
    return result;
  } finally {
    await rm(stagingPath, { recursive: true, force: true });
  }
}

/**
 * Keeps a store locked while it is closed and reopened. Node.js cannot lock a file, so this takes the LOCK file of an
 * empty store, and renames it over the store's own. Closing the store then unlocks only the replaced file. Reopening it
 * succeeds, because a POSIX lock never conflicts with another of the same process.
 */
import { randomUUID } from 'node:crypto';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Level } from 'level';
import { trashSuffix } from './trash.ts';

export type LockHolder = Pick<Level, 'close'>;

/** The store at `path` must be open. Closing the result unlocks it, unless its lock has been replaced again. */
export async function replaceLock(path: string): Promise<LockHolder> {
  const holder = new Level(`${path}-${randomUUID()}${trashSuffix}`);
  try {
    await holder.open();
    await rename(join(holder.location, 'LOCK'), join(path, 'LOCK'));
    return holder;
  } catch (error) {
    await holder.close();
    throw error;
  } finally {
    await rm(holder.location, { recursive: true, force: true }).catch(() => undefined);
  }
}

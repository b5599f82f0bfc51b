/**
 * Removes the objects that no manifest will ever list, with all of their versions (rule BK2 in docs/protocol.md). This
 * is safe with any committed manifest, however old, so a paused writer cannot remove its replacement's files.
 */
import { crc32 } from 'node:zlib';
import { ObjectStoreError, StoreUnreachableError } from '../object-store/object-store.ts';
import { parseBackupFileName } from '../recovery/backup-file.ts';
import { BackupError } from './backup-error.ts';
import type { BackupReader } from './backup-reader.ts';
import { type BackupStore, forEachConcurrently } from './backup-store.ts';
import {
  manifestKey,
  metadataPrefix,
  objectPrefix,
  parseBackupKey,
  toBackupFilterKey,
  toOwnerKey,
} from './manifest.ts';

/** The sweep that completes a deletion finds the others again. */
const lockedKeysMax = 1_000;

const isLogKey = (key: string): boolean => key.endsWith('.log');

export async function removeObject(store: BackupStore, key: string): Promise<void> {
  await store.remove(key);
  if (isLogKey(key)) await store.remove(toBackupFilterKey(key));
  await store.removeVersions(key);
}

/**
 * Removes the obsolete objects of a committed manifest, and retries the locked ones. Returns the reason if versions of a
 * log file remain. Other objects contain no spans, so their locked versions are left to the bucket's lifecycle rule.
 */
export async function removeObsoleteObjects(backup: BackupReader): Promise<ObjectStoreError | null> {
  const { store, state } = backup;
  const failures = new Map<string, ObjectStoreError>();
  const recordFailure = (key: string) => (error: unknown) => {
    if (!(error instanceof ObjectStoreError) || error instanceof StoreUnreachableError) throw error;
    if (isLogKey(key)) failures.set(key, error);
  };
  // Locks expire in about the order in which the keys became obsolete.
  let unlockedCount = 0;
  for (const key of state.locked) {
    await store.removeVersions(key).catch(recordFailure(key));
    if (failures.has(key)) break;
    unlockedCount += 1;
  }
  await forEachConcurrently(state.obsolete, async (key) => {
    await store.remove(key);
    if (isLogKey(key)) await store.remove(toBackupFilterKey(key));
    await store.removeVersions(key).catch(recordFailure(key));
  });
  const locked = [...new Set([...state.locked.slice(unlockedCount), ...failures.keys()])].slice(0, lockedKeysMax);
  backup.state = { ...backup.state, obsolete: [], locked };
  return failures.values().next().value ?? null;
}

/** 53 bits of a key, so that the keys of a year fit into a few megabytes. A collision only keeps an object. */
const hashKey = (key: string): number =>
  (crc32(key) % 2 ** 21) * 2 ** 32 + crc32(key.slice(0, key.indexOf('.') + 1), 1);

/** Returns a test for the keys that belong to a backup, but that neither its manifest nor a later one can list. */
export async function selectUnlistedKeys(
  backup: BackupReader,
  pages = backup.catalog.pages,
): Promise<(key: string) => boolean> {
  const { deletions, archive, generation } = backup.state;
  const objects = [deletions, archive, ...backup.catalog.pages.map(({ object }) => object)];
  const listed = new Set(objects.flatMap((object) => (object === null ? [] : hashKey(object.key))));
  for (const page of pages)
    for (const { key, markers } of await backup.readPage(page)) {
      listed.add(hashKey(key));
      if (markers !== undefined) listed.add(hashKey(markers.key));
    }
  return (key) => {
    const ownerKey = toOwnerKey(key);
    const keyGeneration =
      parseBackupKey(ownerKey)?.generation ?? (parseBackupFileName(ownerKey) === null ? Infinity : 0);
    return keyGeneration <= generation && !listed.has(hashKey(ownerKey));
  };
}

/**
 * Marks every unlisted object of a committed manifest as obsolete, because an interrupted run may have left a deleted
 * trace under any key. An unlisted log file in a directory is an operator's, so it is reported instead.
 */
export async function findAllObsoleteObjects(backup: BackupReader): Promise<void> {
  const { store, location } = backup;
  const isUnlisted = await selectUnlistedKeys(backup);
  const isDirectory = store.layout === 'directory';
  if (isDirectory)
    for await (const key of store.listKeys(''))
      if (isUnlisted(key))
        throw new BackupError(
          `${location}/${key} is not part of the backup, so it was not purged: remove it, or remove ${manifestKey} so that the next run lists all files again`,
        );
  const obsolete = new Set<string>();
  for await (const key of store.listKeys(isDirectory ? metadataPrefix : objectPrefix, true))
    if (isUnlisted(key)) obsolete.add(toOwnerKey(key));
  const hiddenKeys = Array.from(await store.findVersionedKeys(isUnlisted), toOwnerKey).filter(
    (key) => !obsolete.has(key),
  );
  backup.state = { ...backup.state, obsolete: [...obsolete], locked: [...new Set(hiddenKeys)] };
}

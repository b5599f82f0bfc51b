/** Deletes archive files that have expired or were replaced, including their old versions in a versioned bucket. */
import { toError } from '../../common/errors.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { toFilterKey, toParquetKey, parseHeldTraceId } from '../file-name.ts';
import { removeOrphanedCopies } from './held-copies.ts';
import { ObjectStoreError, StoreUnreachableError } from '../../object-store/object-store.ts';
import type { VerifyingReader } from './verifying-reader.ts';

/**
 * Returns a warning if old versions could not be deleted, or null. If one file cannot be deleted, the call deletes the
 * others and then rejects. `copies` names the copies of held traces that the log lists, and is null if no trace was
 * ever held.
 */
export async function removeFiles(
  verifyingReader: VerifyingReader,
  files: readonly ArchivedFile[],
  copies: readonly string[] | null,
): Promise<string | null> {
  const { store } = verifyingReader;
  const listedCopies = copies && new Set(copies);
  let warning: string | null = null;
  let failure: Error | null = null;
  for (const file of files)
    try {
      const orphanKeys =
        listedCopies !== null && parseHeldTraceId(file.name) === null
          ? await removeOrphanedCopies(verifyingReader, file, listedCopies)
          : [];
      const keys = [toParquetKey(file.name), toFilterKey(file.name)];
      for (const key of keys) await store.remove(key);
      for (const key of [...keys, ...orphanKeys])
        await store.removeAllVersions?.(key).catch((error: unknown) => {
          if (!(error instanceof ObjectStoreError) || error instanceof StoreUnreachableError) throw error;
          warning = error.message;
        });
    } catch (error) {
      if (error instanceof StoreUnreachableError) throw error;
      failure ??= new Error(`failed to delete archive file ${toParquetKey(file.name)}: ${toError(error).message}`);
    }
  if (failure !== null) throw failure;
  return warning;
}

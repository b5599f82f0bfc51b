/** Deletes archive files that have expired or were replaced, including their old versions in a versioned bucket. */
import { toError } from '../../common/errors.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { filterKey, spansKey, parseHeldTraceId } from '../file-name.ts';
import { removeStrays } from './held-copies.ts';
import { ObjectStoreError, UnreachableError } from './object-store/place.ts';
import type { VerifiedFiles } from './object-store/verified-files.ts';

/**
 * Returns a warning if old versions could not be deleted, or null. If a file cannot be deleted, the others still
 * are, and then the call rejects. `copies`: see `ArchiveWorker.remove`.
 */
export async function removeFiles(
  archive: VerifiedFiles,
  files: readonly ArchivedFile[],
  copies: readonly string[] | null,
): Promise<string | null> {
  const { place } = archive;
  const named = copies && new Set(copies);
  let warning: string | null = null;
  let failure: Error | null = null;
  for (const file of files)
    try {
      const strays =
        named !== null && parseHeldTraceId(file.name) === null ? await removeStrays(archive, file, named) : [];
      const keys = [spansKey(file.name), filterKey(file.name)];
      for (const key of keys) await place.remove(key);
      for (const key of [...keys, ...strays])
        await place.removeVersionsOf?.(key).catch((error: unknown) => {
          if (!(error instanceof ObjectStoreError) || error instanceof UnreachableError) throw error;
          warning = error.message;
        });
    } catch (error) {
      if (error instanceof UnreachableError) throw error;
      failure ??= new Error(`archive file ${spansKey(file.name)} could not be deleted: ${toError(error).message}`);
    }
  if (failure !== null) throw failure;
  return warning;
}

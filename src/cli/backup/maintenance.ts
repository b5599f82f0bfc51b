/** Removes deleted traces and old files from a backup (rules BK3 and BK4 in docs/protocol.md). */
import { hourMs } from '../../common/units.ts';
import { realCodec } from '../../platform/real/codec.ts';
import type { TraceSet } from '../../store/blocks/trace-removal.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { CorruptionError, ignoreCorruption } from '../../store/storage-errors.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import { CommandError } from '../command.ts';
import { type BackupFile, openBackupFile } from '../offline/backup-file.ts';
import { BackupPurger } from '../offline/backup-purger.ts';
import { type BackupStore, forEachConcurrently } from './backup-store.ts';

const filtersPerBatch = 64;
const pruneIntervalMsMax = 6 * hourMs;

interface PurgeOptions {
  /** After this time, the remaining files are left for the next run. */
  readonly budgetMs: number;
  readonly onProgress: (text: string) => void;
}

/** Rewrites the files that contain deleted traces. Continues after a corrupt file, and returns its error. */
export async function purgeBackup(
  backup: BackupStore,
  list: DeletionList,
  { budgetMs, onProgress }: PurgeOptions,
): Promise<{ rewrittenFileCount: number; corruption: CorruptionError | null }> {
  const deadlineMs = performance.now() + budgetMs;
  // The files that are furthest behind come first, so that new deletions cannot starve an earlier one.
  const files = backup
    .listFiles()
    .filter((file) => backup.getPurgedParts(file) < list.parts.length)
    .sort((a, b) => backup.getPurgedParts(a) - backup.getPurgedParts(b));
  const traceSets = new Map<number, TraceSet>();
  const candidates = new Set<BackupFile>();
  const checkFilter = async (file: BackupFile): Promise<void> => {
    const purgedParts = backup.getPurgedParts(file);
    const traces = traceSets.get(purgedParts) ?? toTraceSet(list.parts.slice(purgedParts));
    traceSets.set(purgedParts, traces);
    if (await backup.mayContain(file, traces).catch(ignoreCorruption(true))) candidates.add(file);
  };
  let purger: BackupPurger | undefined;
  let rewrittenFileCount = 0;
  let corruption: CorruptionError | null = null;
  for (const [index, file] of files.entries()) {
    onProgress(`purging deleted traces: ${index} of ${files.length} files`);
    if (index % filtersPerBatch === 0)
      await forEachConcurrently(files.slice(index, index + filtersPerBatch), checkFilter);
    try {
      if (candidates.has(file) && (await purgeFile(backup, (purger ??= new BackupPurger(list, realCodec)), file)))
        rewrittenFileCount += 1;
      backup.setPurgedParts(file, list.parts.length);
      if (performance.now() >= deadlineMs) break;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      corruption ??= error;
    }
  }
  return { rewrittenFileCount, corruption };
}

/** Returns whether the file was rewritten. */
async function purgeFile(backup: BackupStore, purger: BackupPurger, file: BackupFile): Promise<boolean> {
  if (!(await purger.needsPurge(file, null))) return false;
  await backup.addFile({
    chunks: purger.streamPurgedFile(file, null),
    check: async (read, visit) => {
      if (await purger.needsPurge({ ...file, read }, null))
        throw new CommandError(`failed to purge deleted traces from ${file.name}`);
      let endTimeMs = 0;
      for await (const entry of (await openBackupFile({ ...file, read }, null)).entries) {
        visit(entry);
        endTimeMs = entry.timeMs;
      }
      return { ...file, endTimeMs };
    },
  });
  return true;
}

interface PruneOptions {
  readonly nowMs: number;
  readonly keepMs: number;
  /** Later entries are kept, because the archive does not have them yet. */
  readonly archivedThrough: number;
}

/**
 * Removes the files that ended more than `keepMs` ago, except for the newest, and returns their number. Files are
 * removed in infrequent batches, because a restore that loses a file must start again.
 */
export async function pruneBackup(
  backup: BackupStore,
  { nowMs, keepMs, archivedThrough }: PruneOptions,
): Promise<number> {
  const files = backup.listFiles();
  const canRemove = async (index: number, minAgeMs: number): Promise<boolean> => {
    const [file, nextFile] = [files[index], files[index + 1]];
    if (file === undefined || nextFile === undefined || file.last > archivedThrough) return false;
    return nowMs - (await backup.readEndTimeMs(file, nextFile)) > minAgeMs;
  };
  if (!(await canRemove(0, keepMs + Math.min(keepMs / 10, pruneIntervalMsMax)))) return 0;
  let count = 1;
  while (await canRemove(count, keepMs)) count += 1;
  await backup.removeFiles(files.slice(0, count));
  return count;
}

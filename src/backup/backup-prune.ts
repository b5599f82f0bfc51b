/** Removes old files from a backup (rule BK4 in docs/protocol.md). */
import { hourMs } from '../common/units.ts';
import type { LogBase } from '../raft/types.ts';
import { removeObsoleteObjects } from './backup-sweeper.ts';
import type { BackupWriter } from './backup-writer.ts';
import type { CatalogFile } from './file-catalog.ts';

const pruneIntervalMsMax = 6 * hourMs;

export const keepOverriddenMessage =
  'files older than --keep were kept, because the cluster still has their spans: set --keep to at least the retention period, or add --prune-unexpired';

type ClusterBase = Pick<LogBase, 'position' | 'timeMs'>;

interface PruneOptions {
  readonly nowMs: number;
  readonly keepMs: number;
  /** Later entries are kept, because the archive does not have them yet. */
  readonly archivedThrough: number;
  /** Fetches the base of the cluster's log, after which all entries are kept. Null ignores the cluster's retention. */
  readonly fetchBase: (() => Promise<ClusterBase>) | null;
  /** Called before any file is removed. */
  readonly onPrune?: (base: ClusterBase) => Promise<void>;
}

export interface PruneResult {
  readonly fileCount: number;
  /** Whether files older than `keepMs` remain, because the cluster still has their entries. */
  readonly isKeepOverridden: boolean;
}

/**
 * Removes the files that ended more than `keepMs` ago, except for the newest. Files are removed in infrequent batches,
 * because a restore that loses a file must start again.
 */
export async function pruneBackup(backup: BackupWriter, options: PruneOptions): Promise<PruneResult> {
  const { nowMs, keepMs, archivedThrough, fetchBase, onPrune } = options;
  const [{ range, pages }, slackMs] = [backup.catalog, Math.min(keepMs / 10, pruneIntervalMsMax)];
  const isOld = (file: CatalogFile | undefined, minAgeMs: number): file is CatalogFile =>
    file !== undefined &&
    file.last !== range?.last &&
    file.last <= archivedThrough &&
    nowMs - file.endTimeMs > minAgeMs;
  const [oldestFile] = pages[0] === undefined ? [] : await backup.readPage(pages[0]);
  if (!isOld(oldestFile, keepMs + slackMs)) return { fileCount: 0, isKeepOverridden: false };
  const base = await fetchBase?.();
  const expiredThrough = base?.position.index ?? Infinity;
  // If retention is the longer period, every trim would otherwise start a batch.
  const isDue = oldestFile.last <= expiredThrough && Math.abs(nowMs - backup.state.prunedAtMs) >= slackMs;
  if (isDue && base !== undefined) await onPrune?.(base);
  let fileCount = 0;
  for (const page of pages) {
    const files = await backup.readPage(page);
    const keptPosition = files.findIndex((file) => !isOld(file, keepMs) || file.last > expiredThrough);
    const removedFiles = isDue ? files.slice(0, keptPosition < 0 ? files.length : keptPosition) : [];
    const lastRemoved = removedFiles.at(-1);
    if (lastRemoved !== undefined) {
      await backup.removeFiles(page, removedFiles);
      const first = backup.catalog.range?.first ?? 0;
      backup.change({
        startMs: lastRemoved.endTimeMs,
        prunedAtMs: Math.floor(nowMs),
        gaps: backup.state.gaps.filter(({ last }) => last >= first),
        purged: backup.state.purged.filter(({ through }) => through >= first),
      });
      fileCount += removedFiles.length;
      await backup.commit();
      await removeObsoleteObjects(backup);
    }
    if (keptPosition >= 0) return { fileCount, isKeepOverridden: isOld(files[keptPosition], keepMs) };
  }
  return { fileCount, isKeepOverridden: false };
}

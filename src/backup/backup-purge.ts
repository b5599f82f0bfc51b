/** Removes deleted traces from the files of a backup (rule BK3 in docs/protocol.md). */
import { realCodec } from '../platform/real/codec.ts';
import { openBackupFile } from '../recovery/backup-file.ts';
import { BackupPurger } from '../recovery/backup-purger.ts';
import type { TraceSet } from '../store/blocks/trace-removal.ts';
import type { DeletionList } from '../store/log/deletion-list.ts';
import { CorruptionError, ignoreCorruption } from '../store/storage-errors.ts';
import { toTraceSet } from '../store/tombstone-set.ts';
import { BackupError } from './backup-error.ts';
import { forEachConcurrently } from './backup-store.ts';
import { removeObsoleteObjects } from './backup-sweeper.ts';
import type { BackupWriter } from './backup-writer.ts';
import type { CatalogFile, DamagedFile, Page } from './file-catalog.ts';
import { listUnpurgedRanges, setPurgedParts } from './purge-progress.ts';
import { mayContainTraces } from './trace-filter.ts';

const filtersPerBatch = 128;

interface PurgeOptions {
  /** After this time, the remaining files are left for the next run. */
  readonly budgetMs: number;
  readonly onProgress: (text: string) => void;
  readonly onRewrite: () => void;
  /** Returns true if it has replaced the file with an intact one, which is then purged. */
  readonly onCorruption: (damaged: DamagedFile) => Promise<boolean>;
}

/** Rewrites the files that contain deleted traces. Continues after a corrupt file, which stays unpurged. */
export async function purgeBackup(backup: BackupWriter, list: DeletionList, options: PurgeOptions): Promise<void> {
  const [deadlineMs, { range }] = [performance.now() + options.budgetMs, backup.catalog];
  if (range === null) return;
  let purger: BackupPurger | undefined;
  const purge = async (page: Page, file: CatalogFile, canRepair = true): Promise<boolean> => {
    try {
      if (await purgeFile(backup, (purger ??= new BackupPurger(list, realCodec)), page, file)) options.onRewrite();
      return true;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      if (!canRepair || !(await options.onCorruption({ page, file, problem: error.message }))) return false;
      const repairedFile = (await backup.readPage(page)).find(({ name }) => name === file.name);
      return repairedFile === undefined || purge(page, repairedFile, false);
    }
  };
  // The files that are furthest behind come first, so that new deletions cannot starve an earlier one.
  for (const { first, last, parts } of listUnpurgedRanges(backup.state.purged, range, list.parts.length)) {
    const traces = toTraceSet(list.parts.slice(parts));
    // A gap has nothing to purge, so it shares the progress of the next file.
    let nextIndex = first;
    const advance = (through: number, isPurged: boolean): void => {
      if (isPurged)
        backup.change({
          purged: setPurgedParts(backup.state.purged, { first: nextIndex, last: through }, list.parts.length),
        });
      nextIndex = through + 1;
    };
    for (const page of backup.catalog.pages.filter((candidate) => candidate.last >= first && candidate.first <= last)) {
      const files = (await backup.readPage(page)).filter((file) => file.last >= first && file.first <= last);
      const candidates = new Set<CatalogFile>();
      for (const [index, file] of files.entries()) {
        options.onProgress(`purging deleted traces: entry ${file.first} of ${range.last}`);
        if (index % filtersPerBatch === 0)
          await forEachConcurrently(files.slice(index, index + filtersPerBatch), async (other) => {
            if (await mayHaveTraces(backup, other, traces)) candidates.add(other);
          });
        const isPurged = !candidates.has(file) || (await purge(page, file));
        advance(file.last, isPurged);
        const hasDoneWork = candidates.has(file) ? isPurged : (index + 1) % filtersPerBatch === 0;
        if (hasDoneWork && performance.now() >= deadlineMs) return;
      }
      if (page === backup.catalog.openPage || page.getFiles === null) continue;
      // This bounds the changed pages in memory, and the obsolete keys in the manifest.
      await backup.commit();
      await removeObsoleteObjects(backup);
    }
    if (nextIndex <= last) advance(last, true);
  }
}

async function mayHaveTraces(backup: BackupWriter, file: CatalogFile, traces: TraceSet): Promise<boolean> {
  const fingerprints = await backup.openFile(file).readFingerprints?.().catch(ignoreCorruption(undefined));
  return fingerprints === undefined || mayContainTraces(fingerprints, traces);
}

/** Returns whether the file was rewritten. */
async function purgeFile(
  backup: BackupWriter,
  purger: BackupPurger,
  page: Page,
  listedFile: CatalogFile,
): Promise<boolean> {
  const file = backup.openFile(listedFile);
  if (!(await purger.needsPurge(file, null))) return false;
  return backup.replaceFile(page, listedFile, {
    chunks: purger.streamPurgedFile(file, null),
    check: async (read, visit) => {
      if (await purger.needsPurge({ ...file, read }, null))
        throw new BackupError(`failed to purge deleted traces from ${file.name}`);
      for await (const entry of (await openBackupFile({ ...file, read }, null)).entries) visit(entry);
      return file;
    },
  });
}

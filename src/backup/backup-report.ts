/** Describes a backup for a cluster's list of backups (rule BK5 in docs/protocol.md). */
import { hostname } from 'node:os';
import { readFileBase } from '../recovery/backup-file.ts';
import type { BackupReport } from '../store/log/backup-record.ts';
import { type DeletionList, findLastIncludedDeletion } from '../store/log/deletion-list.ts';
import { ignoreCorruption } from '../store/storage-errors.ts';
import { listLossyGaps } from './backup-gaps.ts';
import type { BackupReader } from './backup-reader.ts';

/** The backup must have files. Its own list of deletions may number them differently than the cluster's. */
export async function describeBackup(
  backup: BackupReader,
  storedDeletions: DeletionList | null,
  clusterDeletions: DeletionList | null,
): Promise<Omit<BackupReport, 'isDiscontinued'>> {
  const { catalog, location, store, state } = backup;
  const { first = 0, last = 0, endTimeMs = 0 } = catalog.range ?? {};
  const purgedParts = storedDeletions?.parts.slice(0, state.completedParts) ?? [];
  return {
    id: state.id,
    destination: location,
    host: store.layout === 'directory' ? hostname() : '',
    first,
    last,
    startMs: state.startMs ?? (await readStartMs(backup)),
    endMs: endTimeMs,
    purgedDeletion: findLastIncludedDeletion(clusterDeletions?.parts ?? [], purgedParts),
    gaps: listLossyGaps(state).length + catalog.pages.filter(({ damagedCount }) => damagedCount > 0).length,
  };
}

async function readStartMs(backup: BackupReader): Promise<number> {
  const [page] = backup.catalog.pages;
  const [file] = page === undefined ? [] : await backup.readPage(page);
  const base = file && (await readFileBase(backup.openFile(file)).catch(ignoreCorruption(null)));
  return Math.floor(base?.timeMs ?? 0);
}

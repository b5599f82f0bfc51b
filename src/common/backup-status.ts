/** Formats the known backups for the CLI, the web UI and the gaps of a deletion. */
import type { BackupStatus } from './api-types.ts';
import { pluralize } from './format.ts';

/** Falls back to the ID if the client may not see the destination. */
export const formatBackupName = ({
  id,
  destination,
  host,
}: Pick<BackupStatus, 'id' | 'destination' | 'host'>): string =>
  destination === undefined ? id : `${destination}${host === undefined ? '' : ` on ${host}`}`;

/** Returns clauses about the backup's problems, and about the deletions that it has purged. */
export function listBackupRemarks({ gaps, isDiscontinued, needsSearch, purgedDeletion }: BackupStatus): string[] {
  return [
    ...(isDiscontinued ? ['it may have entries that this cluster never had'] : []),
    ...(gaps === 0 ? [] : [`it has ${pluralize(gaps, 'gap')}`]),
    ...(needsSearch ? ['it holds spans that the cluster no longer has'] : []),
    ...(purgedDeletion === 0 ? [] : [`purged through deletion ${purgedDeletion}`]),
  ];
}

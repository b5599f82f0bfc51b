/** Describes the backups that a cluster knows, for its status and for deletions. */
import type { Archive } from '../archive/archive.ts';
import type { BackupStatus } from '../common/api-types.ts';
import type { ClusterAdmin } from '../replication/cluster-admin.ts';

export interface BackupSources {
  readonly cluster: Pick<ClusterAdmin, 'backups' | 'status'>;
  readonly archive: Pick<Archive, 'hasAllSpansSince'>;
}

/** A destination reveals where all tenants' spans are stored, so only unrestricted administrators may see it. */
export function describeBackups({ cluster, archive }: BackupSources, showsDestinations: boolean): BackupStatus[] {
  return cluster.backups.items.map(({ destination, host, ...backup }) => {
    const hasExpired = backup.first <= cluster.status.retention.trimmedTo;
    return {
      ...backup,
      ...(showsDestinations && { destination, ...(host !== '' && { host }) }),
      needsSearch: backup.isDiscontinued || (hasExpired && !archive.hasAllSpansSince(backup.first, backup.startMs)),
    };
  });
}

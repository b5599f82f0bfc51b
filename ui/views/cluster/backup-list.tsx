/** The backups that have reported to the cluster. */
import type { BackupStatus } from '../../../src/common/api-types.ts';
import { formatBackupName, listBackupRemarks } from '../../../src/common/backup-status.ts';
import { capitalize, formatCount } from '../../format.ts';
import { Card } from '../../shared/layout.tsx';

interface BackupListProps {
  readonly backups: readonly BackupStatus[];
  readonly formatTimestamp: (ms: number) => string;
}

export function BackupList({ backups, formatTimestamp }: BackupListProps) {
  return (
    <Card title="Backups" class="backups">
      <ul class="cluster-events">
        {backups.map((backup) => {
          const { first, last, endMs, atMs, gaps, isDiscontinued } = backup;
          const remarks = listBackupRemarks(backup).join('; ');
          return (
            <li key={`${backup.id} ${backup.index}`}>
              <time dateTime={new Date(atMs).toISOString()}>{formatTimestamp(atMs)}</time>{' '}
              <span class={gaps > 0 || isDiscontinued ? 'warn' : ''}>
                <code>{formatBackupName(backup)}</code> has entries {formatCount(first)} to {formatCount(last)}, last
                written at {formatTimestamp(endMs)}.{remarks === '' ? '' : ` ${capitalize(remarks)}.`}
              </span>
            </li>
          );
        })}
      </ul>
    </Card>
  );
}

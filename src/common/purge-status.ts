/** Describes which disks still hold the traces of a deletion, for the CLI and the web UI. Commands are in backticks. */
import type { ArchivePurgeStatus, Deletion, NodePurgeStatus } from './api-types.ts';
import { formatBackupName } from './backup-status.ts';
import { pluralize } from './format.ts';

/** Lists the copies that operators must delete themselves. */
export const uncoveredCopiesNote =
  'Not covered: backups that are not listed (run `quorate backup` again for each), earlier --audit log entries, and copies held by NATS, webhook receivers or users.';

/** A group of nodes with the same status, the archive, or a backup. */
export interface PurgeLocation {
  readonly name: string;
  readonly status: string;
  readonly isPurged: boolean;
}

type TimeFormatter = (ms: number) => string;

const isArchivePurged = ({ left, sinceMs }: ArchivePurgeStatus): boolean => left === 0 && sinceMs !== null;

/** Returns the names of the nodes, the archive and the backups that still hold the traces. */
export const listUnpurgedLocations = ({ nodes, archive, backups }: Deletion): string[] => [
  ...nodes.filter(({ state }) => state !== 'clean').map(({ id }) => id),
  ...(archive === null || isArchivePurged(archive) ? [] : ['archive']),
  ...backups.filter(({ isPurged }) => !isPurged).map((backup) => `backup ${formatBackupName(backup)}`),
];

export function describePurge({ nodes, archive, backups }: Deletion, formatTime: TimeFormatter): PurgeLocation[] {
  const nodesByStatus = Map.groupBy(nodes, (node) => describeNodePurge(node, formatTime));
  return [
    ...Array.from(nodesByStatus, ([status, group]) => ({
      name: group.map(({ id }) => id).join(', '),
      status,
      isPurged: group.every(({ state }) => state === 'clean'),
    })),
    ...(archive === null
      ? []
      : [{ name: 'archive', status: describeArchivePurge(archive, formatTime), isPurged: isArchivePurged(archive) }]),
    ...backups.map((backup) => ({
      name: 'backup',
      status: `${formatBackupName(backup)}: ${backup.isPurged ? 'purged' : 'waiting for `quorate backup` to purge it'}`,
      isPurged: backup.isPurged,
    })),
  ];
}

function describeNodePurge({ state, sinceMs }: NodePurgeStatus, formatTime: TimeFormatter): string {
  const time = sinceMs === null ? '' : formatTime(sinceMs);
  return {
    clean: `purged${time && ` at ${time}`}`,
    cleaning: 'purge in progress',
    away: `down${time && ` since ${time}`}: the data is still on disk`,
  }[state];
}

function describeArchivePurge(
  { files, left, sinceMs, failure }: ArchivePurgeStatus,
  formatTime: TimeFormatter,
): string {
  const failureNote = failure === null ? '' : `. The purge is currently blocked: ${failure}`;
  if (left > 0) return `${pluralize(left, 'file')} left to rewrite${failureNote}`;
  return sinceMs === null
    ? `purge in progress${failureNote}`
    : `${files === 0 ? '' : `${pluralize(files, 'file')}, `}purged at ${formatTime(sinceMs)}`;
}

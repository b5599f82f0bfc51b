/** The gaps of a deletion that come from where spans are stored: on other nodes, in the archive and in backups. */
import { describeFaults, type FileFault } from '../../common/archive-faults.ts';
import type { Archive } from '../../archive/archive.ts';
import type { SearchBarrier } from './deletions.ts';
import type { BackupStatus, NodePurgeStatus, DeletionGap } from '../../common/api-types.ts';
import { type TimeRangeNs, maxTimestampNs } from '../../query/time/time-range.ts';
import { createGap } from './gaps.ts';

/** Backups are purged later, and a cluster cannot know all copies of them, so every result has this gap. */
export const backupsGap = createGap(
  'backups',
  [],
  'Backups keep the deleted traces until `quorate backup` next runs for them. Backups that `quorate cluster status` does not list can also contain matches that have expired from the cluster: search them with --backup.',
);

/** Gaps pass through gateways and errors unfiltered, so they never name a destination. */
export const findBackupGaps = (backups: readonly BackupStatus[]): DeletionGap[] =>
  backups
    .filter(({ needsSearch }) => needsSearch)
    .map(({ id, first, last }) => {
      const message = `Backup ${id}, with entries ${first} to ${last}, holds spans that the cluster no longer has, and was not searched. Repeat the deletion with \`quorate trace delete --where CONDITION --backup LOCATION\`. If that backup no longer exists, run \`quorate backup forget LOCATION\`.`;
      return { ...createGap('backup-not-searched', [id], message), backup: { id, first, last } };
    });

export function findBarrierGaps({ isStale, undrainedMembers }: SearchBarrier): DeletionGap[] {
  const gaps: DeletionGap[] = [];
  if (isStale) {
    const message =
      'This node cannot reach a leader, so it may lack recent spans. Repeat the deletion once the cluster has a quorum.';
    gaps.push(createGap('stale-read', [], message));
  }
  if (undrainedMembers.length > 0) {
    const message = `Spans that were acknowledged in mode ap may exist only on ${undrainedMembers.join(', ')}. Repeat the deletion once every node is connected and has replicated its spans.`;
    gaps.push(createGap('uncopied-spans', undrainedMembers, message));
  }
  return gaps;
}

/** `laggingNodeIds` lists the connected nodes that have not applied the deletion. */
export function findNodeGaps(nodes: readonly NodePurgeStatus[], laggingNodeIds: readonly string[]): DeletionGap[] {
  const gaps: DeletionGap[] = [];
  if (laggingNodeIds.length > 0) {
    const message = `The deletion is not yet applied on ${laggingNodeIds.join(', ')}, so stale reads there can still return the traces. Check \`quorate deletions\`.`;
    gaps.push(createGap('node-behind', laggingNodeIds, message));
  }
  const downNodeIds = nodes.filter(({ state }) => state === 'away').map(({ id }) => id);
  if (downNodeIds.length > 0) {
    const message = `Not connected: ${downNodeIds.join(', ')}. A node keeps the traces until it reconnects, and then applies the deletion.`;
    gaps.push(createGap('node-down', downNodeIds, message));
  }
  return gaps;
}

type ArchiveState = Pick<
  NonNullable<Archive['status']>,
  'place' | 'holdsBack' | 'files' | 'awaitsTakeOver' | 'unadoptedFiles'
>;

/** Reports the archive states in which the cluster cannot search or rewrite all files. */
export function findArchiveGaps(status: ArchiveState | null): DeletionGap[] {
  if (status === null) return [];
  const gaps: DeletionGap[] = [];
  if (status.place === null && !status.holdsBack && status.files > 0) {
    const message =
      'The archive was stopped, so its files are neither searched nor rewritten. Start the nodes with --archive and repeat the deletion, or remove the files yourself.';
    gaps.push(createGap('archive-stopped', [], message));
  }
  if (status.awaitsTakeOver || status.unadoptedFiles > 0) {
    const cause = status.awaitsTakeOver
      ? 'This cluster has not taken over its archive, so it cannot rewrite any file, and does not search the newer ones.'
      : `The last take-over could not adopt ${status.unadoptedFiles} of the archive's files, so they are neither searched nor rewritten.`;
    gaps.push(
      createGap('archive-not-adopted', [], `${cause} Run \`quorate archive take-over\`, then repeat the deletion.`),
    );
  }
  return gaps;
}

export function findFileGaps(faults: readonly FileFault[]): DeletionGap[] {
  if (faults.length === 0) return [];
  const names = faults.map(({ name }) => name);
  const message = `Part of the archive can be neither searched nor rewritten: ${describeFaults(faults)}. Restore it, then repeat the deletion.`;
  return [createGap('archive-unreadable', names, message)];
}

export function findTimeGaps({ fromNs, toNs }: TimeRangeNs, hasExpired: boolean): DeletionGap[] {
  const gaps: DeletionGap[] = [];
  if (fromNs > 0n || toNs < maxTimestampNs)
    gaps.push(createGap('time-range', [], 'Only spans that started in the given time range were searched.'));
  if (hasExpired) {
    const message =
      'Older spans may have expired and could not be searched. A trace is not found if only its expired spans matched.';
    gaps.push(createGap('expired', [], message));
  }
  return gaps;
}

export const maxUndecidedIds = 3;

export function findUndecidedGaps(traceIds: readonly string[]): DeletionGap[] {
  const message = `Some traces were kept, because their match depends on expired spans, or on a superseded version of a span, such as one that was sent in progress. Examples: ${traceIds.slice(0, maxUndecidedIds).join(', ')}. Delete them by ID, or by a condition that tests no negation, status or duration.`;
  return traceIds.length === 0 ? [] : [createGap('undecided', [], message)];
}

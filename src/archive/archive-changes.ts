/**
 * Handles operator requests on the leader: skipping a range, stopping the archive, placing or releasing a hold, and
 * requesting a take-over.
 */
import { QuorateError, toError } from '../common/errors.ts';
import { hourMs } from '../common/units.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { LogIndex } from '../raft/types.ts';
import type { ArchiveJournal } from '../store/log/archive-journal.ts';
import { selectTraceHolds } from '../store/log/hold-list.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';
import { type ArchiveStep, getAppliedArchiveState } from './archive-state.ts';
import type { Archiver } from './archiver.ts';
import { findHoldsInRange } from './hold-guard.ts';
import { formatHoldConflict, planHoldChange, createNotHeldRejection, createRejection } from './legal-holds.ts';
import { getOwnership, hasEverListedFiles } from './ownership.ts';

/** A rejection must fit into a message between nodes. */
const maxReasonLength = 300;
const checkStatusHint = 'check `quorate archive` and retry if needed';
const busyResult: ArchiveChangeResult = {
  outcome: 'waits',
  sentence: `another archive change is in progress: ${checkStatusHint}`,
};

export const noLeaderRejection = createRejection(
  'unavailable',
  'no leader is reachable, so nothing was changed: retry or try another node',
);
export const leaderTimeoutRejection = createRejection(
  'unavailable',
  `timed out waiting for the leader: ${checkStatusHint}`,
);
const unconfirmedRejection = createRejection(
  'unavailable',
  'the leader could not confirm the current legal holds with a majority: retry or try another node',
);
export const changeTimeoutMessage = `timed out waiting for the change to be applied: ${checkStatusHint}`;

/** Validates a change and proposes it if this node is the leader. `archiver` is null without --archive. */
export async function proposeArchiveChange(
  node: RaftNode,
  archiver: Archiver | null,
  change: ArchiveChange,
  hasPassedBarrier = false,
): Promise<ArchiveChangeResult> {
  const { group, context } = node;
  const { archiveJournal, log, logger } = context;
  if (group?.replica.status.role !== 'leader') return noLeaderRejection;
  const ownerRejection = change.what === 'hold' && !hasPassedBarrier ? await checkOwner(node, archiver) : null;
  if (ownerRejection !== null) return ownerRejection;
  const archive = getArchiveState(group.metadata.current, log.clusterId);
  const isTakeOver = change.what === 'take-over';
  if (isTakeOver && archiver === null)
    return createRejection(
      'conflict',
      'the leader is running without --archive: start all nodes with the same --archive',
    );
  // Archiving is not active yet (`holdsBack` is not set), but the leader is about to append its `begin` entry.
  if ((isTakeOver || change.what === 'hold') && archiver !== null && archive?.holdsBack !== true) return busyResult;
  const isHoldChange = change.what === 'hold' || change.what === 'release';
  // A no-op or a rejection commits no entry, so it could come from a deposed leader. Before returning one, wait for a
  // barrier, which confirms leadership, and then validate the change again.
  const confirmUnchanged = async (result: ArchiveChangeResult): Promise<ArchiveChangeResult> => {
    if (hasPassedBarrier) return result;
    if (!(await group.requestRouter.awaitBarrier())) return unconfirmedRejection;
    return proposeArchiveChange(node, archiver, change, true);
  };
  // A hold can be released after the archive has been stopped.
  if (archive === null && change.what === 'release') return confirmUnchanged(createNotHeldRejection(change));
  if (archive === null || (!archive.holdsBack && change.what !== 'release'))
    return createRejection(
      'conflict',
      isHoldChange
        ? 'legal holds require an archive, and this cluster has none: start all nodes with --archive'
        : 'archiving is not active, so there is nothing to skip or stop',
    );
  try {
    await archiveJournal.loadThrough(archive);
  } catch {
    return createRejection('unavailable', 'the leader is still fetching the list of archived files: retry');
  }
  const { to: archivedThrough, holdsBack, newest: latestEntry, epoch } = archive;
  let step: ArchiveStep;
  let { links } = archiveJournal;
  if (isHoldChange) {
    const holdPlan = planHoldChange(archiveJournal, change, context.platform.clock.nowMs());
    if (holdPlan === null) return confirmUnchanged({ outcome: 'begun', index: latestEntry.index });
    if ('outcome' in holdPlan) return confirmUnchanged(holdPlan);
    const { isSnapshot, ...changes } = holdPlan;
    if (isSnapshot) links = { previous: links.previous };
    step = { what: 'holds', to: archivedThrough, holdsBack, ...changes };
  } else if (isTakeOver) {
    step = { ...change, to: archivedThrough, atMs: Math.round(context.platform.clock.nowMs()) };
  } else {
    if (archivedThrough !== change.expected)
      return createRejection('conflict', `the archive has advanced since the request was made: ${checkStatusHint}`);
    const abandonment = planAbandonment(change.what, archiver);
    if ('outcome' in abandonment) return abandonment;
    // Spans of a held trace can arrive at any time, so every hold needs the archive to continue.
    const affectedHolds =
      abandonment.what === 'stop'
        ? archiveJournal.holds
        : await findHoldsInRange(node, { first: abandonment.first, last: abandonment.to });
    if (affectedHolds.length > 0) return createRejection('conflict', formatHoldConflict(change.what, affectedHolds));
    step = abandonment.what === 'skip' ? abandonment : { what: 'stop', to: archivedThrough };
  }
  const settings = archiveJournal.entries.at(-1)?.settings ?? { everyMs: hourMs, keep: [] };
  // The checks above are valid only if the journal has not advanced since, so the proposal is conditional on its latest
  // entry (rule J2 in docs/protocol.md).
  const record = { ...step, ...links, epoch, settings };
  if (group.replica.controlProposer.proposeArchive(record, latestEntry.index) !== 'appended') return busyResult;
  if (!isHoldChange && !isTakeOver) logger.warn({ ...step }, "abandoning unarchived entries at an operator's request");
  archiver?.wake();
  return { outcome: 'begun', index: group.replica.status.last };
}

/** Returns a rejection if another cluster may have taken over the files that a hold must protect (rule J10). */
async function checkOwner(node: RaftNode, archiver: Archiver | null): Promise<ArchiveChangeResult | null> {
  const { archiveJournal, log } = node.context;
  const archive = getAppliedArchiveState(node);
  if (archive?.holdsBack !== true) return null;
  try {
    await archiveJournal.loadThrough(archive);
    if (!hasEverListedFiles(archiveJournal.entries) || getOwnership(archiveJournal.entries) !== 'owned') return null;
    if (archiver === null) throw new Error('the leader is running without --archive');
    const owner = await archiver.readOwner();
    if (owner === log.clusterId) return null;
    return createRejection('conflict', `cluster ${owner} has taken over the archive: place the hold there`);
  } catch (error) {
    return createRejection(
      'unavailable',
      `cannot confirm that this cluster still owns the archive (${toError(error).message.slice(0, maxReasonLength)}), so no hold was placed: ${checkStatusHint}`,
    );
  }
}

/**
 * Throws `unavailable` unless the journal reflects a change that was proposed at `index`. Having applied that index
 * proves nothing, because a new leader may have overwritten the entry (rule G5 in docs/protocol.md).
 */
export function checkChangeApplied(
  { entries, holds }: Pick<ArchiveJournal, 'entries' | 'holds'>,
  change: ArchiveChange,
  index: LogIndex,
): void {
  const createError = (command: string): QuorateError =>
    new QuorateError(
      'unavailable',
      `the change was lost in a leader election, or reverted by another request: check \`${command}\` and retry if needed`,
    );
  if (change.what === 'hold' || change.what === 'release') {
    const isHeld = selectTraceHolds(holds, change).some(
      ({ ticket }) => change.ticket === null || ticket === change.ticket,
    );
    if (isHeld !== (change.what === 'hold')) throw createError('quorate trace holds');
  } else if (entries.findLast((entry) => entry.index === index)?.what !== change.what) {
    throw createError('quorate archive');
  }
}

/** An operator's decision not to archive spans: skipping one range, or stopping the archive. */
type AbandonmentStep = ArchiveStep<'skip'> | { readonly what: 'stop' };

function planAbandonment(action: 'skip' | 'stop', archiver: Archiver | null): AbandonmentStep | ArchiveChangeResult {
  if (action === 'stop' && archiver !== null)
    return createRejection(
      'conflict',
      'the leader is running with --archive and would resume archiving: restart all nodes without --archive first',
    );
  if (action === 'stop') return { what: action };
  const range = archiver?.skippableRange ?? null;
  if (range !== null) return { what: action, first: range.first, to: range.last };
  return createRejection(
    'conflict',
    archiver === null
      ? 'the leader is running without --archive, so no file is pending: restart it with --archive, or run `quorate archive stop`'
      : 'no archive file is pending, so there is nothing to skip',
  );
}

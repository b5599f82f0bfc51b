/** What operators change about the archive: to give up what cannot be archived, to hold a trace, to release it, and to take over the archive. The leader does it. */
import { hourMs } from '../common/units.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { formatLevelOfTakeOver } from '../raft/format-level.ts';
import { asIndex } from '../raft/types.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';
import type { Archiver, ArchiveStep } from './archivist.ts';
import { heldIn, heldSentence, holdsAfter, isNotHeld, refused } from './held-traces.ts';

const notKnown = 'look at `quorate archive`, then retry if needed';
const waits: ArchiveChangeResult = { outcome: 'waits', sentence: `the archive is being changed: ${notKnown}` };

export const noLeader = refused(
  'unavailable',
  'this node cannot reach a leader, so nothing was changed: retry, or ask another node',
);
export const noAnswer = refused('unavailable', `the leader did not answer in time: ${notKnown}`);
export const isLate = `this takes longer than usual: ${notKnown}`;

/** Begins a change, if this node leads. `archivist`: null without --archive. */
export async function beginChange(
  node: RaftNode,
  archivist: Archiver | null,
  change: ArchiveChange,
): Promise<ArchiveChangeResult> {
  const { group, parts } = node;
  const { journal, log, logger } = parts;
  if (group?.replica.status.role !== 'leader') return noLeader;
  const archive = getArchiveState(group.facts.current, log.clusterId);
  const isTakeOver = change.what === 'take-over';
  if (isTakeOver && archivist === null)
    return refused('conflict', 'the leader runs without --archive: start all nodes with the same --archive');
  if (isTakeOver && group.replica.status.formatLevel < formatLevelOfTakeOver)
    return refused(
      'conflict',
      'some members run an older version, which cannot take over an archive: upgrade them first',
    );
  // The leader is about to begin the archive.
  if ((isTakeOver || change.what === 'hold') && archivist !== null && archive?.holdsBack !== true) return waits;
  const isHold = change.what === 'hold' || change.what === 'release';
  // A hold can end after the archive.
  if (archive === null && change.what === 'release') return isNotHeld(change);
  if (archive === null || (!archive.holdsBack && change.what !== 'release'))
    return refused(
      'conflict',
      isHold
        ? 'a held trace stays in the archive, and this cluster has none: start all nodes with --archive'
        : 'nothing is archived, so there is nothing to give up',
    );
  try {
    await journal.upTo(archive);
  } catch {
    return refused('unavailable', 'the leader still copies the list of archived files: retry');
  }
  const { to, holdsBack, newest, epoch } = archive;
  let step: ArchiveStep;
  let { links } = journal;
  if (isHold) {
    const holds = holdsAfter(journal, change, parts.platform.clock.nowMs());
    if (holds === null) return { outcome: 'begun', index: newest.index };
    if ('outcome' in holds) return holds;
    const { isSnapshot, ...changes } = holds;
    if (isSnapshot) links = { previous: links.previous };
    step = { what: 'holds', to, holdsBack, ...changes };
  } else if (isTakeOver) {
    step = { ...change, to, atMs: Math.round(parts.platform.clock.nowMs()) };
  } else {
    if (to !== change.expected) return refused('conflict', `the archive has gone on in the meantime: ${notKnown}`);
    const given = givenUp(change.what, archivist);
    if ('outcome' in given) return given;
    const first = given.what === 'skip' ? given.first : asIndex(to + 1);
    const last = given.what === 'skip' ? given.to : group.replica.status.last;
    const lost = await heldIn(group.index, journal.holds, { first, last });
    if (lost.length > 0) return refused('conflict', heldSentence(change.what, lost));
    step = given.what === 'skip' ? given : { what: 'stop', to };
  }
  const settings = journal.entries.at(-1)?.settings ?? { everyMs: hourMs, keep: [] };
  // All that was found out above is right only if the journal has not gone on (rule J2).
  const result = group.replica.control.proposeArchive({ ...step, ...links, epoch, settings }, newest.index);
  if (result !== 'appended') return waits;
  if (!isHold && !isTakeOver) logger.warn({ ...step }, 'an operator gives up a part of the archive');
  archivist?.wake();
  return { outcome: 'begun', index: group.replica.status.last };
}

type GivenUp = Extract<ArchiveStep, { readonly what: 'skip' }> | { readonly what: 'stop' };

function givenUp(what: 'skip' | 'stop', archivist: Archiver | null): GivenUp | ReturnType<typeof refused> {
  if (what === 'stop' && archivist !== null)
    return refused(
      'conflict',
      'the leader runs with --archive, and would begin again: first restart all nodes without --archive',
    );
  if (what === 'stop') return { what };
  const due = archivist?.skippable ?? null;
  if (due !== null) return { what, first: due.first, to: due.last };
  return refused(
    'conflict',
    archivist === null
      ? 'the leader runs without --archive, so no file is due: give it back --archive, or use `quorate archive stop`'
      : 'no file is due, so there is nothing to skip',
  );
}

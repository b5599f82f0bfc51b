/**
 * Writes snapshots of the archive journal, one part per step (rule J12 in docs/protocol.md). Runs on the leader.
 */
import type { Limits } from '../common/limits.ts';
import type { Executor } from '../platform/executor.ts';
import type { ArchiveState, LogIndex } from '../raft/types.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { ArchiveJournal } from '../store/log/archive-journal.ts';
import { type DigestRun, encodeArchiveRecord, type RetainedEntry } from '../store/log/archive-record.ts';
import type { JournalHistory } from '../store/log/journal-snapshot.ts';
import type { ArchiveStep } from './archive-state.ts';
import { type CompactionOptions, compactJournal } from './journal-compaction.ts';
import { skipLookbackEntries } from './live-files.ts';
import { DigestChain, selectRunsFrom } from './proofs/digest-chain.ts';

type SnapshotPart = Omit<ArchiveStep<'snapshot'>, 'to'>;
type SnapshotLimits = Pick<Limits, 'archiveSnapshotEntriesMin' | 'archiveSnapshotPartBytes'>;

interface SnapshotOptions extends Omit<CompactionOptions, 'recentCount'> {
  readonly executor: Pick<Executor, 'run'>;
  readonly limits: SnapshotLimits;
}

/** The interval grows with the snapshot, which keeps the amortized cost per entry constant. */
export function isSnapshotDue({ entries, snapshot }: JournalHistory, limits: SnapshotLimits): boolean {
  const retainedCount = snapshot?.retainedCount ?? 0;
  return entries.length - retainedCount >= Math.max(limits.archiveSnapshotEntriesMin, retainedCount / 8);
}

/** Yields the parts of a snapshot of the journal as it is when the first part is requested. */
export async function* buildSnapshot(
  journal: ArchiveJournal,
  { executor, limits, ...options }: SnapshotOptions,
): AsyncGenerator<SnapshotPart, void, void> {
  const { history, links } = journal;
  const readPayload = journal.createPayloadReader();
  const recentCount = Math.max(skipLookbackEntries, limits.archiveSnapshotEntriesMin >> 2);
  const compacted = await executor.run(compactJournal(history.entries, { ...options, recentCount }));
  const allRuns = await new DigestChain().load(history, readPayload);
  const [retained, runs]: [RetainedEntry[], DigestRun[]] = [[], []];
  let [partBytes, firstPosition] = [0, history.length];
  const takePart = (): SnapshotPart => {
    partBytes = 0;
    const through = links.previous.index;
    return { what: 'snapshot', through, isLast: false, retained: retained.splice(0), runs: runs.splice(0) };
  };
  for (const { offset, entry, isProvable } of compacted) {
    const record = Buffer.from(encodeArchiveRecord(entry)).toString();
    const source = isProvable ? (history.sources[offset] ?? null) : null;
    const payload = source === null ? record : Buffer.from(await readPayload(source)).toString();
    retained.push({
      index: entry.index,
      record,
      ...(source && { position: source.position }),
      ...(payload !== record && { payload }),
    });
    firstPosition = Math.min(firstPosition, source?.position ?? Infinity);
    partBytes += record.length + (payload === record ? 0 : payload.length);
    if (partBytes >= limits.archiveSnapshotPartBytes) yield takePart();
  }
  for (const run of selectRunsFrom(allRuns, firstPosition)) {
    if (partBytes >= limits.archiveSnapshotPartBytes) yield takePart();
    runs.push(run);
    partBytes += run.digests.length;
  }
  yield { ...takePart(), isLast: true, ...(history.snapshot && { previousSnapshot: history.snapshot.lastPart }) };
}

interface SnapshotAttempt {
  /** Within one term, no proposed part can be lost while a later one is committed. */
  readonly term: number;
  /** The attempt is over once another snapshot has replaced this one. */
  readonly baseSnapshot: JournalHistory['snapshot'];
  readonly parts: ReturnType<typeof buildSnapshot>;
  readonly through: LogIndex;
  appendedCount: number;
  /** The part that has been built, but not appended. */
  nextPart: SnapshotPart | void;
}

export class JournalCompactor {
  readonly #node: RaftNode;
  #attempt: SnapshotAttempt | null = null;

  constructor(node: RaftNode) {
    this.#node = node;
  }

  /** Abandons the snapshot in progress. */
  reset(): void {
    this.#attempt = null;
  }

  /**
   * Proposes the next part, if a snapshot is due or in progress. `isPublished` must confirm that the location lists the
   * files as of a journal entry: an older list could name dropped files, which would look like divergence (rule J9).
   * Returns whether it appended an entry.
   */
  async runStep(group: LogGroup, archive: ArchiveState, isPublished: (index: LogIndex) => boolean): Promise<boolean> {
    const { archiveJournal } = this.#node.context;
    const { replica } = group;
    const { history, links } = archiveJournal;
    const newestEntry = history.entries.at(-1);
    if (newestEntry === undefined || !archiveJournal.hasLoaded(archive)) return false;
    if (this.#attempt?.term !== replica.status.term || this.#attempt.baseSnapshot !== history.snapshot)
      this.#attempt = isPublished(newestEntry.index) ? this.#startIfDue(group) : null;
    const attempt = this.#attempt;
    if (attempt === null) return false;
    try {
      attempt.nextPart ??= (await attempt.parts.next()).value;
    } catch (error) {
      this.reset();
      throw error;
    }
    // A new leader can start before it has applied its predecessor's parts, which then have the same `through`.
    const partCount = history.chain.filter(({ through }) => through === attempt.through).length;
    if (partCount > attempt.appendedCount) this.reset();
    if (this.#attempt !== attempt || attempt.nextPart === undefined || attempt.term !== replica.status.term)
      return false;
    const record = {
      ...attempt.nextPart,
      ...links,
      epoch: archive.epoch,
      to: archive.to,
      settings: newestEntry.settings,
    };
    if (replica.controlProposer.proposeArchive(record, archive.newest.index) !== 'appended') return false;
    attempt.nextPart = undefined;
    attempt.appendedCount += 1;
    return true;
  }

  #startIfDue({ index, metadata, replica }: LogGroup): SnapshotAttempt | null {
    const { archiveJournal, tombstoneJournal, limits, platform } = this.#node.context;
    const { term } = replica.status;
    if (!isSnapshotDue(archiveJournal.history, limits)) return null;
    const { erased } = metadata.current;
    if (erased !== undefined && !tombstoneJournal.hasLoaded(erased)) return null;
    const parts = buildSnapshot(archiveJournal, {
      executor: platform.executor,
      limits,
      firstIndex: Math.min(index.first, replica.base.position.index),
      deletionIndexes: tombstoneJournal.entries.map((part) => part.index),
    });
    const { history, links } = archiveJournal;
    return {
      term,
      baseSnapshot: history.snapshot,
      parts,
      through: links.previous.index,
      appendedCount: 0,
      nextPart: undefined,
    };
  }
}

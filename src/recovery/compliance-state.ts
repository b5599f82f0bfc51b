/**
 * Reads the deletions, legal holds and archive state from the directories of stopped nodes, and determines what a
 * recovery carries over.
 */
import type { KeyValueStore } from '../platform/key-value.ts';
import { RaftLog } from '../raft/log.ts';
import {
  type ArchiveState,
  asIndex,
  type KnownBackup,
  type LogIndex,
  type LogPosition,
  type PolicyState,
} from '../raft/types.ts';
import { toArchiveState } from '../store/log/archive-record.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { mergeDeletionLists } from '../store/log/deletion-list.ts';
import { type TombstonePart, type TombstoneRecord, groupCompleteDeletions } from '../store/log/tombstone-record.ts';
import type { EntryFinder } from '../store/log/journal-chain.ts';
import { entryKey, parseJournalKey, journalKey } from '../store/log/log-keys.ts';
import { dropHoldsOnDeletedTraces, type InheritedArchive, readInheritedArchive } from './inherited-archive.ts';
import { selectNewestPolicy } from './inherited-policy.ts';
import { readStoredEntry, readStoredTombstones } from './stored-deletions.ts';

export interface ComplianceState {
  /** Null if there never was an archive. */
  readonly archive: InheritedArchive | null;
  /** The tombstone records of all completed deletions. */
  readonly deletions: readonly TombstonePart[];
  readonly hasAllDeletions: boolean;
  /** Whether the newest tombstone is beyond the end of the log, so that new entries cannot continue its chain. */
  readonly isJournalAheadOfLog: boolean;
}

/** What a recovery appends to the log. */
export interface CarriedState {
  readonly archive: InheritedArchive | null;
  /** All deletions, or null if the log's own journal of deletions is kept. */
  readonly deletions: readonly TombstoneRecord[] | null;
  /** Replaces the list of backups in the log. */
  readonly backups?: readonly KnownBackup[];
  /** Replaces the log's own safety policy if it is newer. */
  readonly policy?: PolicyState | null;
}

/**
 * `endIndex` is the last index of the log. If `base` came from the leader, its log metadata (`facts`) may refer to an
 * archive entry or a tombstone (`erased`) after that index.
 */
export async function readComplianceState(
  logStore: KeyValueStore,
  base: BaseRecord,
  endIndex: LogIndex,
): Promise<ComplianceState> {
  const findEntry: EntryFinder = async ({ index, hash }) => {
    const journalCopy = await readStoredEntry(logStore, journalKey(index));
    return journalCopy?.hash === hash ? journalCopy : readStoredEntry(logStore, entryKey(index));
  };
  const archiveStates = [await findNewestArchiveState(logStore, base), base.facts?.archive].filter(
    (state) => state != null,
  );
  const logChain = await readStoredTombstones(logStore, base);
  const baseHead = base.facts?.erased?.newest;
  const isJournalAheadOfLog = (baseHead?.index ?? 0) > endIndex;
  const { parts, missing: missingIndex } = isJournalAheadOfLog
    ? await readStoredTombstones(logStore, base, baseHead)
    : logChain;
  // If the base's chain is broken, the log may still have the tombstones that precede the gap.
  const olderParts = logChain.parts.filter(({ index }) => index < (missingIndex ?? 0));
  return {
    archive: await readInheritedArchive(archiveStates, { base: base.position.index, end: endIndex }, findEntry),
    deletions: [olderParts, parts].flatMap((chain) => groupCompleteDeletions(chain).flat()),
    hasAllDeletions: missingIndex === null,
    isJournalAheadOfLog,
  };
}

/**
 * Returns the state of the newest `archive` entry in the log, or null. The journal's keys list every index at which the
 * log has had an `archive` entry, but the entry may since have been truncated.
 */
async function findNewestArchiveState(logStore: KeyValueStore, base: BaseRecord): Promise<ArchiveState | null> {
  const range = { gte: journalKey(asIndex(base.position.index + 1)), lt: journalKey(asIndex(Number.MAX_SAFE_INTEGER)) };
  for (const key of await logStore.keys({ ...range, reverse: true })) {
    const entry = await readStoredEntry(logStore, entryKey(parseJournalKey(key)));
    if (entry?.kind === 'archive') return toArchiveState(entry);
  }
  return null;
}

interface SourceState {
  readonly end: LogPosition;
  readonly compliance: ComplianceState;
  readonly policy: PolicyState | null;
}

export interface CarryOverPlan extends CarriedState {
  readonly deletionCount: number;
  /** Messages that describe what cannot be preserved. */
  readonly losses: readonly string[];
  /** Why the recovery requires --accept-loss, or null. */
  readonly holdConflict: string | null;
}

/** Starts from the state of `chosenSource`, and adds the deletions, holds and policy that only the other directories have. */
export function planCarryOver(sources: readonly SourceState[], chosenSource: SourceState): CarryOverPlan {
  const chosenState = chosenSource.compliance;
  const otherSources = sources.filter((source) => source !== chosenSource);
  const upToDateSources = [
    chosenSource,
    ...otherSources.filter(({ end }) => RaftLog.isUpToDate(end, chosenSource.end)),
  ];
  const upToDateStates = upToDateSources.map(({ compliance }) => compliance);
  // An older log may contain holds that were later released, or deletions that were never committed. It is therefore
  // used only if the up-to-date logs are incomplete.
  const selectStates = (isComplete: boolean): readonly ComplianceState[] =>
    isComplete ? upToDateStates : [chosenState, ...otherSources.map(({ compliance }) => compliance)];
  const hasAllDeletions = upToDateStates.some((state) => state.hasAllDeletions);
  const hasAllHolds = upToDateStates.some(({ archive }) => archive?.hasAllHolds ?? true);

  const lists = selectStates(hasAllDeletions).map(({ deletions }) => ({ clusterId: '', atMs: 0, parts: deletions }));
  const deletions = mergeDeletionLists(lists)?.parts ?? [];
  const needsNewJournal =
    !chosenState.hasAllDeletions || chosenState.isJournalAheadOfLog || deletions.length > chosenState.deletions.length;
  const archives = selectStates(hasAllHolds).flatMap(({ archive }) => archive ?? []);
  const [firstArchive] = archives;
  // If archiving began after the end of the chosen log, none of that log is known to be archived, so `to` is 0.
  const archive =
    chosenState.archive ?? (firstArchive === undefined ? null : { ...firstArchive, chain: null, to: asIndex(0) });
  const holds = dropHoldsOnDeletedTraces(
    archives.flatMap((item) => item.holds),
    deletions,
  );
  return {
    archive: archive && { ...archive, holds, hasAllHolds },
    deletions: needsNewJournal ? deletions : null,
    policy: selectNewestPolicy(upToDateSources.map(({ policy }) => policy)),
    deletionCount: groupCompleteDeletions(deletions).length,
    holdConflict: hasAllHolds
      ? null
      : "the list of legal holds is incomplete, so held traces could expire or be deleted: add another node's directory to --data, or use --keep ID with --accept-loss and place the holds again",
    losses: [
      ...(hasAllDeletions ? [] : ['deletions: the list of deleted traces in the provided directories is incomplete']),
      ...(hasAllHolds ? [] : ['legal holds: the list of holds in the provided directories is incomplete']),
      ...(archive === null || archive.chain?.isComplete === true ? [] : [incompleteJournalMessage]),
    ],
  };
}

export const incompleteJournalMessage =
  'the list of archived files is incomplete: unlisted files are not readable until `quorate archive take-over` has adopted them, and existing checkpoints do not verify new proofs';

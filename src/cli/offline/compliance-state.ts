/** The deletions, the legal holds and the archive in the directories of stopped nodes, and what a recovery carries over from them. */
import type { KeyValueStore } from '../../platform/key-value.ts';
import { RaftLog } from '../../raft/log.ts';
import { type ArchiveState, asIndex, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { toArchiveState } from '../../store/log/archive-record.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import { mergeDeletionLists } from '../../store/log/deletion-list.ts';
import { type TombstonePart, type TombstoneRecord, groupCompleteDeletions } from '../../store/log/tombstone-record.ts';
import type { FindEntry } from '../../store/log/journal-chain.ts';
import { entryKey, parseJournalKey, journalKey } from '../../store/log/log-keys.ts';
import { filterHolds, type InheritedArchive, readInheritedArchive } from './inherited-archive.ts';
import { readStoredEntry, readStoredErasures } from './stored-deletions.ts';

export interface ComplianceState {
  /** Null if there never was an archive. */
  readonly archive: InheritedArchive | null;
  /** The parts of all completed deletions. */
  readonly deletions: readonly TombstonePart[];
  readonly hasAllDeletions: boolean;
}

/** What a recovery appends to the log. */
export interface CarriedState {
  readonly archive: InheritedArchive | null;
  /** All deletions, or null if the log's own journal of deletions is kept. */
  readonly deletions: readonly TombstoneRecord[] | null;
}

/** `end` is the last entry of the log. The base can name an `archive` entry after it, if it came from the leader. */
export async function readComplianceState(
  log: KeyValueStore,
  base: BaseRecord,
  end: LogIndex,
): Promise<ComplianceState> {
  const find: FindEntry = async ({ index, hash }) => {
    const copy = await readStoredEntry(log, journalKey(index));
    return copy?.hash === hash ? copy : readStoredEntry(log, entryKey(index));
  };
  const facts = [await findNewestArchiveFact(log, base), base.facts?.archive].filter((fact) => fact != null);
  const { parts, missing } = await readStoredErasures(log, base);
  return {
    archive: await readInheritedArchive(facts, { base: base.position.index, end }, find),
    deletions: groupCompleteDeletions(parts).flat(),
    hasAllDeletions: missing === null,
  };
}

/** The keys of the journal's copies show where the log has had `archive` entries. Some of those were truncated. */
async function findNewestArchiveFact(log: KeyValueStore, base: BaseRecord): Promise<ArchiveState | null> {
  const range = { gte: journalKey(asIndex(base.position.index + 1)), lt: journalKey(asIndex(Number.MAX_SAFE_INTEGER)) };
  for (const key of await log.keys({ ...range, reverse: true })) {
    const entry = await readStoredEntry(log, entryKey(parseJournalKey(key)));
    if (entry?.kind === 'archive') return toArchiveState(entry);
  }
  return null;
}

interface Source {
  readonly end: LogPosition;
  readonly compliance: ComplianceState;
}

export interface CarryOver extends CarriedState {
  readonly deletionCount: number;
  /** What cannot be preserved, in sentences. */
  readonly losses: readonly string[];
}

/** Takes the state of `chosen`, and adds the deletions and holds that it lacks from the other directories. */
export function planCarryOver(sources: readonly Source[], chosen: Source): CarryOver {
  const own = chosen.compliance;
  const others = sources.filter((source) => source !== chosen);
  const current = [
    own,
    ...others.filter(({ end }) => RaftLog.isUpToDate(end, chosen.end)).map((one) => one.compliance),
  ];
  // An older log may have released holds or uncommitted deletions, so it only fills gaps.
  const statesFor = (isComplete: boolean): readonly ComplianceState[] =>
    isComplete ? current : [own, ...others.map(({ compliance }) => compliance)];
  const hasAllDeletions = current.some((state) => state.hasAllDeletions);
  const hasAllHolds = current.some(({ archive }) => archive?.hasAllHolds ?? true);

  const lists = statesFor(hasAllDeletions).map(({ deletions }) => ({ clusterId: '', atMs: 0, parts: deletions }));
  const deletions = mergeDeletionLists(lists)?.parts ?? [];
  const isRelisted = !own.hasAllDeletions || deletions.length > own.deletions.length;
  const archives = statesFor(hasAllHolds).flatMap(({ archive }) => archive ?? []);
  const [first] = archives;
  // If the archive began after the end of the chosen log, none of that log is known to be archived.
  const archive = own.archive ?? (first === undefined ? null : { ...first, chain: null, to: asIndex(0) });
  const holds = filterHolds(
    archives.flatMap((one) => one.holds),
    deletions,
  );
  return {
    archive: archive && { ...archive, holds, hasAllHolds },
    deletions: isRelisted ? deletions : null,
    deletionCount: groupCompleteDeletions(deletions).length,
    losses: [
      ...(hasAllDeletions ? [] : ['deletions: the given directories lack a part of the list of deleted traces']),
      ...(hasAllHolds ? [] : ['legal holds: the given directories lack a part of the list of holds']),
      ...(archive === null || archive.chain?.isComplete === true ? [] : [incompleteJournal]),
    ],
  };
}

export const incompleteJournal =
  'the list of archived files is incomplete: the other files are not readable until `quorate archive take-over` has adopted them, and existing checkpoints do not verify new proofs';

/**
 * The archive and the legal holds that a recovered or restored cluster inherits (rule J8 in docs/protocol.md). If the
 * previous journal is complete, the new cluster continues it, so checkpoints and proofs stay valid. Otherwise it starts
 * a new journal with the files that are still known, and a take-over adopts the rest.
 */
import { listLiveFiles } from '../archive/live-files.ts';
import { type ArchiveState, emptyLog, type LogIndex, type EntryRef } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import { hasTrace, toTraceSet } from '../store/tombstone-set.ts';
import {
  type ArchivedFile,
  toArchiveState,
  type ArchiveSettings,
  decodeArchiveRecord,
  encodeArchiveRecord,
  type Hold,
} from '../store/log/archive-record.ts';
import type { TombstoneRecord } from '../store/log/tombstone-record.ts';
import { findMissingHolds } from '../store/log/hold-list.ts';
import { type EntryFinder, type JournalChain, readJournalChain } from '../store/log/journal-chain.ts';
import { decodeChainLink, emptyHistory, extendHistory } from '../store/log/journal-snapshot.ts';
import type { RecoveryEntryBuilder } from './recovery-entry-builder.ts';

/** `to` is the last archived log index, and `holdsBack` is whether unarchived entries are kept from expiring. */
export interface InheritedArchive extends Pick<ArchiveState, 'to' | 'holdsBack'> {
  /** The journal as of the end of the log, or null if not even its newest entry is available. */
  readonly chain: JournalChain | null;
  readonly settings: ArchiveSettings;
  readonly holds: readonly Hold[];
  /** False if the previous cluster may have had more holds. */
  readonly hasAllHolds: boolean;
}

const defaultSettings: ArchiveSettings = { everyMs: 3_600_000, keep: [] };
const filesPerEntry = 500;

/**
 * Returns the archive as of the entry `end`. Its holds are the union of the holds at that entry and the holds in the
 * newest state. `states` may be in any order. Returns null if `states` is empty.
 */
export async function readInheritedArchive(
  states: readonly ArchiveState[],
  { base, end }: { readonly base: LogIndex; readonly end: LogIndex },
  findEntry: EntryFinder,
): Promise<InheritedArchive | null> {
  const sortedStates = states.toSorted((a, b) => a.newest.index - b.newest.index);
  const [newestState, stateAtEnd] = [sortedStates.at(-1), sortedStates.findLast((state) => state.newest.index <= end)];
  if (newestState === undefined) return null;
  const newestArchive = await readArchiveAtState(newestState, findEntry);
  // The archive began later, or its earlier entries are not available.
  if (stateAtEnd === undefined) return { ...newestArchive, chain: null, to: base };
  if (stateAtEnd === newestState) return newestArchive;
  const archiveAtEnd = await readArchiveAtState(stateAtEnd, findEntry);
  const holds = [...archiveAtEnd.holds, ...findMissingHolds(archiveAtEnd.holds, newestArchive.holds)];
  return { ...archiveAtEnd, holds, hasAllHolds: newestArchive.hasAllHolds };
}

async function readArchiveAtState(state: ArchiveState, findEntry: EntryFinder): Promise<InheritedArchive> {
  const newestEntry = await findEntry(state.newest);
  if (newestEntry?.hash !== state.newest.hash) {
    const { to, holdsBack } = state;
    return { chain: null, to, holdsBack, settings: defaultSettings, holds: [], hasAllHolds: false };
  }
  const chain = await readJournalChain(newestEntry, findEntry);
  const { to, holdsBack } = toArchiveState(newestEntry);
  const { holds, hasAllHolds } = chain;
  return { chain, to, holdsBack, settings: decodeArchiveRecord(newestEntry.payload).settings, holds, hasAllHolds };
}

/**
 * Returns the distinct holds whose traces are not deleted. Those holds stay in force even if they were released after
 * the last retained entry: releasing a hold again is easy, but an expired trace cannot be recovered.
 */
export function dropHoldsOnDeletedTraces(
  holds: readonly Hold[],
  deletions: readonly TombstoneRecord[],
): readonly Hold[] {
  const deletedTraces = toTraceSet(deletions);
  return findMissingHolds([], holds).filter((hold) => !hasTrace(deletedTraces, hold));
}

export const decodeInheritedJournal = (archive: InheritedArchive | null): readonly JournalEntry[] =>
  extendHistory(emptyHistory, (archive?.chain?.entries ?? []).map(decodeChainLink)).entries;

export const listInheritedFiles = (archive: InheritedArchive): readonly ArchivedFile[] =>
  listLiveFiles(decodeInheritedJournal(archive));

export function appendInheritedArchive(
  entryBuilder: RecoveryEntryBuilder,
  archive: InheritedArchive,
  { previousCluster, cluster, nowMs }: { previousCluster: string; cluster: string; nowMs: number },
): void {
  const { chain, to, holdsBack, settings, holds } = archive;
  const commonFields = { epoch: getClusterEpoch(cluster), to, holdsBack, settings };
  const isContinued = chain?.isComplete === true;
  let previousEntry: EntryRef = (isContinued ? chain.entries.at(-1) : undefined) ?? emptyLog;
  const { term, index } = entryBuilder.previousLogEnd;
  const holdsAsOf = archive.hasAllHolds ? { holdsAsOf: { term, index } } : {};
  const inheritRecord = { what: 'inherit', cluster: previousCluster, atMs: Math.round(nowMs), ...holdsAsOf } as const;
  previousEntry = entryBuilder.append(
    'archive',
    encodeArchiveRecord({ ...commonFields, ...inheritRecord, previous: previousEntry }),
  );
  const files = isContinued ? [] : listInheritedFiles(archive);
  for (let offset = 0; offset < files.length; offset += filesPerEntry) {
    const adoptRecord = { what: 'adopt', names: [], files: files.slice(offset, offset + filesPerEntry) } as const;
    previousEntry = entryBuilder.append(
      'archive',
      encodeArchiveRecord({ ...commonFields, ...adoptRecord, previous: previousEntry }),
    );
  }
  if (holds.length > 0 || (chain?.holdsEntries.length ?? 0) > 0)
    entryBuilder.append(
      'archive',
      encodeArchiveRecord({ ...commonFields, what: 'holds', added: holds, ended: [], previous: previousEntry }),
    );
}

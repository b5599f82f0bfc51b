/**
 * The archive and the legal holds that a recovered or restored cluster inherits (rule J8). If the previous journal is complete, the new
 * cluster continues it, so checkpoints and proofs stay valid. Otherwise it starts a new journal with the files that are still known, and a
 * take-over adopts the rest.
 */
import { listLiveFiles } from '../../archive/live-files.ts';
import { type ArchiveState, emptyLog, type LogIndex, type EntryRef } from '../../raft/types.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import {
  type ArchivedFile,
  toArchiveState,
  type ArchiveSettings,
  decodeArchiveRecord,
  encodeArchiveRecord,
  type Hold,
} from '../../store/log/archive-record.ts';
import type { TombstoneRecord } from '../../store/log/tombstone-record.ts';
import { findMissingHolds } from '../../store/log/hold-list.ts';
import { type FindEntry, type JournalChain, readJournalChain } from '../../store/log/journal-chain.ts';
import type { AppendedEntries } from './appended-entries.ts';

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
 * Returns the archive as of the entry `end`, with the holds of both that time and the newest state. `states` may be in
 * any order. Returns null if it is empty.
 */
export async function readInheritedArchive(
  states: readonly ArchiveState[],
  { base, end }: { readonly base: LogIndex; readonly end: LogIndex },
  find: FindEntry,
): Promise<InheritedArchive | null> {
  const sorted = states.toSorted((a, b) => a.newest.index - b.newest.index);
  const [newest, stateAtEnd] = [sorted.at(-1), sorted.findLast((state) => state.newest.index <= end)];
  if (newest === undefined) return null;
  const latest = await readArchiveAt(newest, find);
  // The archive began later, or its earlier entries are not available.
  if (stateAtEnd === undefined) return { ...latest, chain: null, to: base };
  if (stateAtEnd === newest) return latest;
  const restored = await readArchiveAt(stateAtEnd, find);
  const holds = [...restored.holds, ...findMissingHolds(restored.holds, latest.holds)];
  return { ...restored, holds, hasAllHolds: latest.hasAllHolds };
}

async function readArchiveAt(state: ArchiveState, find: FindEntry): Promise<InheritedArchive> {
  const newest = await find(state.newest);
  if (newest?.hash !== state.newest.hash) {
    const { to, holdsBack } = state;
    return { chain: null, to, holdsBack, settings: defaultSettings, holds: [], hasAllHolds: false };
  }
  const chain = await readJournalChain(newest, find);
  const { to, holdsBack } = toArchiveState(newest);
  const { holds, hasAllHolds } = chain;
  return { chain, to, holdsBack, settings: decodeArchiveRecord(newest.payload).settings, holds, hasAllHolds };
}

/**
 * Returns the distinct holds whose traces are not deleted. Any other hold stays in force even if it was released after
 * the end of the log: releasing it again is easy, but an expired trace cannot be recovered.
 */
export function filterHolds(holds: readonly Hold[], deletions: readonly TombstoneRecord[]): readonly Hold[] {
  const deleted = toTraceSet(Buffer.concat(deletions.map(({ traceIds }) => traceIds)));
  return findMissingHolds([], holds).filter(({ traceId }) => !deleted.has(Buffer.from(traceId, 'hex')));
}

export const listInheritedFiles = ({ chain }: InheritedArchive): readonly ArchivedFile[] =>
  listLiveFiles((chain?.entries ?? []).map(({ index, payload }) => ({ ...decodeArchiveRecord(payload), index })));

export function appendInheritance(
  appended: AppendedEntries,
  archive: InheritedArchive,
  { previousCluster, cluster, nowMs }: { previousCluster: string; cluster: string; nowMs: number },
): void {
  const { chain, to, holdsBack, settings, holds } = archive;
  const common = { epoch: getClusterEpoch(cluster), to, holdsBack, settings };
  const isContinued = chain?.isComplete === true;
  let previous: EntryRef = (isContinued ? chain.entries.at(-1) : undefined) ?? emptyLog;
  const { term, index } = appended.end;
  const holdsAsOf = archive.hasAllHolds ? { holdsAsOf: { term, index } } : {};
  const inherit = { what: 'inherit', cluster: previousCluster, atMs: Math.round(nowMs), ...holdsAsOf } as const;
  previous = appended.append('archive', encodeArchiveRecord({ ...common, ...inherit, previous }));
  const files = isContinued ? [] : listInheritedFiles(archive);
  for (let offset = 0; offset < files.length; offset += filesPerEntry) {
    const adopt = { what: 'adopt', names: [], files: files.slice(offset, offset + filesPerEntry) } as const;
    previous = appended.append('archive', encodeArchiveRecord({ ...common, ...adopt, previous }));
  }
  if (holds.length > 0 || (chain?.holdsEntries.length ?? 0) > 0)
    appended.append('archive', encodeArchiveRecord({ ...common, what: 'holds', added: holds, ended: [], previous }));
}

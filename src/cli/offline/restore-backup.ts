/**
 * Makes the data directory of one node from a backup: a cluster of its own, with everything that the old cluster had at
 * the chosen entry. It writes the log as a node of the old cluster would have it, and then does what `quorate recover` does
 * with such a directory. So the nodes of the old cluster are strangers to it. `disk` is empty.
 */
import { limits } from '../../common/limits.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { createVoterConfiguration } from '../../raft/configuration.ts';
import { formatLevelOfDeletion, getRequiredFormatLevel } from '../../raft/format-level.ts';
import { type Entry, type LogIndex, type NodeId, toReplicaId } from '../../raft/types.ts';
import { type BaseRecord, encodeBaseRecord } from '../../store/log/base-record.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { encodeEntry, getPosition } from '../../store/log/entry.ts';
import { HardStateFile, hardStateSlots } from '../../store/log/hard-state.ts';
import { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import { baseKey, entryKey, journalKey, getJournalKind } from '../../store/log/log-keys.ts';
import { decodeTrim } from '../../store/log/trim-record.ts';
import { type BackupFile, openFile } from './backup-file.ts';
import { BackupState } from './backup-state.ts';
import type { CarriedState } from './compliance-state.ts';
import { type Recovered, recoverDirectory } from './recover-directory.ts';

/** The last entry that is restored: its index, or the time until which it was written. null: the last of the backup. */
export type Until = { readonly index: number } | { readonly timeMs: number } | null;

export interface RestoreOptions {
  readonly platform: Pick<Platform, 'disk' | 'clock' | 'random'>;
  /** Not empty, and `inOrder`. */
  readonly files: readonly BackupFile[];
  readonly node: NodeId;
  readonly until: Until;
  /** Traces that were deleted, maybe after `until`: they are not restored. Null: nobody knows of any. */
  readonly deletions?: DeletionList | null;
  /** The entries in the backup's file `archive`. */
  readonly journal?: readonly Entry[];
  /** Restores even if legal holds may be missing. */
  readonly acceptLoss?: boolean;
  /** Called after each write. */
  readonly progress?: (index: LogIndex, last: LogIndex) => void;
}

export interface Restored extends Recovered, CarriedState {
  /** What could not be preserved, in sentences. */
  readonly losses: readonly string[];
  /** The first entry that was restored. Those before it had expired. */
  readonly first: LogIndex;
  /** When the last entry was written. */
  readonly endTimeMs: number;
}

const missingHolds = 'the backup lacks the list of legal holds, so held traces could expire or be deleted';

/** Rejects with a sentence when the backup does not reach `until`, and with `DamagedError` at the first wrong byte. */
export async function restoreBackup(options: RestoreOptions): Promise<Restored> {
  const { platform, node, files, journal = [], deletions = null, acceptLoss = false } = options;
  const range = await findRange(options);
  const { base, end } = range;
  const state = new BackupState({ files, base, end: end.index, journal, deletions });
  const { level, modeEpoch } = await writeLog(options, range, state);
  const carried = await state.finish();
  const lacksHolds = carried.archive?.hasAllHolds === false;
  if (lacksHolds && !acceptLoss)
    throw new Error(
      `${missingHolds}: put the backup's file \`archive\` back if it had one, or restore with --accept-loss and place the holds again`,
    );
  const incarnation = Buffer.from(platform.random.bytes(16)).toString('hex');
  const hardState = await HardStateFile.open(await platform.disk.openSlotFile('hard-state', hardStateSlots));
  await hardState.write({
    clusterId: base.clusterId,
    incarnation,
    term: end.term,
    vote: null,
    promised: getPosition(end),
    commit: end.index,
    modeEpoch,
    own: null,
    configuration: {
      index: base.configurationIndex,
      configuration: createVoterConfiguration([toReplicaId(node, incarnation)]),
    },
    formatLevel: level,
    formatLevelWritten: level,
  });
  await hardState.close();
  // This reads the whole log once more.
  const expected = { where: 'the restored directory', end: getPosition(end), clusterId: base.clusterId, ownBlocks: 0 };
  const recovered = await recoverDirectory(platform, expected, carried);
  const losses = [...(lacksHolds ? [missingHolds] : []), ...carried.losses];
  return { ...recovered, ...carried, losses, first: (base.position.index + 1) as LogIndex, endTimeMs: end.timeMs };
}

interface Range {
  readonly base: BaseRecord;
  readonly end: Entry;
}

const isWithin = ({ index, timeMs }: Entry, until: Until): boolean =>
  until === null || ('index' in until ? index <= until.index : timeMs <= until.timeMs);

/**
 * The last entry, and the base as of that entry. The newest trim before it names that base, so the files are read from the
 * last one backwards until one has a trim. What the cluster had trimmed by then is not restored.
 */
async function findRange({ files, until }: RestoreOptions): Promise<Range> {
  const [begins, ends] = [files[0]?.first ?? 0, files.at(-1)?.last ?? 0];
  if (until !== null && 'index' in until && until.index > ends)
    throw new Error(`the backup ends with entry ${ends}: give that one, or an earlier one, to --until`);
  let end: Entry | null = null;
  let base: BaseRecord | null = null;
  let clusterId: string | null = null;
  for (const [at, file] of [...files.entries()].toReversed()) {
    if (until !== null && 'index' in until && file.first > until.index) continue;
    const opened = await openFile(file, files[at - 1] ?? null);
    let [last, trim] = [null, null] as [Entry | null, Entry | null];
    for await (const entry of opened.entries) {
      if (!isWithin(entry, until)) break;
      last = entry;
      if (entry.kind === 'trim') trim = entry;
    }
    if (last === null) continue;
    end ??= last;
    clusterId ??= opened.base.clusterId;
    base = { ...opened.base, clusterId };
    if (trim === null) continue;
    const trimmed = decodeTrim(trim.payload);
    // The files before it may have been deleted.
    if (trimmed.position.index + 1 >= begins) return { base: { ...trimmed, clusterId }, end };
  }
  if (end === null || base === null)
    throw new Error(`the backup begins with entry ${begins}, which was written after --until: give a later --until`);
  return { base, end };
}

/** Writes the entries after the base, and the base last: without it there is no log. */
async function writeLog(
  { platform: { disk }, files, progress, deletions = null }: RestoreOptions,
  { base: found, end }: Range,
  state: BackupState,
): Promise<{ level: number; modeEpoch: number }> {
  const isListed = deletions !== null && deletions.parts.length > 0;
  const base = baseOf(found, isListed);
  const keyValue = await disk.openKeyValue('log');
  const facts = new LogMetadataTracker();
  facts.merge(base.facts);
  let level = base.formatLevel;
  let batch: KeyValueOperation[] = [];
  let bytes = 0;
  const write = async (): Promise<void> => {
    if (batch.length > 0) await keyValue.batch(batch, { sync: true });
    [batch, bytes] = [[], 0];
  };
  const put = (entry: Entry): void => {
    const value = encodeEntry(entry);
    batch.push({ type: 'put', key: entryKey(entry.index), value });
    // By this copy, the node hides the traces from its start on, and not only once it has read its log up to here.
    const kind = getJournalKind(entry);
    if (kind !== null) batch.push({ type: 'put', key: journalKey(entry.index, kind), value });
    bytes += value.length;
  };
  try {
    for (const [at, file] of files.entries()) {
      if (file.last <= base.position.index || file.first > end.index) continue;
      for await (const entry of (await openFile(file, files[at - 1] ?? null)).entries) {
        if (entry.index <= base.position.index) continue;
        if (entry.index > end.index) break;
        facts.apply(entry);
        level = Math.max(level, getRequiredFormatLevel(entry));
        state.take(entry);
        put(entry);
        if (bytes < limits.logBatchBytesMax) continue;
        await write();
        progress?.(entry.index, end.index);
      }
    }
    batch.push({ type: 'put', key: baseKey, value: encodeBaseRecord(base) });
    await write();
    return { level, modeEpoch: facts.current.modeEpoch };
  } finally {
    await keyValue.close();
  }
}

/** The `erase` entries that the old cluster had trimmed are not in the backup, but in its list of deletions. */
function baseOf(base: BaseRecord, isListed: boolean): BaseRecord {
  if (base.facts?.erased === undefined && !isListed) return base;
  if (!isListed)
    throw new Error(
      'traces were deleted in this cluster, and the backup lacks its file `deletions`, so they would come back: put that file back, or give --deletions FILE',
    );
  const { erased: _, ...facts } = base.facts ?? { modeEpoch: 0, early: {} };
  return { ...base, facts, formatLevel: Math.max(base.formatLevel, formatLevelOfDeletion) };
}

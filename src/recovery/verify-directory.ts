/**
 * Checks the data directory of a stopped node: the hard state, the log and the trace index, each alone and against
 * the others. It reports findings, and repairs nothing. Opening the stores modifies them, so pass a copy.
 *
 * A state that a crash can leave behind is not a finding (interrupted-writes.ts).
 */
import { PackedLogStore } from '../store/packs/packed-log-store.ts';
import { localStoreNames } from '../replication/ap/local-log.ts';
import type { Codec } from '../platform/codec.ts';
import { DiskError } from '../platform/disk-error.ts';
import { synchronousExecutor } from '../platform/executor.ts';
import type { KeyValueStore } from '../platform/key-value.ts';
import type { Disk } from '../platform/platform.ts';
import { asIndex, type Entry, type LogIndex, type LogPosition } from '../raft/types.ts';
import { removeTracesSync } from '../store/blocks/trace-removal.ts';
import { MutableTombstoneSet, type TombstoneSet } from '../store/tombstone-set.ts';
import type { Finding } from '../store/finding.ts';
import type { HardState } from '../store/log/hard-state.ts';
import { IndexVerifier } from '../store/index/index-verifier.ts';
import { LogVerifier } from '../store/log/log-verifier.ts';
import {
  isPurgePending,
  isTombstoneUnfetched,
  isBootstrapInterrupted,
  isTraceIndexAhead,
  isDurableTailReplaced,
  type StoredNode,
} from './interrupted-writes.ts';
import { readStoredTombstones } from './stored-deletions.ts';
import { readStoredHardState } from './stored-state.ts';

export interface VerifyOptions {
  readonly disk: Disk;
  readonly codec: Codec;
  readonly onFinding: (finding: Finding) => void;
  /** Called after each entry of the log. */
  readonly onProgress?: (index: LogIndex, last: LogIndex) => void;
}

/** A summary of what was checked. The fields are keys of `quorate verify --json`. */
export interface VerifiedDirectory {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly entries: number;
  readonly blocks: number;
  readonly bytes: number;
  /** The last log entry that the trace index covers. The next start applies the rest. */
  readonly indexedTo: LogIndex;
  /** The number of blocks in the local log: acknowledged in AP mode, and possibly not yet replicated. */
  readonly ownBlocks: number;
  /** The number of deleted traces. */
  readonly deletedTraces: number;
  /**
   * The number of blocks, in the Raft log and the local log, that still contain spans of deleted traces. The node
   * purges them when it runs.
   */
  readonly uncleanBlocks: number;
  /**
   * Whether the node lacks older deletions, which the two counts above then omit. It fetches them from its peers before
   * it serves requests.
   */
  readonly lacksDeletions: boolean;
}

const hardStateProblemMessages = {
  none: null,
  fresh: null,
  'copy damaged': 'one of the two copies is corrupt; the node will repair it when it starts',
  'generation lost':
    'the latest state is unreadable because of an interrupted write or corruption; the previous state will be used',
  unreadable:
    'no copy is readable, so the node has no record of what it acknowledged; it will not vote until the leader automatically adds it again',
} as const;

export async function verifyDirectory(options: VerifyOptions): Promise<VerifiedDirectory> {
  const { codec, onFinding } = options;
  const hardState = await readStoredHardState(options.disk, (problem) => {
    const description = hardStateProblemMessages[problem];
    if (description !== null) onFinding({ part: 'hard state', where: 'its copies', what: description });
  });
  const logStore = await openStore(options, 'log');
  const indexStore = logStore === null ? null : await openStore(options, 'index');
  try {
    const logVerifier = logStore === null ? null : await LogVerifier.open({ kvStore: logStore, codec, onFinding });
    if (logStore === null || logVerifier === null) {
      if (logStore !== null && hardState?.clusterId != null)
        onFinding({
          part: 'log',
          where: 'the base record',
          what: 'it is missing, although this node belongs to a cluster',
        });
      const { blockCount } = await checkLocalLog(options, hardState, new MutableTombstoneSet());
      const indexes = { firstIndex: asIndex(0), lastIndex: asIndex(0), indexedTo: asIndex(0) };
      const counts = { entries: 0, blocks: 0, bytes: 0, deletedTraces: 0, uncleanBlocks: 0 };
      return { ...indexes, lacksDeletions: false, ownBlocks: blockCount, ...counts };
    }
    const indexVerifier =
      indexStore === null ? null : await IndexVerifier.open({ kvStore: indexStore, codec: options.codec, onFinding });
    const node = { kvStore: logStore, log: logVerifier, state: hardState };
    const { tombstones, lacksDeletions: isMissingDeletions } = await checkDeletions(node, onFinding);
    const localLogSummary = await checkLocalLog(options, hardState, tombstones);
    // A trace index that is ahead of the log is rebuilt at the next start, so there is nothing to compare.
    const comparableIndexVerifier =
      indexVerifier !== null && (await isTraceIndexAhead(node, indexVerifier.flushRecord)) ? null : indexVerifier;
    const raftLogSummary = await checkEntries(logVerifier, comparableIndexVerifier, node, tombstones, options);
    return {
      ...raftLogSummary,
      uncleanBlocks: raftLogSummary.uncleanBlocks + localLogSummary.unpurgedBlockCount,
      ownBlocks: localLogSummary.blockCount,
      lacksDeletions: isMissingDeletions,
    };
  } finally {
    await logStore?.close();
    await indexStore?.close();
  }
}

async function checkDeletions(
  node: StoredNode,
  onFinding: VerifyOptions['onFinding'],
): Promise<{ readonly tombstones: TombstoneSet; readonly lacksDeletions: boolean }> {
  const { parts, missing: missingIndex } = await readStoredTombstones(node.kvStore, node.log.base);
  if (missingIndex !== null && !(await isTombstoneUnfetched(node, missingIndex)))
    onFinding({
      part: 'log',
      where: `erase entry ${missingIndex}`,
      what: 'it is missing from the list of deleted traces',
    });
  const tombstones = new MutableTombstoneSet();
  for (const part of parts) tombstones.apply(part);
  return { tombstones, lacksDeletions: missingIndex !== null };
}

const hasDeletedSpans = ({ kind, payload }: Entry, tombstones: TombstoneSet, codec: Codec): boolean =>
  kind === 'block' && removeTracesSync(payload, tombstones, codec) !== payload;

/** Checks and counts the blocks of the local log, which the hard state and the `--json` output call the "own log". */
async function checkLocalLog(
  options: VerifyOptions,
  hardState: HardState | null,
  tombstones: TombstoneSet,
): Promise<{ readonly blockCount: number; readonly unpurgedBlockCount: number }> {
  const kvStore = await openStore(options, localStoreNames.log);
  try {
    const { codec, onFinding } = options;
    const log = kvStore === null ? null : await LogVerifier.open({ kvStore, codec, onFinding, part: 'own log' });
    const recordedEnd = hardState?.own?.index ?? 0;
    if (recordedEnd > (log?.last ?? 0)) {
      const problem =
        log === null ? 'it is missing or unreadable' : `it ends at block ${log.last} instead of ${recordedEnd}`;
      onFinding({ part: 'own log', where: 'its end', what: `${problem}, so unreplicated spans may be lost` });
    }
    let [blockCount, unpurgedBlockCount] = [0, 0];
    for await (const { checked } of log?.entries() ?? []) {
      if (checked === null) continue;
      blockCount += 1;
      if (hasDeletedSpans(checked.entry, tombstones, codec)) unpurgedBlockCount += 1;
    }
    return { blockCount, unpurgedBlockCount };
  } finally {
    await kvStore?.close();
  }
}

async function openStore(
  { disk, codec, onFinding }: VerifyOptions,
  name: 'log' | 'index' | typeof localStoreNames.log,
): Promise<KeyValueStore | null> {
  try {
    return await (name === 'log'
      ? PackedLogStore.open({ disk, codec, executor: synchronousExecutor })
      : disk.openKeyValue(name));
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    onFinding({
      part: name === localStoreNames.log ? 'own log' : name,
      where: 'its store',
      what: `failed to open: ${getRootCauseMessage(error)}`,
    });
    return null;
  }
}

/** Returns the store's own message, without the wrapping hint that is meant for a running node. */
function getRootCauseMessage(error: Error): string {
  let { message } = error;
  for (let current: unknown = error; current instanceof Error; current = current.cause) ({ message } = current);
  return message;
}

async function checkEntries(
  log: LogVerifier,
  indexVerifier: IndexVerifier | null,
  node: StoredNode,
  tombstones: TombstoneSet,
  { codec, onFinding, onProgress }: VerifyOptions,
): Promise<Omit<VerifiedDirectory, 'ownBlocks' | 'lacksDeletions'>> {
  const { base } = log;
  const { state: hardState } = node;
  const isPurging = await isPurgePending(node, tombstones.newestIndex);
  const positionsByLogIndex = new Map<LogIndex, LogPosition | null>([[base.position.index, base.position]]);
  const neededLogIndexes = new Set([hardState?.promised.index, indexVerifier?.flushRecord.applied]);
  let [entryCount, blockCount, bytes, unpurgedBlockCount] = [0, 0, 0, 0];
  for await (const { index: entryIndex, checked } of log.entries()) {
    const entry = checked?.entry ?? null;
    if (entry !== null) {
      entryCount += 1;
      blockCount += entry.kind === 'block' ? 1 : 0;
      bytes += entry.payload.length;
      if (hasDeletedSpans(entry, tombstones, codec)) unpurgedBlockCount += 1;
    }
    if (neededLogIndexes.has(entryIndex)) positionsByLogIndex.set(entryIndex, entry);
    // During a purge, the index may still describe the previous contents of a rewritten block.
    const isComparable = !isPurging || entry?.rewritten === undefined;
    await indexVerifier?.addEntry(entryIndex, entry, isComparable ? (checked?.block ?? null) : null);
    onProgress?.(entryIndex, log.last);
  }
  if (hardState === null) {
    onFinding({ part: 'hard state', where: 'the file', what: 'it is empty, although there is a log' });
  } else if (!isBootstrapInterrupted(node)) {
    checkDurableTail(hardState, log, positionsByLogIndex, onFinding, await isDurableTailReplaced(node));
  }
  if (indexVerifier !== null) checkFlushRecord(indexVerifier, log, hardState, positionsByLogIndex, onFinding);
  return {
    firstIndex: asIndex(base.position.index + 1),
    lastIndex: log.last,
    entries: entryCount,
    blocks: blockCount,
    bytes,
    indexedTo: indexVerifier?.flushRecord.applied ?? base.position.index,
    deletedTraces: tombstones.size,
    uncleanBlocks: unpurgedBlockCount,
  };
}

function checkDurableTail(
  hardState: HardState,
  log: LogVerifier,
  positions: ReadonlyMap<LogIndex, LogPosition | null>,
  onFinding: VerifyOptions['onFinding'],
  isTailReplaced: boolean,
): void {
  const report = (location: string, description: string): void =>
    onFinding({ part: 'hard state', where: location, what: description });
  const { promised: durableTail, clusterId, commit } = hardState;
  if (clusterId !== log.base.clusterId)
    report('its cluster', `it belongs to cluster ${clusterId ?? 'none'}, but the log belongs to ${log.base.clusterId}`);
  if (isTailReplaced) return;
  const isBelowBase = durableTail.index < log.base.position.index;
  const storedPosition = positions.get(durableTail.index);
  if (durableTail.index > log.last)
    report(
      'the end of the log',
      `this node acknowledged entries up to ${durableTail.index}, but the log ends at entry ${log.last}`,
    );
  else if (!isBelowBase && storedPosition === null)
    report('the end of the log', `entry ${durableTail.index}, the last one that this node acknowledged, is corrupt`);
  else if (!isBelowBase && (storedPosition?.hash !== durableTail.hash || storedPosition.term !== durableTail.term))
    report('the end of the log', `entry ${durableTail.index} of the log is not the one that this node acknowledged`);
  if (commit > Math.max(durableTail.index, log.base.position.index))
    report('its commit index', `${commit} is above ${durableTail.index}, the last entry that this node acknowledged`);
}

function checkFlushRecord(
  { flushRecord }: IndexVerifier,
  log: LogVerifier,
  hardState: HardState | null,
  positions: ReadonlyMap<LogIndex, LogPosition | null>,
  onFinding: VerifyOptions['onFinding'],
): void {
  const report = (description: string): void =>
    onFinding({ part: 'index', where: 'the flush record', what: description });
  if (flushRecord.clusterId !== log.base.clusterId)
    report(`the index belongs to cluster ${flushRecord.clusterId}, but the log belongs to ${log.base.clusterId}`);
  else if (hardState !== null && flushRecord.incarnation !== hardState.incarnation)
    report('the index belongs to another data directory');
  const appliedPosition = positions.get(flushRecord.applied);
  if (flushRecord.applied > log.last)
    report(`the index covers entries up to ${flushRecord.applied}, but the log ends at ${log.last}`);
  else if (appliedPosition != null && appliedPosition.hash !== flushRecord.hash)
    report(`the index was built from a different entry ${flushRecord.applied} than the one in the log`);
}

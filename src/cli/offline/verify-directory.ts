/**
 * Checks the data directory of a stopped node: the hard state, the log and the index, and each against the others. It
 * reports what it finds and repairs nothing. It opens the stores, which changes them, so pass a copy.
 *
 * What a crash leaves behind is not a finding (interrupted-writes.ts).
 */
import { localStores } from '../../replication/ap/own-log.ts';
import type { Codec } from '../../platform/codec.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { Disk } from '../../platform/platform.ts';
import { asIndex, type LogIndex, type LogPosition } from '../../raft/types.ts';
import { withoutTraces } from '../../store/blocks/trace-removal.ts';
import { TombstoneTable } from '../../store/tombstone-set.ts';
import type { Finding } from '../../store/finding.ts';
import type { HardState } from '../../store/log/hard-state.ts';
import { IndexCheck } from '../../store/index/index-check.ts';
import { LogVerifier } from '../../store/log/log-verifier.ts';
import {
  isCleaningPending,
  isErasureUnfetched,
  isFoundingInterrupted,
  isIndexAhead,
  isPromiseReplaced,
  type StoredNode,
} from './interrupted-writes.ts';
import { readStoredErasures } from './stored-deletions.ts';
import { storedState } from './stored-state.ts';

export interface VerifyOptions {
  readonly disk: Disk;
  readonly codec: Codec;
  readonly found: (finding: Finding) => void;
  /** Called after each entry of the log. */
  readonly progress?: (index: LogIndex, last: LogIndex) => void;
}

/** What was checked. */
export interface VerifiedDirectory {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly entries: number;
  readonly blocks: number;
  readonly bytes: number;
  /** The last entry in the index. The next start applies the rest. */
  readonly indexedTo: LogIndex;
  /** Blocks that the node acknowledged in mode ap, and that the others may lack. */
  readonly ownBlocks: number;
  /** Traces that were deleted; and the blocks that still have spans of them. The node takes them out when it runs. */
  readonly deletedTraces: number;
  readonly uncleanBlocks: number;
  /** The node lacks older deletions, which the two counts above leave out. It fetches them from other nodes before it serves. */
  readonly lacksDeletions: boolean;
}

const problems = {
  none: null,
  fresh: null,
  'copy damaged': 'one of two copies is damaged; the next start of the node repairs it',
  'generation lost':
    'the newest state cannot be read: a power cut interrupted its write, or it is damaged. The state before it is used',
  unreadable:
    'no copy can be read, so this node no longer knows what it confirmed. It does not vote any more; the leader adds it again by itself',
} as const;

export async function verifyDirectory(options: VerifyOptions): Promise<VerifiedDirectory> {
  const { codec, found: onFinding } = options;
  const state = await storedState(options.disk, (problem) => {
    const what = problems[problem];
    if (what !== null) onFinding({ part: 'hard state', where: 'its copies', what });
  });
  const log = await openStore(options, 'log');
  const index = log === null ? null : await openStore(options, 'index');
  try {
    const logCheck = log === null ? null : await LogVerifier.open({ keyValue: log, codec, onFinding });
    if (log === null || logCheck === null) {
      if (log !== null && state?.clusterId != null)
        onFinding({
          part: 'log',
          where: 'the base record',
          what: 'it is missing, although this node belongs to a cluster',
        });
      const none = asIndex(0);
      const nothing = { entries: 0, blocks: 0, bytes: 0, ownBlocks: 0, deletedTraces: 0, uncleanBlocks: 0 };
      return { firstIndex: none, lastIndex: none, indexedTo: none, lacksDeletions: false, ...nothing };
    }
    const indexCheck =
      index === null ? null : await IndexCheck.open({ keyValue: index, codec: options.codec, found: onFinding });
    const ownBlocks = state?.own == null ? 0 : await checkOwnLog(options);
    const node = { keyValue: log, log: logCheck, state };
    const { deleted, lacksDeletions } = await checkDeletions(node, onFinding);
    // Such an index is rebuilt at the next start, so there is nothing to compare.
    const usedIndex = indexCheck !== null && (await isIndexAhead(node, indexCheck.flush)) ? null : indexCheck;
    return { ...(await walk(logCheck, usedIndex, { node, deleted, ...options })), ownBlocks, lacksDeletions };
  } finally {
    await log?.close();
    await index?.close();
  }
}

async function checkDeletions(
  node: StoredNode,
  found: VerifyOptions['found'],
): Promise<{ readonly deleted: TombstoneTable; readonly lacksDeletions: boolean }> {
  const { parts, missing } = await readStoredErasures(node.keyValue, node.log.base);
  if (missing !== null && !(await isErasureUnfetched(node, missing)))
    found({ part: 'log', where: `erase entry ${missing}`, what: 'it is missing from the list of deleted traces' });
  const deleted = new TombstoneTable();
  for (const part of parts) deleted.apply(part);
  return { deleted, lacksDeletions: missing !== null };
}

/** Checks the blocks of the own log, and counts them. */
async function checkOwnLog(options: VerifyOptions): Promise<number> {
  const keyValue = await openStore(options, localStores.log);
  try {
    const { codec, found: onFinding } = options;
    const log = keyValue === null ? null : await LogVerifier.open({ keyValue, codec, onFinding, part: 'own log' });
    let blocks = 0;
    for await (const { checked } of log?.entries() ?? []) if (checked !== null) blocks += 1;
    return blocks;
  } finally {
    await keyValue?.close();
  }
}

async function openStore(
  { disk, found }: VerifyOptions,
  name: 'log' | 'index' | typeof localStores.log,
): Promise<KeyValueStore | null> {
  try {
    return await disk.openKeyValue(name);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    found({
      part: name === localStores.log ? 'own log' : name,
      where: 'its store',
      what: `it does not open: ${rootOf(error)}`,
    });
    return null;
  }
}

/** The message of the store itself, without the advice for a running node. */
function rootOf(error: Error): string {
  let { message } = error;
  for (let at: unknown = error; at instanceof Error; at = at.cause) ({ message } = at);
  return message;
}

async function walk(
  log: LogVerifier,
  index: IndexCheck | null,
  {
    node,
    deleted,
    codec,
    found,
    progress,
  }: VerifyOptions & { readonly node: StoredNode; readonly deleted: TombstoneTable },
): Promise<Omit<VerifiedDirectory, 'ownBlocks' | 'lacksDeletions'>> {
  const { base } = log;
  const { state } = node;
  const isCleaning = await isCleaningPending(node, deleted.newest);
  const positions = new Map<LogIndex, LogPosition | null>([[base.position.index, base.position]]);
  const asked = new Set([state?.promised.index, index?.flush.applied]);
  let [entries, blocks, bytes, uncleanBlocks] = [0, 0, 0, 0];
  for await (const { index: at, checked } of log.entries()) {
    const entry = checked?.entry ?? null;
    if (entry !== null) {
      entries += 1;
      blocks += entry.kind === 'block' ? 1 : 0;
      bytes += entry.payload.length;
      if (entry.kind === 'block' && withoutTraces(entry.payload, deleted, codec) !== entry.payload) uncleanBlocks += 1;
    }
    if (asked.has(at)) positions.set(at, entry);
    const isComparable = !isCleaning || entry?.rewritten === undefined;
    await index?.take(at, entry, isComparable ? (checked?.block ?? null) : null);
    progress?.(at, log.last);
  }
  if (state === null) {
    found({ part: 'hard state', where: 'the file', what: 'it is empty, although there is a log' });
  } else if (!isFoundingInterrupted(node)) {
    checkPromise(state, log, positions, found, await isPromiseReplaced(node));
  }
  if (index !== null) checkFlush(index, log, state, positions, found);
  return {
    firstIndex: asIndex(base.position.index + 1),
    lastIndex: log.last,
    entries,
    blocks,
    bytes,
    indexedTo: index?.flush.applied ?? base.position.index,
    deletedTraces: deleted.size,
    uncleanBlocks,
  };
}

function checkPromise(
  state: HardState,
  log: LogVerifier,
  positions: ReadonlyMap<LogIndex, LogPosition | null>,
  found: VerifyOptions['found'],
  isReplaced: boolean,
): void {
  const tell = (where: string, what: string): void => found({ part: 'hard state', where, what });
  const { promised, clusterId, commit } = state;
  if (clusterId !== log.base.clusterId)
    tell('its cluster', `it names cluster ${clusterId ?? 'none'}, but the log belongs to ${log.base.clusterId}`);
  if (isReplaced) return;
  const isBelow = promised.index < log.base.position.index;
  const held = positions.get(promised.index);
  if (promised.index > log.last)
    tell(
      'the end of the log',
      `this node confirmed entries up to ${promised.index}, but the log ends at entry ${log.last}`,
    );
  else if (!isBelow && held === null)
    tell('the end of the log', `entry ${promised.index}, the last one that this node confirmed, is damaged`);
  else if (!isBelow && (held?.hash !== promised.hash || held.term !== promised.term))
    tell('the end of the log', `entry ${promised.index} of the log is not the one that this node confirmed`);
  if (commit > Math.max(promised.index, log.base.position.index))
    tell('its commit index', `${commit} is above ${promised.index}, the last entry that this node confirmed`);
}

function checkFlush(
  { flush }: IndexCheck,
  log: LogVerifier,
  state: HardState | null,
  positions: ReadonlyMap<LogIndex, LogPosition | null>,
  found: VerifyOptions['found'],
): void {
  const tell = (what: string): void => found({ part: 'index', where: 'the flush record', what });
  if (flush.clusterId !== log.base.clusterId)
    tell(`the index belongs to cluster ${flush.clusterId}, but the log to ${log.base.clusterId}`);
  else if (state !== null && flush.incarnation !== state.incarnation)
    tell('the index belongs to another data directory');
  const applied = positions.get(flush.applied);
  if (flush.applied > log.last) tell(`the index goes up to entry ${flush.applied}, but the log ends at ${log.last}`);
  else if (applied != null && applied.hash !== flush.hash)
    tell(`the index was made from another entry ${flush.applied} than the log has`);
}

/**
 * What the directory of a stopped node tells `quorate recover`: which replica it was, what it promised, what its log
 * holds. Opening a log cuts off its damaged end, and LevelDB rewrites files, so pass a copy
 * (src/platform/real/directory-copy.ts).
 */
import { openOwnLog, localStores } from '../../replication/ap/own-log.ts';
import type { Disk } from '../../platform/platform.ts';
import { listReplicas } from '../../raft/configuration.ts';
import type { Configuration, IndexedConfiguration, LogPosition, ReplicaId } from '../../raft/types.ts';
import { BlockLog } from '../../store/log/block-log.ts';
import { decodeConfiguration, type RecoveryOrigin } from '../../store/log/configuration-record.ts';
import type { HardState } from '../../store/log/hard-state.ts';
import type { Hole } from '../../store/log/verified-tail.ts';
import { type ComplianceState, readComplianceState } from './compliance-state.ts';
import { storedState } from './stored-state.ts';

export interface RecoverySource {
  /** Its directory. */
  readonly where: string;
  /** null where no member has this incarnation: its hard state is lost, or it was never a member. */
  readonly replica: ReplicaId | null;
  readonly state: HardState | null;
  readonly clusterId: string;
  /** The last entry of the intact log. */
  readonly end: LogPosition;
  readonly endTimeMs: number;
  /** What was wrong behind it, or null. */
  readonly cut: string | null;
  /** Damaged entries below the end. */
  readonly holes: readonly Hole[];
  /** Whether the log holds what the hard state promised (rule A2). */
  readonly holdsPromise: boolean;
  /** The newest configuration, committed or not. */
  readonly configuration: IndexedConfiguration;
  /** Blocks that the node acknowledged in mode ap, and that the others may lack. */
  readonly ownBlocks: number;
  /** The mark of an interrupted recovery of this directory, or null. */
  readonly unfinished: RecoveryOrigin | null;
}

/** Reads the whole log. Rejects with a sentence when there is none. */
export async function readRecoverySource(
  disk: Disk,
  where: string,
): Promise<RecoverySource & { readonly compliance: ComplianceState }> {
  const keyValue = await disk.openKeyValue('log');
  try {
    const state = await storedState(disk);
    const log = await openWholeLog(keyValue, state);
    const ownBlocks = state?.own == null ? 0 : await countOwnBlocks(disk);
    const source = await sourceOf(log, { state, where, ownBlocks });
    return { ...source, compliance: await readComplianceState(keyValue, requireBase(log), log.last.index) };
  } finally {
    await keyValue.close();
  }
}

/** Opens the log and verifies all of it: after a recovery, no other node can repair damage that is found later. */
export function openWholeLog(
  keyValue: Awaited<ReturnType<Disk['openKeyValue']>>,
  state: HardState | null,
): Promise<BlockLog> {
  const durableTail = state && { tail: state.promised, commit: state.commit };
  return BlockLog.open({ keyValue, durableTail, verifyBytes: Infinity });
}

export function requireBase({ base }: BlockLog): NonNullable<BlockLog['base']> {
  if (base === null) throw new Error('there is no log to recover');
  return base;
}

async function countOwnBlocks(disk: Disk): Promise<number> {
  const log = await openOwnLog(await disk.openKeyValue(localStores.log));
  const blocks = log.last.index - (log.base?.position.index ?? 0);
  await log.close();
  return blocks;
}

export async function sourceOf(
  log: BlockLog,
  { state, where, ownBlocks }: Pick<RecoverySource, 'state' | 'where' | 'ownBlocks'>,
): Promise<RecoverySource> {
  const { base, opened } = log;
  if (base === null) {
    const why = opened.reason ?? 'it never belonged to a cluster';
    throw new Error(`${where} has no log to recover from (${why}): give the directory of another node`);
  }
  const decoded = opened.configurations.map(({ index, payload }) => ({ index, ...decodeConfiguration(payload) }));
  const inBase: IndexedConfiguration = { index: base.configurationIndex, configuration: base.configuration };
  const known: readonly IndexedConfiguration[] = [
    inBase,
    ...(state?.configuration ? [state.configuration] : []),
    ...decoded,
  ];
  const [configuration = inBase] = known.toSorted((left, right) => right.index - left.index);
  const newest = decoded.at(-1);
  const mark = newest?.index === log.last.index ? newest.recovery : null;
  const unfinished = mark !== null && mark.clusterId === state?.clusterId ? mark : null;
  return {
    where,
    replica: unfinished?.replica ?? (state === null ? null : replicaIn(known, state.incarnation)),
    state,
    clusterId: base.clusterId,
    end: log.last,
    endTimeMs: log.lastTimeMs,
    cut: opened.reason,
    holes: opened.holes,
    holdsPromise: state !== null && (await log.contains(state.promised)),
    configuration: { index: configuration.index, configuration: configuration.configuration },
    ownBlocks,
    unfinished,
  };
}

function replicaIn(known: readonly { readonly configuration: Configuration }[], incarnation: string): ReplicaId | null {
  const replicas = known.flatMap(({ configuration }) => listReplicas(configuration));
  return replicas.find((replica) => replica.endsWith(`#${incarnation}`)) ?? null;
}

/**
 * Opens a data directory's log and hard state, and checks them against each other and against this node's ID. If the
 * hard state is lost, the directory becomes a new incarnation, which is not a voter (rules A3, B2 in docs/protocol.md).
 */
import type { Logger } from '../common/logger.ts';
import type { Platform } from '../platform/platform.ts';
import { supportedFormatLevels } from '../raft/format-level.ts';
import { listReplicas } from '../raft/configuration.ts';
import { emptyLog, type NodeId, toNodeId } from '../raft/types.ts';
import { BlockLog } from '../store/log/block-log.ts';
import { decodeConfiguration } from '../store/log/configuration-record.ts';
import { HardStateFile, hardStateSlots } from '../store/log/hard-state.ts';
import { PackedLogStore } from '../store/packs/packed-log-store.ts';

export interface DataDirectoryOptions {
  readonly platform: Pick<Platform, 'disk' | 'random' | 'codec' | 'executor'>;
  readonly node: NodeId;
  readonly logger: Logger;
  readonly logVerifyBytes: number;
  /** The newest format level that this binary can read. */
  readonly newestFormat: number;
}

export interface DataDirectory {
  readonly log: BlockLog;
  readonly packs: PackedLogStore;
  /** `hardState.state` is never null, because a new state is written if none existed. */
  readonly hardState: HardStateFile;
  readonly incarnation: string;
}

/** Rejects with a message for the operator if this node cannot use the directory. */
export async function openDataDirectory(options: DataDirectoryOptions): Promise<DataDirectory> {
  const { platform, node, logger, logVerifyBytes, newestFormat } = options;
  const { disk, random } = platform;
  // Open the log's store first, because its lock keeps out a second process before anything is written.
  const packs = await PackedLogStore.open(platform);
  // Read the hard state before the log, because it shows whether this binary is too old for the data (rule B4).
  const hardState = await HardStateFile.open(await disk.openSlotFile('hard-state', hardStateSlots), newestFormat);
  const durableTail = hardState.state && { tail: hardState.state.promised, commit: hardState.state.commit };
  const log = await BlockLog.open({ kvStore: packs, packs, durableTail, newestFormat, verifyBytes: logVerifyBytes });
  if (log.recoveryResult.reason !== null) {
    logger.warn(
      { dropped: log.recoveryResult.droppedCount, end: log.last.index, reason: log.recoveryResult.reason },
      'truncated corrupt log; the dropped entries will be fetched from other nodes',
    );
  }
  const recordedClusterId = hardState.state?.clusterId ?? log.clusterId;
  if (log.clusterId !== null && recordedClusterId !== log.clusterId) {
    if (isInterruptedRecovery(log, recordedClusterId)) {
      throw new Error(
        '`quorate recover` was interrupted on this data directory: run it again to complete the recovery',
      );
    }
    throw new Error(
      `the data directory contains files from two clusters (log: ${log.clusterId}, hard-state: ${recordedClusterId}): restore the whole directory from a single backup, or start the node with an empty data directory to resync from the other nodes`,
    );
  }
  const configurations = [log.configuration, hardState.state?.configuration?.configuration ?? null];
  const replicas = configurations.filter((configuration) => configuration !== null).flatMap(listReplicas);
  const owner = replicas.find((replica) => replica.endsWith(`#${hardState.state?.incarnation}`));
  if (owner !== undefined && toNodeId(owner) !== node) {
    throw new Error(`the data directory belongs to ${toNodeId(owner)}, not ${node}: check --id and --data`);
  }
  if (hardState.state === null) {
    if (hardState.problem === 'unreadable' || log.base !== null) {
      logger.error(
        {},
        'hard-state file is missing or unreadable; this node cannot vote until the leader re-adds it automatically',
      );
    }
    // On disk, `promised` is the durable tail, and `own` is the end of the local log.
    await hardState.write({
      clusterId: null,
      incarnation: random.bytes(16).toHex(),
      term: emptyLog.term,
      vote: null,
      promised: emptyLog,
      commit: emptyLog.index,
      modeEpoch: 0,
      own: null,
      configuration: null,
      formatLevel: log.base?.formatLevel ?? supportedFormatLevels.oldest,
      // A log that has lost its hard state may contain entries of any level.
      formatLevelWritten: log.base === null ? supportedFormatLevels.oldest : newestFormat,
    });
  }
  const { state } = hardState;
  if (state === null) throw new Error('failed to write the hard state');
  return { log, packs, hardState, incarnation: state.incarnation };
}

/** Whether a recovery was interrupted, leaving the log in the new cluster and the hard state in the old one. */
function isInterruptedRecovery({ recoveryResult, last }: BlockLog, previousClusterId: string | null): boolean {
  const newest = recoveryResult.configurations.at(-1);
  return newest?.index === last.index && decodeConfiguration(newest.payload).recovery?.clusterId === previousClusterId;
}

/**
 * Opens a data directory: a log and a hard state. Checks them against each other and against the node that they belong
 * to. If the hard state is lost, the directory becomes a new incarnation, which is no voter (rules A3, B2).
 */
import type { Logger } from '../common/logger.ts';
import type { Platform } from '../platform/platform.ts';
import { formatRange } from '../raft/format-level.ts';
import { listReplicas } from '../raft/configuration.ts';
import { emptyLog, type NodeId, toNodeId } from '../raft/types.ts';
import { BlockLog } from '../store/log/block-log.ts';
import { decodeConfiguration } from '../store/log/configuration-record.ts';
import { HardStateFile, hardStateSlots } from '../store/log/hard-state.ts';

export interface DataDirectoryOptions {
  readonly platform: Pick<Platform, 'disk' | 'random'>;
  readonly node: NodeId;
  readonly logger: Logger;
  readonly logVerifyBytes: number;
  /** The newest format level that this binary reads. */
  readonly newestFormat: number;
}

export interface DataDirectory {
  readonly log: BlockLog;
  /** Its state is never null: a new one was written where there was none. */
  readonly hardState: HardStateFile;
  readonly incarnation: string;
}

/** Rejects with one sentence when this node cannot use the directory. */
export async function openDataDirectory(options: DataDirectoryOptions): Promise<DataDirectory> {
  const { platform, node, logger, logVerifyBytes, newestFormat } = options;
  const { disk, random } = platform;
  // The log first: its lock keeps a second process out before anything is written.
  const keyValue = await disk.openKeyValue('log');
  // The hard state before the log: it says whether this binary is too old for the data (rule B4).
  const hardState = await HardStateFile.open(await disk.openSlotFile('hard-state', hardStateSlots), newestFormat);
  const durableTail = hardState.state && { tail: hardState.state.promised, commit: hardState.state.commit };
  const log = await BlockLog.open({ keyValue, durableTail, newestFormat, verifyBytes: logVerifyBytes });
  if (log.opened.reason !== null) {
    logger.warn(
      { dropped: log.opened.dropped, end: log.last.index },
      `the log is damaged (${log.opened.reason}), so this node keeps the entries up to ${log.last.index}. It gets the others from the other nodes by itself`,
    );
  }
  const promisedTo = hardState.state?.clusterId ?? log.clusterId;
  if (log.clusterId !== null && promisedTo !== log.clusterId) {
    if (isCutShort(log, promisedTo)) {
      throw new Error(
        '`quorate recover` was interrupted in the data directory of this node: run it again to complete it',
      );
    }
    throw new Error(
      `--data holds files of two clusters (the log is of ${log.clusterId}, the file hard-state of ${promisedTo}): restore the whole directory from one backup, or start the node with an empty --data, and the other nodes give it all data again`,
    );
  }
  const configurations = [log.configuration, hardState.state?.configuration?.configuration ?? null];
  const replicas = configurations.flatMap((known) => (known === null ? [] : listReplicas(known)));
  const owner = replicas.find((replica) => replica.endsWith(`#${hardState.state?.incarnation}`));
  if (owner !== undefined && toNodeId(owner) !== node) {
    throw new Error(`--data is the data directory of ${toNodeId(owner)}, not of ${node}: correct --id or --data`);
  }
  if (hardState.state === null) {
    if (hardState.problem === 'unreadable' || log.base !== null) {
      logger.error(
        {},
        'the file hard-state is lost or unreadable, so this node does not vote any more. The leader adds it again by itself',
      );
    }
    await hardState.write({
      clusterId: null,
      incarnation: Buffer.from(random.bytes(16)).toString('hex'),
      term: emptyLog.term,
      vote: null,
      promised: emptyLog,
      commit: emptyLog.index,
      modeEpoch: 0,
      own: null,
      configuration: null,
      formatLevel: log.base?.formatLevel ?? formatRange.oldest,
      // A log that lost its hard state may hold entries of any level.
      formatLevelWritten: log.base === null ? formatRange.oldest : newestFormat,
    });
  }
  const { state } = hardState;
  if (state === null) throw new Error('the hard state could not be written');
  return { log, hardState, incarnation: state.incarnation };
}

/** A recovery was interrupted: the log belongs to the new cluster, the hard state still to the old one. */
function isCutShort({ opened, last }: BlockLog, before: string | null): boolean {
  const newest = opened.configurations.at(-1);
  return newest?.index === last.index && decodeConfiguration(newest.payload).recovery?.clusterId === before;
}

/** The dependencies of a replica, shared by its components. */
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Random } from '../../platform/random.ts';
import type { BootId, LogIndex, LogPosition, ReplicaId, Term, TermRun } from '../../raft/types.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import type { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { LogConsumer } from './log-consumer.ts';
import type { PackSender } from './pack-sender.ts';

export interface ReplicaOptions {
  readonly self: ReplicaId;
  readonly bootId: BootId;
  readonly clock: Clock;
  readonly executor: Executor;
  readonly codec: Codec;
  readonly random: Random;
  readonly logger: Logger;
  readonly log: BlockLog;
  readonly hardState: HardStateFile;
  /** The index at which each term starts in the log. See `BlockLog.readTermRuns`. */
  readonly termRuns: readonly TermRun[];
  /**
   * Returns the timestamp for a new entry: the leader's clock, bounded by those of the other voters. `previousMs` is
   * the timestamp of the last entry (rule E3 in docs/protocol.md).
   */
  readonly computeEntryTimeMs: (previousMs: number) => number;
  /** Reads the log, waiting for corrupt entries to be repaired. Its owner closes it when the replica stops. */
  readonly logReader: LogReader;
  /**
   * The components that receive every committed entry. After a restart, the replica resumes after the last entry that
   * all of them have applied.
   */
  readonly consumers: readonly LogConsumer[];
  /** The log metadata as of the last entry that the consumers have applied, or later (rule H3). */
  readonly metadata: LogMetadataTracker;
  /** Returns the durable end of the local log for the hard state, or null if there is no local log (rule H12). */
  readonly getLocalLogEnd: () => LogPosition | null;
  /** Called when a new configuration takes effect. */
  readonly onMembershipChange: () => void;
  /** Called when the leader changes or is lost. */
  readonly onLeaderChange: (leader: ReplicaId | null, term: Term) => void;
  /** Called when this replica has caught up with a new leader, which may be itself. */
  readonly onCaughtUp?: () => void;
  /** Called when an increase of the format level is committed. */
  readonly onFormatLevelChange: (level: number) => void;
  readonly link: Pick<PeerLink, 'send' | 'sendUnlessInTransit' | 'trackBulk'>;
  /** Returns the end of a peer's log, as of its last report. */
  readonly getReportedLastIndex: (peer: ReplicaId) => LogIndex;
  readonly packSender?: PackSender;
  /** While it is closed, the leader appends only what Raft itself needs (rule B5). */
  readonly barrier: { readonly isClosed: boolean };
  /** Whether the leader may append blocks right now. Defaults to always. */
  readonly canAcceptBlocks?: () => boolean;
  /** Stops the node after a failed write or a violated invariant (rule A5). Called at most once. */
  readonly fatal: (error: Error) => void;
}

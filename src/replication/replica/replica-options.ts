/** The dependencies of a replica, shared by its components. */
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Random } from '../../platform/random.ts';
import type { BootId, LogPosition, ReplicaId, Term, TermRun } from '../../raft/types.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import type { LogMetadataTracker } from '../../store/log/log-metadata.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import type { PeerLink } from '../transport/peer-link.ts';
import type { LogConsumer } from './log-consumer.ts';

export interface ReplicaOptions {
  readonly self: ReplicaId;
  readonly boot: BootId;
  readonly clock: Clock;
  readonly executor: Executor;
  readonly codec: Codec;
  readonly random: Random;
  readonly logger: Logger;
  readonly log: BlockLog;
  readonly hardState: HardStateFile;
  /** Where the terms of the log begin: `BlockLog.readTermRuns`. */
  readonly terms: readonly TermRun[];
  /**
   * The time for a new entry: the leader's clock, as far as the other nodes confirm it. `beforeMs`: the last entry
   * (rule E3).
   */
  readonly entryTimeMs: (beforeMs: number) => number;
  /** Reads the log, and waits while a damaged entry is repaired. Its owner closes it when the replica stops. */
  readonly entries: LogReader;
  /** They get every committed entry. After a restart, the replica continues after the last one that all of them have. */
  readonly consumers: readonly LogConsumer[];
  /** The facts of the log at the last entry that the consumers have, or later (rule H3). */
  readonly facts: LogMetadataTracker;
  /** The end of the own log on disk, for the hard state; null while there is none (rule H12). */
  readonly ownEnd: () => LogPosition | null;
  /** Another configuration is in force. */
  readonly membersChanged: () => void;
  /** There is another leader, or none. */
  readonly leaderChanged: (leader: ReplicaId | null, term: Term) => void;
  /** The format level was raised, and that is committed. */
  readonly formatLevelChanged: (level: number) => void;
  readonly link: Pick<PeerLink, 'send'>;
  /** Whether a leader may take blocks into its log now. Without this option, it always may. */
  readonly takesBlocks?: () => boolean;
  /** The node must stop: a write failed or an invariant broke (rule A5). Called at most once. */
  readonly fatal: (error: Error) => void;
}

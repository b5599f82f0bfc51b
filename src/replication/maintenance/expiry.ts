/**
 * Expiry on one node (docs/retention.md): puts together the clock guard, the leader's retention, and the deletion of
 * trimmed entries. `look` is called a few times a second on every node.
 */
import { toError } from '../../common/errors.ts';
import type { Limits, RetentionLimits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { type Clock, type ClockReading, readClock } from '../../platform/clock.ts';
import type { SpaceLevel } from '../../platform/disk-space.ts';
import { emptyLog, type LogIndex, type ReplicaId } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import type { Replica } from '../replica/replica.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import { getTrimLimit, type LogMetadataTracker } from '../../store/log/log-metadata.ts';
import { ClockGuard } from './clock-guard.ts';
import { LogTrimming } from './delete-trimmed.ts';
import { Retention, type RetentionOptions } from './retention.ts';

export interface ExpiryOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: BlockLog;
  readonly entries: Pick<LogReader, 'tryReadRange'>;
  readonly index: RetentionOptions['index'];
  readonly retention: RetentionLimits;
  readonly limits: Pick<Limits, 'archiveAroundMs' | 'trimEveryMs' | 'clockToleranceMs'>;
  /** Their last clock readings; null: none yet. */
  readonly peers: { clockOf(replica: ReplicaId): ClockReading | null };
  readonly space: { readonly level: SpaceLevel };
  readonly facts: Pick<LogMetadataTracker, 'current'>;
  /** The node must stop: a write failed or an invariant broke (rule A5). */
  readonly fatal: (error: Error) => void;
}

export interface RetentionStatus extends RetentionLimits {
  /** The last entry that has expired; 0: none. */
  readonly trimmedTo: LogIndex;
  /** The entry time there; null: nothing has expired. */
  readonly trimmedToMs: number | null;
}

/** The retention that is set on this node, and what has expired. */
export function retentionStatus(kept: RetentionLimits, { base }: Pick<BlockLog, 'base'>): RetentionStatus {
  const trimmedTo = base?.position.index ?? emptyLog.index;
  return { ...kept, trimmedTo, trimmedToMs: trimmedTo === emptyLog.index ? null : (base?.timeMs ?? null) };
}

export class Expiry {
  readonly #options: ExpiryOptions;
  readonly #guard: ClockGuard;
  readonly #trimming: LogTrimming;
  #replica: Replica | null = null;
  #retention: Retention | null = null;
  #stopped = false;

  constructor(options: ExpiryOptions) {
    const { self, clock, logger, log, peers, retention, limits, space, fatal } = options;
    this.#options = options;
    this.#guard = new ClockGuard({
      self,
      ageMs: retention.ageMs,
      toleranceMs: limits.clockToleranceMs,
      logger,
      configuration: () => this.#replica?.configuration.configuration ?? null,
      clockOf: (replica) => peers.clockOf(replica),
    });
    this.#trimming = new LogTrimming({
      clock,
      logger,
      compactor: log.compactor,
      isUrgent: () => space.level !== 'ample',
      fatal,
    });
  }

  /** Called once the replica runs. */
  begin(replica: Replica): void {
    const { clock, entries, facts, index, log, retention, limits } = this.#options;
    this.#replica = replica;
    this.#retention = new Retention({
      limits: retention,
      everyMs: limits.trimEveryMs,
      archiveAroundMs: limits.archiveAroundMs,
      clock,
      index,
      // Nothing waits for the repair of a damaged entry: a later look reads it again.
      log: { readRange: (first, last, bytesMax) => entries.tryReadRange(first, last, bytesMax) },
      replica,
      expiryTimeMs: () => this.#guard.expiryTimeMs,
      expiresUpTo: () => getTrimLimit(facts.current, log.clusterId),
    });
    // A crash may have left trimmed entries.
    this.#trimming.wake();
  }

  get #now(): ClockReading {
    return readClock(this.#options.clock);
  }

  /** See `ClockGuard.entryTimeMs`. */
  entryTimeMs(beforeMs: number): number {
    return this.#guard.entryTimeMs(this.#now, beforeMs);
  }

  /** See `ClockGuard.safeTimeMs`. */
  get safeTimeMs(): number | null {
    return this.#guard.safeTimeMs(this.#now);
  }

  /**
   * False while spans expire by age and this node does not know the clocks of a majority: a new leader may need a
   * quarter of a second for that. Until then it takes no spans, because its clock may be wrong.
   */
  get canTellTime(): boolean {
    return this.#options.retention.ageMs === null || this.#guard.isInformed(this.#now);
  }

  /** Called a few times a second. */
  look(): void {
    const { log, index, retention } = this.#options;
    // The log was trimmed, or a reader of trimmed entries has finished.
    if (log.compactor.hasTrimmed) this.#trimming.wake();
    const leads = this.#replica?.status.role === 'leader';
    const expiredMs = retentionStatus(retention, log).trimmedToMs ?? index.windows[0]?.timeMs ?? null;
    this.#guard.look(this.#now, leads ? { expiredMs } : null);
    this.#retention?.look().catch((error: unknown) => {
      // A read may fail because the node is stopping.
      if (!this.#stopped) this.#options.fatal(toError(error));
    });
  }

  /** What is wrong with the clocks; see `ClockGuard.alarm`. */
  get clockAlarm(): string | null {
    return this.#guard.alarm;
  }

  stop(): void {
    this.#stopped = true;
    this.#trimming.stop();
  }

  /** Resolves when nothing is deleted any more; after `stop`. */
  async idle(): Promise<void> {
    await this.#trimming.idle();
  }
}

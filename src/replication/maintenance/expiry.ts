/**
 * Coordinates data expiry on one node (docs/retention.md): the clock guard, the leader's trims, and the
 * deletion of trimmed entries.
 */
import { toError } from '../../common/errors.ts';
import type { Limits, RetentionLimits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { BackgroundJob } from '../../platform/background-job.ts';
import { type Clock, type ClockReading, readClock } from '../../platform/clock.ts';
import type { SpaceLevel } from '../../platform/disk-space.ts';
import { emptyLog, type LogIndex, type ReplicaId } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import type { Replica } from '../replica/replica.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import { getArchiveState, getTrimLimit, type LogMetadataTracker } from '../../store/log/log-metadata.ts';
import type { PackCatalog } from '../../store/packs/pack-catalog.ts';
import { ClockGuard } from './clock-guard.ts';
import { isErasureDue, TrimmedEntryDeleter } from './trimmed-entry-deleter.ts';
import { RetentionEnforcer, type RetentionEnforcerOptions } from './retention.ts';
import type { SizeCutoff } from './size-cutoff.ts';

/** The retention that the voters have agreed on. */
interface AgreedRetention extends Pick<RetentionEnforcerOptions, 'listSizeCutoffs'> {
  readonly retention: RetentionLimits;
}

export interface ExpiryCoordinatorOptions {
  readonly self: ReplicaId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: BlockLog;
  readonly packs: { readonly catalog: Pick<PackCatalog, 'estimateSavedBytes' | 'list' | 'totals'> };
  readonly logReader: Pick<LogReader, 'tryReadRange'>;
  readonly index: RetentionEnforcerOptions['index'] & { readonly isRebuilding: boolean };
  /** This node's flags, which may not be in force. */
  readonly retention: RetentionLimits;
  readonly hasArchive: boolean;
  readonly trimGuard: RetentionEnforcerOptions['trimGuard'];
  readonly limits: Pick<Limits, 'archiveMarginMs' | 'trimEveryMs' | 'clockToleranceMs'>;
  /** Provides each peer's last clock reading, or null if none has been accepted. */
  readonly peers: { getClockReading(replica: ReplicaId): ClockReading | null };
  readonly diskMonitor: { readonly level: SpaceLevel };
  readonly metadata: Pick<LogMetadataTracker, 'current'>;
  /** Stops the node after a failed write or a violated invariant (rule A5 in docs/protocol.md). */
  readonly fatal: (error: Error) => void;
}

export interface RetentionStatus extends RetentionLimits {
  /** The index of the last expired entry, or 0 if none has expired. */
  readonly trimmedTo: LogIndex;
  /** The time of that entry, or null if none has expired. */
  readonly trimmedToMs: number | null;
}

/** Returns this node's retention limits and how much of the log has expired. */
export function getRetentionStatus(retention: RetentionLimits, { base }: Pick<BlockLog, 'base'>): RetentionStatus {
  const trimmedTo = base?.position.index ?? emptyLog.index;
  return { ...retention, trimmedTo, trimmedToMs: trimmedTo === emptyLog.index ? null : (base?.timeMs ?? null) };
}

export class ExpiryCoordinator {
  readonly #options: ExpiryCoordinatorOptions;
  readonly #clockGuard: ClockGuard;
  readonly #deleter: TrimmedEntryDeleter;
  #replica: Replica | null = null;
  #agreed: AgreedRetention | null = null;
  #retentionEnforcer: RetentionEnforcer | null = null;
  #isStopped = false;

  constructor(options: ExpiryCoordinatorOptions) {
    const { self, clock, logger, log, peers, limits, diskMonitor, fatal } = options;
    this.#options = options;
    this.#clockGuard = new ClockGuard({
      self,
      getAgeMs: () => this.#agreed?.retention.ageMs ?? null,
      toleranceMs: limits.clockToleranceMs,
      logger,
      getConfiguration: () => this.#replica?.configuration.configuration ?? null,
      getClockReading: (replica) => peers.getClockReading(replica),
      getLogTimeMs: () => log.lastTimeMs,
    });
    this.#deleter = new TrimmedEntryDeleter({
      clock,
      logger,
      compactor: log.compactor,
      isLowOnSpace: () => diskMonitor.level !== 'ample',
      fatal,
    });
  }

  /** Called once the replica is running. */
  start(replica: Replica, packer: { readonly hasBacklog: boolean }, agreed: AgreedRetention): void {
    const { clock, logReader, index, log, limits } = this.#options;
    this.#replica = replica;
    this.#agreed = agreed;
    this.#retentionEnforcer = new RetentionEnforcer({
      getLimits: () => agreed.retention,
      listSizeCutoffs: (limitBytes) => agreed.listSizeCutoffs(limitBytes),
      trimIntervalMs: limits.trimEveryMs,
      archiveLookbackMs: limits.archiveMarginMs,
      clock,
      index,
      getSavedBytes: (window) => this.#options.packs.catalog.estimateSavedBytes(window),
      lastIndexAtStartup: log.last.index,
      hasPackingBacklog: () => packer.hasBacklog,
      // Do not wait for a corrupt entry to be repaired. A later poll reads it again.
      log: { readRange: (first, last, maxBytes) => logReader.tryReadRange(first, last, maxBytes) },
      replica,
      getExpiryTimeMs: () => this.#clockGuard.expiryTimeMs,
      trimGuard: this.#options.trimGuard,
      getTrimLimit: () => this.#trimLimit,
    });
    // A crash may have left trimmed entries on disk.
    this.#deleter.wake();
  }

  /** The limits that are in force or, where there is none, this node's flag, which may take effect at any time. */
  get expectedLimits(): RetentionLimits {
    const { retention: flags } = this.#options;
    const { ageMs, bytes } = this.#agreed?.retention ?? flags;
    return { ageMs: ageMs ?? flags.ageMs, bytes: bytes ?? flags.bytes };
  }

  /** What this node reports to the leader. Null without a size limit, and while the size of the log is unknown. */
  get sizeCutoff(): SizeCutoff | null {
    return this.#options.index.isRebuilding ? null : (this.#retentionEnforcer?.computeSizeCutoff() ?? null);
  }

  /** A leader with an archive trims nothing until it has recorded the start of archiving (rule J3). */
  get #trimLimit(): LogIndex {
    const { hasArchive, metadata, log } = this.#options;
    const isArchivingRecorded = getArchiveState(metadata.current, log.clusterId)?.holdsBack === true;
    return hasArchive && !isArchivingRecorded ? emptyLog.index : getTrimLimit(metadata.current, log.clusterId);
  }

  get #now(): ClockReading {
    return readClock(this.#options.clock);
  }

  /** Returns the timestamp for the next entry: this node's clock, clamped near the median of the voters' clocks. */
  computeEntryTimeMs(lastEntryMs: number): number {
    return this.#clockGuard.computeEntryTimeMs(this.#now, lastEntryMs);
  }

  /** A time that no minority of wrong clocks can advance, or null if no majority is known to agree. */
  get safeTimeMs(): number | null {
    return this.#clockGuard.computeSafeTimeMs(this.#now);
  }

  /**
   * False while age-based retention is enabled and a majority of the voters have not reported their clocks. A new
   * leader may wait half a second for them, and accepts no spans meanwhile, because its clock may be wrong.
   */
  get hasTrustedClock(): boolean {
    return this.expectedLimits.ageMs === null || this.#clockGuard.hasQuorumOfReadings(this.#now);
  }

  /** Called a few times per second on every node. */
  poll({ isPurgePending, canTrim }: { readonly isPurgePending: boolean; readonly canTrim: boolean }): void {
    const { log, packs, diskMonitor, index, retention } = this.#options;
    // Entries become deletable when the log is trimmed, or when a reader that had pinned trimmed entries finishes.
    const isUrgent = isPurgePending || diskMonitor.level !== 'ample';
    if (log.compactor.hasTrimmedEntries && (isUrgent || isErasureDue(packs.catalog, log.base?.position.index ?? 0)))
      this.#deleter.wake();
    const isLeader = this.#replica?.status.role === 'leader';
    const expiredThroughMs = getRetentionStatus(retention, log).trimmedToMs ?? index.windows[0]?.timeMs ?? null;
    this.#clockGuard.update(this.#now, isLeader ? { expiredThroughMs } : null);
    if (!canTrim) return;
    this.#retentionEnforcer?.poll().catch((error: unknown) => {
      // A read may fail because the node is stopping.
      if (!this.#isStopped) this.#options.fatal(toError(error));
    });
  }

  /** A description of the clock problem and its remedy, or null if there is none. */
  get clockAlarm(): string | null {
    return this.#clockGuard.alarm;
  }

  stop(): void {
    this.#isStopped = true;
    this.#deleter.job.stop();
  }

  /** Deletes trimmed entries from the disk. */
  get job(): BackgroundJob {
    return this.#deleter.job;
  }
}

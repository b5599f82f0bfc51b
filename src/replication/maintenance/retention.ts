/**
 * On the leader, finds expired entries and proposes a trim through index X, the last expired entry (rules E1, E3 in
 * docs/protocol.md). The trace index stores each run of consecutive entries as one unit, a window. Only whole windows
 * expire, so that the trace index loses the same entries as the log. A trace that straddles the boundary is partly
 * removed.
 *
 *   base < X <= applied
 *   by age:   all entries up to X are older than the limit, measured against the trusted time from clock-guard.ts
 *   by size:  X is the lowest window boundary such that the on-disk size of all later entries is within the limit, on
 *             this node or on another voter (size-cutoff.ts)
 *   archive:  X is at most the last archived entry (rule J3), and precedes the entries that the next archive file must
 *             reread (its lookback, rule J1)
 *   holds:    X precedes every block that has the only copy of spans under a legal hold (rule J10)
 *
 * - The newest window never expires by size, so that recently acknowledged spans remain readable.
 * - A restored log is not yet packed (rewritten as compressed columns), so it can be several times the size limit.
 *   Expiry by size waits until it is packed.
 * - As an exception, the archived prefix of the newest window may expire without the rest of that window, because an
 *   idle cluster might never start a later one.
 * - Nothing expires by age while the clock guard distrusts the wall clock. Expiry by size needs no clock.
 * - A trim that removes no block is not proposed. Otherwise an idle cluster would write trims indefinitely, each
 *   removing the previous one.
 */
import { isDeepStrictEqual } from 'node:util';
import { limits, type RetentionLimits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import type { Replica, ReplicaStatus } from '../replica/replica.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { WindowInfo } from '../../store/index/window-list.ts';
import { buildBase } from './build-base.ts';
import { hasBlockWithin } from './archive-lookback.ts';
import { findCommonCutoff, type SizeCutoff } from './size-cutoff.ts';

export interface TrimPermit {
  /** The last entry that may be trimmed. */
  readonly through: LogIndex;
  /** False once the legal holds may have changed. */
  readonly isCurrent: () => boolean;
}

/** Checks a trim against the legal holds. The archive implements it. */
export interface TrimGuard {
  checkTrim(endIndex: LogIndex): Promise<TrimPermit>;
}

export interface RetentionEnforcerOptions {
  /** `current` is null until the archive has installed its guard. Nothing is trimmed until then. */
  readonly trimGuard: { readonly current: TrimGuard | null };
  /** Returns the limits that are in force. */
  readonly getLimits: () => RetentionLimits;
  /** Returns the cutoffs of the other voters, or null if too few have reported one. */
  readonly listSizeCutoffs: (limitBytes: number) => readonly SizeCutoff[] | null;
  /** The minimum interval between trims. */
  readonly trimIntervalMs: number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly index: { readonly windows: readonly WindowInfo[] };
  /** Returns how much less space the entries of a window take on this node because they are packed. */
  readonly getSavedBytes: (window: WindowInfo) => number;
  /** The last entry of the log when this node started. */
  readonly lastIndexAtStartup: LogIndex;
  readonly hasPackingBacklog: () => boolean;
  /** Rejects with `NotInLogError` for entries that have been trimmed, and with `CorruptionError` for corrupt ones. */
  readonly log: { readRange(first: LogIndex, last: LogIndex, maxBytes: number): Promise<Entry[]> };
  readonly replica: Pick<Replica, 'base' | 'configuration'> & {
    readonly controlProposer: Pick<Replica['controlProposer'], 'proposeTrim'>;
    readonly status: Pick<ReplicaStatus, 'role' | 'applied' | 'formatLevel'>;
  };
  /** Returns the time against which age is measured, or null while the clock guard blocks expiry. */
  readonly getExpiryTimeMs: () => number | null;
  /** Returns the last entry that may expire. Later entries have not been archived yet. */
  readonly getTrimLimit: () => LogIndex;
  /** How far before its first entry the next archive file reads spans. See archive-lookback.ts. */
  readonly archiveLookbackMs: number;
}

export class RetentionEnforcer {
  readonly #options: RetentionEnforcerOptions;
  #isPolling = false;
  #proposedAtMs = -Infinity;
  /** Caches a positive result of `hasBlockWithin`: the archive file that follows this index needs a lookback. */
  #lookbackConfirmedAtIndex = emptyLog.index;

  constructor(options: RetentionEnforcerOptions) {
    this.#options = options;
  }

  /**
   * Called a few times per second. Does nothing unless this node is the leader and no earlier call is running. Resolves
   * with the end of the proposed trim, or null. Failed reads are retried by a later poll.
   */
  async poll(): Promise<LogIndex | null> {
    const retention = this.#options.getLimits();
    if ((retention.ageMs === null && retention.bytes === null) || this.#isPolling || !this.#isLeader) return null;
    this.#isPolling = true;
    try {
      return await this.#trimExpired(retention);
    } catch (error) {
      if (error instanceof NotInLogError || error instanceof CorruptionError || error instanceof DiskError) return null;
      // The node may be stopping, with its log already closed.
      if (!this.#isLeader) return null;
      throw error;
    } finally {
      this.#isPolling = false;
    }
  }

  get #isLeader(): boolean {
    return this.#options.replica.status.role === 'leader';
  }

  get #baseIndex(): LogIndex {
    return this.#options.replica.base.position.index;
  }

  get #windows(): readonly WindowInfo[] {
    const baseIndex = this.#baseIndex;
    const { applied } = this.#options.replica.status;
    return this.#options.index.windows.filter(({ last }) => last > baseIndex && last <= applied);
  }

  /** Returns the entries that exceed the size limit on this node, or null if there is no such limit. */
  computeSizeCutoff(): SizeCutoff | null {
    const { bytes } = this.#options.getLimits();
    if (bytes === null) return null;
    const through = asIndex(this.#findOversized(this.#windows, bytes));
    return { limitBytes: bytes, through, applied: this.#options.replica.status.applied };
  }

  async #trimExpired(retention: RetentionLimits): Promise<LogIndex | null> {
    const { clock, getLimits } = this.#options;
    const baseIndex = this.#baseIndex;
    const windows = this.#windows;
    const expiredThrough = Math.max(
      this.#findExpiredByAge(windows, retention),
      this.#findExpiredBySize(windows, retention),
    );
    if (expiredThrough <= baseIndex || clock.monotonicMs() - this.#proposedAtMs < this.#options.trimIntervalMs)
      return null;
    const endIndex = await this.#limitToArchived(expiredThrough, windows);
    const guard = this.#options.trimGuard.current;
    if (guard === null || endIndex <= baseIndex || !(await this.#wouldRemoveBlock(asIndex(endIndex)))) return null;
    const permit = await guard.checkTrim(asIndex(endIndex));
    // A new leader may apply a longer retention while it reads the log.
    const isCurrent = (): boolean => permit.isCurrent() && isDeepStrictEqual(getLimits(), retention);
    if (permit.through >= endIndex) return this.#proposeTrim(asIndex(endIndex), isCurrent);
    const window = windows.findLast(({ last }) => last <= permit.through);
    return window && (await this.#wouldRemoveBlock(window.last)) ? this.#proposeTrim(window.last, isCurrent) : null;
  }

  /**
   * Returns the last entry up to `expiredThrough` that is archived and outside the lookback of the next archive file,
   * or 0 if there is none.
   */
  async #limitToArchived(expiredThrough: number, windows: readonly WindowInfo[]): Promise<number> {
    const { archiveLookbackMs, log, replica } = this.#options;
    const archivedThrough = this.#options.getTrimLimit();
    const endIndex = Math.min(expiredThrough, archivedThrough);
    if (archivedThrough === noTrimLimit || endIndex <= this.#baseIndex) return endIndex;
    if (this.#lookbackConfirmedAtIndex !== archivedThrough) {
      const read = (first: LogIndex, last: LogIndex): Promise<Entry[]> => log.readRange(first, last, lookbackReadBytes);
      const firstUnarchived = asIndex(archivedThrough + 1);
      const hasLookback = await hasBlockWithin(firstUnarchived, replica.status.applied, archiveLookbackMs, read);
      if (hasLookback === false) return endIndex;
      if (hasLookback === true) this.#lookbackConfirmedAtIndex = archivedThrough;
    }
    const newestMs = windows.findLast(({ last }) => last <= archivedThrough)?.timeMs ?? 0;
    const lookbackStartMs = newestMs - archiveLookbackMs;
    return windows.findLast(({ last, timeMs }) => last <= endIndex && timeMs <= lookbackStartMs)?.last ?? 0;
  }

  /** Returns the end of the newest window that is too old, or 0 if there is none. */
  #findExpiredByAge(windows: readonly WindowInfo[], { ageMs }: RetentionLimits): number {
    const nowMs = ageMs === null ? null : this.#options.getExpiryTimeMs();
    if (ageMs === null || nowMs === null) return 0;
    return windows.findLast(({ timeMs }) => timeMs < nowMs - ageMs)?.last ?? 0;
  }

  /** Returns the end of the newest window that exceeds the size limit on every voter, or 0 if there is none. */
  #findExpiredBySize(windows: readonly WindowInfo[], { bytes }: RetentionLimits): number {
    const cutoffs = bytes === null ? null : this.#options.listSizeCutoffs(bytes);
    if (bytes === null || cutoffs === null) return 0;
    const through = Math.min(this.#findOversized(windows, bytes), findCommonCutoff(cutoffs, windows));
    return windows.findLast(({ last }) => last <= through)?.last ?? 0;
  }

  /**
   * Sums window sizes from newest to oldest, and returns the end of the window at which the sum exceeds the limit, or 0
   * if it never does. The newest window is exempt.
   */
  #findOversized(windows: readonly WindowInfo[], bytes: number): number {
    let totalBytes = 0;
    for (const [newerWindowCount, window] of windows.toReversed().entries()) {
      totalBytes += window.bytes - this.#options.getSavedBytes(window);
      if (totalBytes > bytes && newerWindowCount > 0) return this.#isPackingPending(windows, bytes) ? 0 : window.last;
    }
    return 0;
  }

  /**
   * Whether the entries that this node started with exceed the limit by themselves, and are still being packed. The
   * wait also ends if the newer entries exceed the limit, so that slow packing cannot make the log grow without bound.
   */
  #isPackingPending(windows: readonly WindowInfo[], limitBytes: number): boolean {
    const { getSavedBytes, lastIndexAtStartup, hasPackingBacklog } = this.#options;
    let [initialBytes, newerBytes] = [0, 0];
    for (const window of windows) {
      const bytes = window.bytes - getSavedBytes(window);
      if (window.first <= lastIndexAtStartup) initialBytes += bytes;
      else newerBytes += bytes;
    }
    return initialBytes > limitBytes && newerBytes <= limitBytes && hasPackingBacklog();
  }

  /** Whether a trim up to `endIndex` would remove a block. A long range is assumed to contain one, and is not read. */
  async #wouldRemoveBlock(endIndex: LogIndex): Promise<boolean> {
    const first = asIndex(this.#baseIndex + 1);
    if (endIndex - first >= maxInspectedEntries) return true;
    for (let next = first; next <= endIndex;) {
      const entries = await this.#options.log.readRange(next, endIndex, limits.appendBytesMax);
      if (entries.some(({ kind }) => kind === 'block')) return true;
      next = asIndex(next + entries.length);
    }
    return false;
  }

  async #proposeTrim(endIndex: LogIndex, isCurrent: () => boolean): Promise<LogIndex | null> {
    const { clock, log, replica } = this.#options;
    const readRange = (first: LogIndex, last: LogIndex): Promise<Entry[]> => log.readRange(first, last, 0);
    const { base, configuration, status } = replica;
    const newBase = await buildBase(endIndex, { readRange, base, configuration, formatLevel: status.formatLevel });
    if (!isCurrent()) return null;
    if (!this.#isLeader || endIndex <= this.#baseIndex || replica.controlProposer.proposeTrim(newBase) !== 'appended')
      return null;
    this.#proposedAtMs = clock.monotonicMs();
    return endIndex;
  }
}

const maxInspectedEntries = 16;
const lookbackReadBytes = 4_096;
/** The value of `getTrimLimit` if there is no archive. */
const noTrimLimit = Number.MAX_SAFE_INTEGER;

/** Returns the limits on an index window's time span and size, so that whole windows expire promptly. */
export function computeWindowBounds(
  { ageMs, bytes }: RetentionLimits,
  minBytes: number = limits.retentionWindowBytesMin,
): { readonly windowMs: number; readonly windowBytes: number } {
  const { windowsPerRetentionLimit, retentionWindowMsMin } = limits;
  return {
    windowMs: ageMs === null ? Infinity : Math.max(retentionWindowMsMin, ageMs / windowsPerRetentionLimit),
    windowBytes: bytes === null ? Infinity : Math.max(minBytes, bytes / windowsPerRetentionLimit),
  };
}

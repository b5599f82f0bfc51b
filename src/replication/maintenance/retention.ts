/**
 * Finds expired entries, on the leader, and proposes a trim up to the last of them (rules E1, E3). Whole windows of the index
 * expire, so that the index loses the same entries as the log. A trace across the edge loses a part.
 *
 *   base < X <= applied
 *   by age:   all entries up to X are older than the age, by their time and the clock guard's
 *   by bytes: X is the first such end above which the entries are within the limit
 *   archive:  X is at most the entry up to which the log is archived (rule J3), without what the next file looks back at (J1)
 *
 * - The newest window never expires by bytes, so that spans acknowledged a moment ago can be read.
 * - Of the newest window, what is archived expires alone: in a quiet cluster, no later window would ever take it along.
 * - Without a time from the clock guard nothing expires by age. Expiry by bytes needs no clock.
 * - A trim that removes no block is not proposed: otherwise an idle cluster would write trims for ever, each to remove
 *   the last.
 */
import { limits, type RetentionLimits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import type { Replica, ReplicaStatus } from '../replica/replica.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { WindowInfo } from '../../store/index/window-list.ts';
import { baseAt } from './base-at.ts';
import { spansFollow } from './spans-follow.ts';

export interface RetentionOptions {
  readonly limits: RetentionLimits;
  /** A trim is proposed this often at most. */
  readonly everyMs: number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly index: { readonly windows: readonly WindowInfo[] };
  /** Rejects with `NotInLogError` for entries trimmed meanwhile; may wait for the repair of damaged ones. */
  readonly log: { readRange(first: LogIndex, last: LogIndex, bytesMax: number): Promise<Entry[]> };
  readonly replica: Pick<Replica, 'base' | 'configuration'> & {
    readonly control: Pick<Replica['control'], 'proposeTrim'>;
    readonly status: Pick<ReplicaStatus, 'role' | 'applied' | 'formatLevel'>;
  };
  /** The time that age is judged by; null: not now (the clock guard). */
  readonly expiryTimeMs: () => number | null;
  /** Nothing above this entry expires, because it is not in the archive yet. */
  readonly expiresUpTo: () => LogIndex;
  /** The next file of the archive looks back so far. */
  readonly archiveAroundMs: number;
}

export class Retention {
  readonly #options: RetentionOptions;
  #looking = false;
  #proposedAtMs = -Infinity;
  /** The file after this entry looks back. */
  #joinedAfter = emptyLog.index;

  constructor(options: RetentionOptions) {
    this.#options = options;
  }

  /**
   * Called a few times a second. Does nothing unless this node leads, or while an earlier call is under way. Resolves
   * with the end of the trim that it proposed, or null. A later look reads again what cannot be read now.
   */
  async look(): Promise<LogIndex | null> {
    const { ageMs, bytes } = this.#options.limits;
    if ((ageMs === null && bytes === null) || this.#looking || !this.#leads) return null;
    this.#looking = true;
    try {
      return await this.#look();
    } catch (error) {
      if (error instanceof NotInLogError || error instanceof CorruptionError || error instanceof DiskError) return null;
      // The node may be stopping, and its log is closed.
      if (!this.#leads) return null;
      throw error;
    } finally {
      this.#looking = false;
    }
  }

  get #leads(): boolean {
    return this.#options.replica.status.role === 'leader';
  }

  /** The log begins after this entry. */
  get #begins(): LogIndex {
    return this.#options.replica.base.position.index;
  }

  async #look(): Promise<LogIndex | null> {
    const { clock, index, replica } = this.#options;
    const begins = this.#begins;
    const { applied } = replica.status;
    const windows = index.windows.filter(({ last }) => last > begins && last <= applied);
    const due = Math.max(this.#byAge(windows), this.#byBytes(windows));
    if (due <= begins || clock.monotonicMs() - this.#proposedAtMs < this.#options.everyMs) return null;
    const end = await this.#archived(due, windows);
    return end <= begins ? null : this.#propose(asIndex(end));
  }

  /** The last entry up to `due` that is archived, and that the next file does not look back at; 0: none. */
  async #archived(due: number, windows: readonly WindowInfo[]): Promise<number> {
    const { archiveAroundMs, log, replica } = this.#options;
    const archivedTo = this.#options.expiresUpTo();
    const end = Math.min(due, archivedTo);
    if (archivedTo === noArchive || end <= this.#begins) return end;
    if (this.#joinedAfter !== archivedTo) {
      const read = (first: LogIndex, last: LogIndex): Promise<Entry[]> => log.readRange(first, last, fewBytes);
      const follow = await spansFollow(asIndex(archivedTo + 1), replica.status.applied, archiveAroundMs, read);
      if (follow === false) return end;
      if (follow === true) this.#joinedAfter = archivedTo;
    }
    const newestMs = windows.findLast(({ last }) => last <= archivedTo)?.timeMs ?? 0;
    return windows.findLast(({ last, timeMs }) => last <= end && timeMs <= newestMs - archiveAroundMs)?.last ?? 0;
  }

  /** The end of the newest window that is too old; 0: none. */
  #byAge(windows: readonly WindowInfo[]): number {
    const { ageMs } = this.#options.limits;
    const nowMs = ageMs === null ? null : this.#options.expiryTimeMs();
    if (ageMs === null || nowMs === null) return 0;
    return windows.findLast(({ timeMs }) => timeMs < nowMs - ageMs)?.last ?? 0;
  }

  /** The end of the newest window that, with all newer ones, exceeds the limit; 0: none. */
  #byBytes(windows: readonly WindowInfo[]): number {
    const { bytes } = this.#options.limits;
    if (bytes === null) return 0;
    let sum = 0;
    for (const [above, window] of windows.toReversed().entries()) {
      sum += window.bytes;
      if (sum > bytes && above > 0) return window.last;
    }
    return 0;
  }

  /** Whether a trim up to `end` removes a block. Many entries always do, so only a few are read. */
  async #takesBlock(end: LogIndex): Promise<boolean> {
    const first = asIndex(this.#begins + 1);
    if (end - first >= fewEntries) return true;
    for (let next = first; next <= end;) {
      const entries = await this.#options.log.readRange(next, end, limits.appendBytesMax);
      if (entries.some(({ kind }) => kind === 'block')) return true;
      next = asIndex(next + entries.length);
    }
    return false;
  }

  async #propose(end: LogIndex): Promise<LogIndex | null> {
    const { clock, log, replica } = this.#options;
    const read = async (index: LogIndex): Promise<Entry> => {
      const [entry] = await log.readRange(index, index, 0);
      if (entry === undefined) throw new NotInLogError(`entry ${index} is not in the log any more`);
      return entry;
    };
    if (!(await this.#takesBlock(end))) return null;
    const { base, configuration, status } = replica;
    const proposed = await baseAt(end, { read, base, configuration, formatLevel: status.formatLevel });
    if (!this.#leads || end <= this.#begins || replica.control.proposeTrim(proposed) !== 'appended') return null;
    this.#proposedAtMs = clock.monotonicMs();
    return end;
  }
}

const fewEntries = 16;
const fewBytes = 4_096;
/** `expiresUpTo` without an archive. */
const noArchive = Number.MAX_SAFE_INTEGER;

/** Bounds for a window of the index, so that whole windows expire in time. */
export function windowBounds(
  { ageMs, bytes }: RetentionLimits,
  bytesMin: number = limits.retentionWindowBytesMin,
): { readonly windowMs: number; readonly windowBytes: number } {
  const { retentionWindows, retentionWindowMsMin } = limits;
  return {
    windowMs: ageMs === null ? Infinity : Math.max(retentionWindowMsMin, ageMs / retentionWindows),
    windowBytes: bytes === null ? Infinity : Math.max(bytesMin, bytes / retentionWindows),
  };
}

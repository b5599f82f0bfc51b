/**
 * Decides when this node packs which entries (section P of docs/protocol.md). Each node packs independently, so pack
 * boundaries can differ between nodes.
 *
 *   log base < packed entries <= min(commit index in the hard state, last entry covered by the flushed trace index)
 *
 * - An index window becomes eligible when its last entry is `packAfterMs` old. The newest eligible entries wait until
 *   they amount to half of `packRoundBytes`, or for another `packAfterMs`.
 * - A gap between packs, left by a purge, a repair or a trim, is packed again at once.
 * - A failure to build or verify a pack stops packing until the node restarts. A disk write error stops the node
 *   (rule A5), unless the disk is merely full. Other failures, including a worker's crash, are retried.
 */
import type { Limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { Backoff } from '../../platform/backoff.ts';
import type { SpaceLevel } from '../../platform/disk-space.ts';
import type { Platform } from '../../platform/platform.ts';
import type { AppendOutline } from '../../raft/message.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import type { WindowInfo } from '../../store/index/window-list.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { HardStateFile } from '../../store/log/hard-state.ts';
import type { PackTotals } from '../../store/packs/pack-catalog.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { mergeAdjacent } from '../../store/packs/pack-store.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { BackgroundRunner } from './background-runner.ts';
import { packRange, type PackRoundDeps, PackWriterError } from './pack-round.ts';
import { ReceivedPacks } from './received-packs.ts';

export interface PackerOptions extends Pick<PackRoundDeps, 'logReader' | 'isUnpurged' | 'segments'> {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor' | 'compute' | 'isCpuContended'>;
  readonly logger: Logger;
  readonly limits: Limits;
  /** The age at which entries are packed, or null if packing is off. */
  readonly packAfterMs: number | null;
  readonly log: Pick<BlockLog, 'base' | 'last' | 'compactor'>;
  readonly packs: PackedLogStore;
  readonly hardState: Pick<HardStateFile, 'state'>;
  readonly index: { readonly windows: readonly WindowInfo[]; readonly flushedIndex: LogIndex };
  readonly diskMonitor: { readonly level: SpaceLevel };
  readonly barrier: { readonly isClosed: boolean };
  /** Makes the commit index durable. */
  readonly recordCommit: () => Promise<void>;
  /** Whether this node is still being added to the cluster. */
  readonly isLearner: () => boolean;
}

export interface PackingStatus extends PackTotals {
  /** `waiting` means that the upgrade barrier is closed. `failed` lasts until the node restarts. */
  readonly state: 'off' | 'waiting' | 'on' | 'failed';
  readonly afterMs: number | null;
  /** The estimated size of the entries that are old enough to be packed, but are not packed yet. */
  readonly pendingBytes: number;
  /** The error that stopped packing, or that the last attempt ended with. Null if there is none. */
  readonly error: string | null;
}

/** A range that is old enough to be packed. */
interface PendingRange extends EntryRange {
  /** Whether to pack the range now, instead of waiting for more entries. */
  readonly isDue: boolean;
  /** Whether to also pack the trailing entries that do not fill a pack. */
  readonly includesPartialRun: boolean;
}

/** The delay before the packer retries the entries that it could not pack. */
const blockedRetryMs = 10_000;
/** Bounds the wait for a block to be purged, because a corrupt entry in its index window can prevent the purge. */
const maxPurgeWaitMs = 60_000;
const maxRetryDelayMs = 60_000;

export class Packer {
  readonly job: BackgroundJob;
  readonly #options: PackerOptions;
  readonly #runner: BackgroundRunner;
  readonly #receivedPacks: ReceivedPacks;
  #pendingBytes = 0;
  /** The entries that could not be packed since `#blockedAtMs`. */
  readonly #blockedIndexes = new Set<LogIndex>();
  #blockedAtMs = 0;
  /** When a round first stopped at each block that is still unpurged. */
  readonly #purgeWaitStartsMs = new Map<LogIndex, number>();
  #lastError: Error | null = null;
  #waiterCount = 0;

  constructor(options: PackerOptions) {
    const { platform, logger, isLearner, packs, diskMonitor, limits } = options;
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'packing',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to pack log entries; will retry',
      backoff: new Backoff(limits.packPollMs, maxRetryDelayMs),
      isPermanent: (error) => error instanceof PackWriterError,
      onError: (error) => this.#recordFailure(error),
      onStop: () => this.#runner.stop(),
    });
    this.#receivedPacks = new ReceivedPacks(platform.clock);
    const isUrgent = (): boolean =>
      this.#waiterCount > 0 || packs.hasGarbageWaiters || diskMonitor.level !== 'ample' || isLearner();
    this.#runner = new BackgroundRunner({
      platform,
      getLastLogIndex: () => options.log.last.index,
      // Ignore contention once the backlog is large. On a machine that is always busy, the backlog would otherwise keep
      // growing until the disk is low on space.
      isCpuContended: () => this.#pendingBytes <= limits.packDeferredBytesMax && platform.isCpuContended?.() === true,
      isUrgent,
    });
  }

  get status(): PackingStatus {
    const { packs, packAfterMs } = this.#options;
    const { totals } = packs.catalog;
    const error = this.#lastError?.message ?? null;
    return { state: this.#state, afterMs: packAfterMs, ...totals, pendingBytes: this.#pendingBytes, error };
  }

  /** Whether entries are due to be packed, and nothing is known to prevent it. */
  get hasBacklog(): boolean {
    const { platform, packAfterMs, index, diskMonitor } = this.#options;
    if (this.#state !== 'on' || this.#lastError !== null || diskMonitor.level === 'reserve') return false;
    // Old entries that were just indexed become due with the next flush. Skip the newest window, which may never be
    // closed and flushed.
    const unflushed = index.windows.slice(0, -1).find(({ last }) => last > index.flushedIndex);
    if (unflushed !== undefined && platform.clock.nowMs() - unflushed.timeMs >= (packAfterMs ?? Infinity)) return true;
    return this.#plan().some(({ isDue }) => isDue);
  }

  get #state(): PackingStatus['state'] {
    if (this.#options.packAfterMs === null) return 'off';
    if (this.#lastError instanceof PackWriterError) return 'failed';
    return this.#options.barrier.isClosed ? 'waiting' : 'on';
  }

  /**
   * Whether to drop an append with old blocks, so that a node that is catching up packs as fast as it receives
   * (rule P5). The leader resends the blocks. A voter is throttled only when its disk is low on space, because the
   * quorum may need it.
   */
  shouldDrop({ entries }: AppendOutline): boolean {
    const { platform, limits, packAfterMs, diskMonitor, isLearner } = this.#options;
    if (packAfterMs === null || !this.job.isRunning || this.#lastError !== null) return false;
    const isLowOnSpace = diskMonitor.level !== 'ample';
    if (!isLowOnSpace && !isLearner()) return false;
    if (this.#pendingBytes <= (isLowOnSpace ? limits.packRoundBytes : limits.packBacklogBytesMax)) return false;
    const cutoffMs = platform.clock.nowMs() - packAfterMs;
    return entries.some(({ kind, timeMs }) => kind === 'block' && timeMs <= cutoffMs);
  }

  /** Caches a pack from the leader for later installation, if its entries are old enough to be packed (rule P6). */
  offerPack(record: Uint8Array, entries: readonly Entry[]): void {
    const { platform, packAfterMs } = this.#options;
    const ageMs = Math.abs(platform.clock.nowMs() - (entries.at(-1)?.timeMs ?? 0));
    if (this.#state === 'on' && ageMs >= (packAfterMs ?? Infinity)) this.#receivedPacks.add(record, entries);
  }

  #discardObsoletePacks(): void {
    const { log, packs } = this.#options;
    const baseIndex = log.base?.position.index ?? emptyLog.index;
    this.#receivedPacks.deleteWhere(
      ({ first, last }) => this.#state !== 'on' || first <= baseIndex || packs.catalog.list(first, last).length > 0,
    );
  }

  /** Called several times per second. */
  poll(): void {
    if (!this.job.takeTurn()) return;
    // Keep `#pendingBytes` current during a long round.
    if (this.job.isRunning) this.#plan();
    else void this.job.run(() => this.#run());
  }

  /** Resolves once the gaps between packs have been packed again, as far as that is possible now. Never rejects. */
  async repackGaps(): Promise<void> {
    if (this.#options.packs.catalog.last === emptyLog.index && !this.#options.packs.hasGarbage) return;
    this.#waiterCount += 1;
    try {
      await this.job.idle();
      await this.job.run(() => this.#run());
    } finally {
      this.#waiterCount -= 1;
    }
  }

  async #run(): Promise<void> {
    const { packs, diskMonitor } = this.#options;
    while (!this.job.isStopped) {
      this.#discardObsoletePacks();
      if (packs.hasGarbage) await packs.collectGarbage();
      const range = this.#plan().find(({ isDue }) => isDue);
      if (range === undefined || this.#state !== 'on' || diskMonitor.level === 'reserve') break;
      const isBetweenPacks = range.first <= packs.catalog.last;
      if (!(await this.#pack(range))) break;
      // A stale error would disable `shouldDrop` and `hasBacklog` until the whole backlog is packed.
      this.#clearFailure();
      // A caller of `repackGaps` needs only the gaps, and the remaining backlog can take hours.
      if (this.#waiterCount > 0 && !isBetweenPacks) break;
    }
    this.#clearFailure();
  }

  #clearFailure(): void {
    if (this.#state === 'failed') return;
    this.#lastError = null;
    this.job.recordSuccess();
  }

  /** Returns the ranges that are old enough, in log order, and updates `#pendingBytes`. */
  #plan(): PendingRange[] {
    const { platform, limits, packAfterMs, log, packs, index } = this.#options;
    this.#pendingBytes = 0;
    if (packAfterMs === null) return [];
    if (platform.clock.monotonicMs() - this.#blockedAtMs >= blockedRetryMs) this.#blockedIndexes.clear();
    const { windows, flushedIndex } = index;
    const nowMs = platform.clock.nowMs();
    // Clock skew can put a timestamp days into the future, and later entries inherit it (rule E3). Use the absolute
    // difference, so that packing does not stall until that time.
    const getAgeMs = (window: WindowInfo | undefined): number => Math.abs(nowMs - (window?.timeMs ?? 0));
    const last =
      windows.findLast((window) => window.last <= flushedIndex && getAgeMs(window) >= packAfterMs)?.last ?? 0;
    return packs.catalog.listGaps((log.base?.position.index ?? Infinity) + 1, last).flatMap((gap) => {
      const gapWindows = windows.filter((window) => window.last >= gap.first && window.first <= gap.last);
      const bytes = gapWindows.reduce((sum, window) => sum + estimateOverlapBytes(window, gap), 0);
      this.#pendingBytes += bytes;
      const isOverdue = gap.last < last || getAgeMs(gapWindows[0]) >= 2 * packAfterMs;
      const isDue = isOverdue || bytes >= limits.packRoundBytes / 2;
      return splitAround(gap, this.#blockedIndexes).map((part) => ({
        ...part,
        isDue,
        includesPartialRun: isOverdue || part.last < gap.last,
      }));
    });
  }

  /** Runs one round. Resolves with false if it made no progress. */
  async #pack(range: PendingRange): Promise<boolean> {
    const { platform, log, packs, hardState, recordCommit } = this.#options;
    if ((hardState.state?.commit ?? 0) < range.last) await recordCommit();
    const last = asIndex(Math.min(range.last, hardState.state?.commit ?? 0));
    if (last < range.first) return false;
    const deps = {
      ...this.#options,
      codec: platform.codec,
      concurrency: platform.compute.workerCount,
      runner: this.#runner,
      receivedPacks: this.#receivedPacks,
    };
    const round = await packRange({ first: range.first, last }, range.includesPartialRun, deps);
    const { installed, blockedIndex } = round;
    // Wait for a block that is about to be purged. Any other blocked entry must not hold up the entries after it.
    const isExcluded = blockedIndex !== null && (round.isCorrupt || !this.#shouldWaitForPurge(blockedIndex));
    if (isExcluded) {
      if (this.#blockedIndexes.size === 0) this.#blockedAtMs = platform.clock.monotonicMs();
      this.#blockedIndexes.add(blockedIndex);
    }
    for (const packed of mergeAdjacent(installed.filter(({ state }) => state === 'packed'))) {
      // Include the adjacent earlier packs, in case a crash kept a previous round from compacting their range.
      const skipped = packs.catalog.list(0, packed.first).findLast(({ state }) => state === 'skipped');
      const first = Math.max(skipped?.last ?? 0, packs.catalog.listGaps(0, packed.first).at(-1)?.last ?? 0) + 1;
      if (!this.job.isStopped) await log.compactor.compactRange(asIndex(first), packed.last);
    }
    return installed.length > 0 || isExcluded;
  }

  #shouldWaitForPurge(block: LogIndex): boolean {
    const { platform, isUnpurged } = this.#options;
    const startsMs = this.#purgeWaitStartsMs;
    for (const index of startsMs.keys()) if (!isUnpurged(index)) startsMs.delete(index);
    if (!isUnpurged(block)) return false;
    const nowMs = platform.clock.monotonicMs();
    const startMs = startsMs.getOrInsertComputed(block, () => nowMs);
    return nowMs - startMs < maxPurgeWaitMs;
  }

  #recordFailure(error: Error): void {
    if (this.#lastError instanceof PackWriterError) return;
    this.#lastError = error;
    const { logger } = this.#options;
    if (error instanceof PackWriterError)
      logger.error(
        { error: error.message },
        'a pack failed verification, so packing has stopped until this node restarts; no data was lost. Check the disk, or report this as a bug',
      );
  }
}

/** Assumes that the entries of a window have equal sizes. */
const estimateOverlapBytes = (window: WindowInfo, { first, last }: EntryRange): number =>
  Math.round(
    (window.bytes * (Math.min(last, window.last) - Math.max(first, window.first) + 1)) /
      (window.last - window.first + 1),
  );

/** Returns the parts of a range that remain without the excluded entries. */
function splitAround({ first, last }: EntryRange, excluded: ReadonlySet<LogIndex>): EntryRange[] {
  const cuts = [...excluded].filter((index) => index >= first && index <= last).toSorted((a, b) => a - b);
  return [...cuts, last + 1]
    .map((cut, position) => ({ first: asIndex((cuts[position - 1] ?? first - 1) + 1), last: asIndex(cut - 1) }))
    .filter((part) => part.first <= part.last);
}

/**
 * Purges deleted traces from this node's files. Reads already hide them, and this removes their bytes. Each node purges
 * independently: the rewritten block depends only on the original and on the log's tombstone (`erase`) entries, so all
 * nodes get the same result (rule J7 in docs/protocol.md).
 *
 *   find affected blocks -> rewrite them -> rebuild their index windows -> compact the old versions out of LevelDB
 *
 * - The hash chain is preserved, because entry headers do not change (`withPurgedPayload`).
 * - A pack with an affected block is unpacked first, and packed again afterward. Only a few are unpacked at a time.
 * - A deleted trace can reappear, resent by a client or by a node that has not purged it, so the purger keeps checking.
 * - A block is listed in the on-disk purge record before it is rewritten, and stays listed until its old version is
 *   compacted away, so a purge that a crash interrupts is completed after the restart.
 * - The record's `cleanTo` is the purge watermark: the files hold no trace that was deleted up to that entry,
 *   and neither does the segment cache.
 */
import { BackgroundJob } from '../../platform/background-job.ts';
import { Backoff } from '../../platform/backoff.ts';
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { SpaceLevel } from '../../platform/disk-space.ts';
import { createMutex } from '../../platform/semaphore.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import { removeTraces } from '../../store/blocks/trace-removal.ts';
import type { TombstoneSet } from '../../store/tombstone-set.ts';
import type { TraceIndexer } from '../../store/index/trace-indexer.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { LogCompactor } from '../../store/log/log-compactor.ts';
import type { PurgeRecord } from '../../store/log/purge-record.ts';
import { withPurgedPayload } from '../../store/log/entry.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import type { SegmentCache } from '../../store/segments/segment-cache.ts';
import { type PurgeStatus, unknownPurgeStatus } from '../transport/transport.ts';
import type { Packer } from './packer.ts';

export interface TracePurgerOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor' | 'compute'>;
  readonly logger: Logger;
  readonly log: Pick<BlockLog, 'base'> & {
    readonly compactor: Pick<
      LogCompactor,
      | 'hasDeletedThrough'
      | 'hasReplacedEntries'
      | 'compactReplacedEntries'
      | 'compactRange'
      | 'readPurgeRecord'
      | 'writePurgeRecord'
    >;
  };
  readonly logReader: Pick<LogReader, 'readStoredEntry' | 'rewrite'>;
  readonly packs: Pick<PackedLogStore, 'catalog' | 'unpack' | 'eraseDroppedPacks'>;
  readonly segments: Pick<SegmentCache, 'discardDeleted'>;
  /** Ends the long queries whose tables may hold deleted data. */
  readonly filteredLog?: { notifyPurgeListeners(): void };
  readonly diskMonitor: { readonly level: SpaceLevel };
  readonly packer: Pick<Packer, 'repackGaps'>;
  readonly index: Pick<TraceIndexer, 'applied' | 'purgeTraces' | 'endPurge' | 'compactDroppedWindows'>;
  readonly tombstones: TombstoneSet;
  /** The local log. Its blocks are deleted once they are replicated, so they need not be rewritten. */
  readonly localLog: {
    readonly lastIndex: LogIndex | null;
    readonly isBacklogUnknown: boolean;
    isPurgedThrough(index: LogIndex): boolean;
    compactTrimmedEntries(): Promise<boolean>;
  };
  /** The blocks that the trace index lists for deleted traces, in ascending order. */
  readonly unpurgedBlocks: {
    readonly isEmpty: boolean;
    listBlocks(): Promise<readonly LogIndex[]>;
    markPurged(block: LogIndex): void;
  };
}

/**
 * Data that may contain deleted traces, and that will be removed entirely rather than rewritten. `tombstoneIndex` is
 * the index of the latest `erase` entry when this data was identified.
 */
interface PendingRemoval {
  readonly tombstoneIndex: LogIndex;
  /**
   * The last expired entry. Null while blocks remain to be purged, because they can expire and leave the trace index
   * before the purge reaches them.
   */
  baseIndex: LogIndex | null;
  /** The end of the local log. Null until that log is open, which may be never. */
  localLogEndIndex: LogIndex | null;
}

const maxActiveStallMs = 60_000;
const emptyPurgeRecord: PurgeRecord = { cleanTo: emptyLog.index, sinceMs: 0, blocks: [] };

export class TracePurger {
  readonly job: BackgroundJob;
  readonly #options: TracePurgerOptions;
  readonly #sleeper: Sleeper;
  #purgeRecord: PurgeRecord | null = null;
  #status = unknownPurgeStatus;
  #pendingRemoval: PendingRemoval | null = null;
  /** Held during a batch or a pause. It is fair, so consecutive pauses cannot starve the purge. */
  readonly #withBatchLock = createMutex();
  #endPause: () => void = () => undefined;
  /** When the pending purge was first noticed, or last made progress. Null if none is pending. */
  #progressAtMs: number | null = null;

  constructor(options: TracePurgerOptions) {
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'purge',
      clock: options.platform.clock,
      logger: options.logger,
      failureMessage: 'failed to purge deleted traces from disk; they remain hidden and the purge will be retried',
      backoff: new Backoff(limits.purgePollMs, limits.summaryRetryMs),
      onStop: () => {
        this.#endPause();
        this.#sleeper.wake();
      },
    });
    this.#sleeper = new Sleeper(options.platform.clock);
  }

  get state(): PurgeStatus {
    const { log, unpurgedBlocks } = this.#options;
    return unpurgedBlocks.isEmpty && !log.compactor.hasReplacedEntries ? this.#status : unknownPurgeStatus;
  }

  /**
   * How long deleted traces have awaited a purge that makes no progress, or 0. Counting failures is not enough, because
   * a purge can also hang, be paused, or wait for other work.
   */
  get stalledMs(): number {
    return this.#progressAtMs === null ? 0 : this.#options.platform.clock.monotonicMs() - this.#progressAtMs;
  }

  /** Whether deleted traces await a purge, as of the last poll. */
  get isPending(): boolean {
    return this.#progressAtMs !== null;
  }

  /** Whether a purge is pending, and has not stalled. Work that would delay it can then wait. */
  get isActive(): boolean {
    return this.isPending && this.stalledMs < maxActiveStallMs;
  }

  /** Called several times per second, even while the purge cannot run. */
  poll({ canRun } = { canRun: true }): void {
    const { tombstones, platform } = this.#options;
    if (tombstones.isEmpty) return;
    if (this.state.cleanTo >= tombstones.newestIndex) this.#progressAtMs = null;
    else this.#progressAtMs ??= platform.clock.monotonicMs();
    if (canRun) this.job.poll(() => this.#run());
  }

  /** Waits for the current batch, and then changes no block or index window until the returned function is called. */
  pause(): Promise<() => void> {
    const started = Promise.withResolvers<() => void>();
    void this.#withBatchLock(async () => {
      const ended = Promise.withResolvers<void>();
      this.#endPause = ended.resolve;
      started.resolve(ended.resolve);
      if (!this.job.isStopped) await ended.promise;
    });
    return started.promise;
  }

  async #run(): Promise<void> {
    const { tombstones, index, log, localLog, unpurgedBlocks, platform, packs, packer } = this.#options;
    let record = (this.#purgeRecord ??= (await log.compactor.readPurgeRecord()) ?? emptyPurgeRecord);
    const { newestIndex: tombstoneIndex } = tombstones;
    // After a restart, the trace index can lag behind the tombstones, and may then miss affected blocks.
    const isIndexComplete = index.applied >= tombstoneIndex;
    if (this.#pendingRemoval?.tombstoneIndex !== tombstoneIndex)
      this.#pendingRemoval = { tombstoneIndex, baseIndex: null, localLogEndIndex: null };
    const pendingRemoval = this.#pendingRemoval;
    pendingRemoval.localLogEndIndex ??= localLog.lastIndex;
    const isLocalLogUnknown = localLog.isBacklogUnknown;
    /** Blocks that cannot be purged now, for example because they are corrupt. They do not delay the others. */
    const failedBlocks = new Map<LogIndex, Error>();
    for (;;) {
      const tombstoneIndexAtStart = tombstones.newestIndex;
      const unpurged = await unpurgedBlocks.listBlocks();
      if (this.job.isStopped) return;
      // The record lists every block that failed in an earlier run, which can be far more than one batch.
      const recorded = record.blocks.filter((block) => !failedBlocks.has(block));
      const oldestUnpurged = unpurged.slice(0, limits.purgeBatchBlocksMax + failedBlocks.size);
      const blocks = this.#selectBatch(
        [...new Set([...recorded, ...oldestUnpurged])].filter((block) => !failedBlocks.has(block)),
      );
      if (blocks.length === 0) break;
      const batch = new Set(blocks);
      const deferred = recorded.filter((block) => !batch.has(block));
      this.#status = unknownPurgeStatus;
      pendingRemoval.baseIndex = null;
      record = await this.#saveRecord({ ...record, blocks: [...failedBlocks.keys(), ...blocks, ...deferred] });
      const hasPackedBlock = blocks.some((block) => packs.catalog.find(block) !== null);
      await this.#withBatchLock(() => this.#purge(blocks, failedBlocks));
      if (this.job.isStopped) return;
      // Reset `cleanTo`, because previously purged traces may have reappeared.
      record = await this.#saveRecord({ ...emptyPurgeRecord, blocks: [...failedBlocks.keys(), ...deferred] });
      // If more traces were deleted in the meantime, these blocks may contain them and must be checked again.
      if (tombstones.newestIndex === tombstoneIndexAtStart)
        for (const block of blocks)
          if (hasIndexInRange(unpurged, block, block) && !failedBlocks.has(block)) unpurgedBlocks.markPurged(block);
      // Newer deletions must not mask a block that keeps failing. Such a block is retried first in each run.
      if (failedBlocks.size === 0) this.#progressAtMs = platform.clock.monotonicMs();
      if (hasPackedBlock) await packer.repackGaps();
    }
    index.endPurge();
    const [failure] = failedBlocks.values();
    if (failure !== undefined) throw failure;
    // Truncated entries can also contain deleted traces.
    await log.compactor.compactReplacedEntries();
    if (!isIndexComplete) return;
    pendingRemoval.baseIndex ??= log.base?.position.index ?? emptyLog.index;
    if (
      !log.compactor.hasDeletedThrough(pendingRemoval.baseIndex) ||
      isLocalLogUnknown ||
      !localLog.isPurgedThrough(pendingRemoval.localLogEndIndex ?? emptyLog.index)
    )
      return;
    if (record.cleanTo < tombstoneIndex) {
      if (platform.compute.isWarmingUp === true) return;
      if (!(await index.compactDroppedWindows())) return;
      // A crash may have occurred between deleting the expired entries and compacting them.
      if (pendingRemoval.baseIndex > emptyLog.index)
        await log.compactor.compactRange(emptyLog.index, pendingRemoval.baseIndex);
      await packs.eraseDroppedPacks();
      if (!(await localLog.compactTrimmedEntries())) return;
      await platform.executor.run(this.#options.segments.discardDeleted(tombstones));
      this.#options.filteredLog?.notifyPurgeListeners();
      await platform.compute.reset();
      record = await this.#saveRecord({ cleanTo: tombstoneIndex, sinceMs: platform.clock.nowMs(), blocks: [] });
      this.#progressAtMs = null;
    }
    this.#status = { cleanTo: record.cleanTo, sinceMs: record.sinceMs };
  }

  /** Returns the first blocks, up to `purgeBatchBlocksMax` of them in up to `purgeBatchPacksMax` packs. */
  #selectBatch(blocks: readonly LogIndex[]): readonly LogIndex[] {
    // Packing pauses below the disk's reserve watermark, so a batch that fills the disk that far would stay unpacked.
    const maxPackCount = this.#options.diskMonitor.level === 'low' ? 1 : limits.purgeBatchPacksMax;
    const packs = new Set<object>();
    return blocks.slice(0, limits.purgeBatchBlocksMax).filter((block) => {
      const pack = this.#options.packs.catalog.find(block);
      return (pack === null ? packs : packs.add(pack)).size <= maxPackCount;
    });
  }

  async #saveRecord(record: PurgeRecord): Promise<PurgeRecord> {
    await this.#options.log.compactor.writePurgeRecord(record);
    this.#purgeRecord = record;
    return record;
  }

  /** Purges `blocks`, and adds those that fail to `failedBlocks`. */
  async #purge(blocks: readonly LogIndex[], failedBlocks: Map<LogIndex, Error>): Promise<void> {
    const { index, log } = this.#options;
    for (const block of this.#filterUnexpired(blocks)) {
      if (this.job.isStopped) return;
      await this.#rewrite(block).catch((error: unknown) => failedBlocks.set(block, toError(error)));
    }
    const rewrittenBlocks = blocks.filter((block) => !failedBlocks.has(block));
    const unreadableBlocks = await index.purgeTraces(rewrittenBlocks);
    for (const [block, error] of unreadableBlocks) failedBlocks.set(block, error);
    for (const [first, last] of groupNearbyBlocks(this.#filterUnexpired(rewrittenBlocks))) {
      if (this.job.isStopped) return;
      await log.compactor.compactRange(first, last).catch((error: unknown) => {
        for (const block of rewrittenBlocks)
          if (block >= first && block <= last) failedBlocks.set(block, toError(error));
      });
      await this.#sleeper.sleep(limits.summaryPauseMs);
    }
  }

  /** Omits expired blocks, which are not rewritten because they will be deleted soon. */
  #filterUnexpired(blocks: readonly LogIndex[]): readonly LogIndex[] {
    const { index: baseIndex } = this.#options.log.base?.position ?? emptyLog;
    return blocks.filter((block) => block > baseIndex);
  }

  async #rewrite(block: LogIndex): Promise<void> {
    const { logReader, tombstones, platform, packs, diskMonitor } = this.#options;
    const entry = await logReader.readStoredEntry(block);
    if (entry === null) throw new Error(`entry ${block} has not been written to disk yet`);
    const { newestIndex } = tombstones;
    // Use a snapshot, so that no deletion newer than the block's purge watermark (`cleanTo`) is applied to it.
    const snapshot = tombstones.asOf(newestIndex);
    const payload = await platform.executor.run(removeTraces(entry.payload, snapshot, platform.codec));
    if (payload === entry.payload) return;
    // Unpacked entries take several times the space, and stay that way while packing is off.
    if (packs.catalog.find(block) !== null && diskMonitor.level === 'reserve')
      throw new Error('the disk is too full to unpack the entries with deleted traces: free some space');
    // The rewrite would also unpack, but would treat a failed read as a failed write, which stops the node.
    await packs.unpack(block);
    await logReader.rewrite(withPurgedPayload(entry, payload, newestIndex));
  }
}

/**
 * The maximum length of one compaction range. Compacting each block separately would rewrite the same neighboring
 * entries repeatedly.
 */
const maxCompactionEntries = 64;

/** Groups nearby blocks into ranges. */
function groupNearbyBlocks(blocks: readonly LogIndex[]): [first: LogIndex, last: LogIndex][] {
  const ranges: [first: LogIndex, last: LogIndex][] = [];
  for (const block of blocks.toSorted((a, b) => a - b)) {
    const range = ranges.at(-1);
    if (range !== undefined && block < range[0] + maxCompactionEntries) range[1] = block;
    else ranges.push([block, block]);
  }
  return ranges;
}

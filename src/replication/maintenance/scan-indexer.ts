/**
 * Builds the scan index of every pack that lacks one, newest first, and verifies indexes for the scrub (rules P8 and P9
 * in docs/protocol.md). This one path covers new packs, packs from other nodes or earlier versions, and packs whose
 * index is corrupt. Queries read the pack itself until then, so nothing waits for an index.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { KiB, MiB } from '../../common/units.ts';
import { Backoff } from '../../platform/backoff.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import { minFormatLevelForScanIndex } from '../../raft/format-level.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import { allIndexParts, type BuiltScanIndex, encodeIndexRecords } from '../../store/packs/scan-index-records.ts';
import { buildScanIndexTask, verifyScanIndexTask } from '../../store/segments/scan-index-builder.ts';
import { BackgroundRunner } from './background-runner.ts';
import type { DiskSpaceMonitor } from './disk-space-monitor.ts';
import type { PackerOptions } from './packer.ts';

export interface ScanIndexerOptions extends Pick<
  PackerOptions,
  'platform' | 'limits' | 'log' | 'packs' | 'hardState' | 'isLearner' | 'recordCommitAndFormatLevel'
> {
  readonly logger: Logger;
  readonly diskMonitor: Pick<DiskSpaceMonitor, 'status'>;
  /** Returns the format level that this node knows to be committed. */
  readonly getFormatLevel: () => number;
}

/** The number of indexes that share one synced write. */
const packsPerRound = 16;
const maxRetryDelayMs = 60_000;
/**
 * Recomputing an index costs as much as building it, so a token bucket of pack bytes limits that to about 2% of a core.
 * For the other packs of a pass, only the checksums of the index are verified.
 */
const recomputation = { bytesPerMs: (128 * KiB) / 1_000, burstBytes: 2 * MiB };

export class ScanIndexer {
  readonly #options: ScanIndexerOptions;
  readonly #runner: BackgroundRunner;
  readonly #backoff: Backoff;
  /** A pack that cannot be indexed must not hold up the others. */
  readonly #retryTimesMs = new WeakMap<PackInfo, number>();
  #activeRun: Promise<void> | null = null;
  #polledAtMs = -Infinity;
  /** The time at which the token bucket is empty. */
  #bucketEmptyAtMs = -Infinity;
  #isStopped = false;

  constructor(options: ScanIndexerOptions) {
    const { platform, limits, log } = options;
    this.#options = options;
    this.#backoff = new Backoff(limits.packPollMs, maxRetryDelayMs);
    this.#runner = new BackgroundRunner({
      platform,
      getLastLogIndex: () => log.last.index,
      isCpuContended: () => platform.isCpuContended?.() === true,
      isUrgent: () => false,
    });
  }

  /** Called several times per second. */
  poll(): void {
    const { platform, logger } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (this.#activeRun !== null || nowMs - this.#polledAtMs < this.#backoff.delayMs) return;
    this.#polledAtMs = nowMs;
    this.#activeRun = this.#run()
      .catch((error: unknown) => {
        this.#backoff.nextDelayMs();
        if (!this.#isStopped)
          logger.warn({ error: toError(error).message }, 'failed to store scan indexes; will retry');
      })
      .finally(() => (this.#activeRun = null));
  }

  async #run(): Promise<void> {
    const { platform, packs, hardState, recordCommitAndFormatLevel } = this.#options;
    for (let round = this.#planRound(); round.length > 0; round = this.#planRound()) {
      // An older binary would leave the index behind when it erases a pack.
      if ((hardState.state?.formatLevelWritten ?? 0) < minFormatLevelForScanIndex)
        await recordCommitAndFormatLevel(minFormatLevelForScanIndex);
      const built: BuiltScanIndex[] = [];
      while (round.length > 0 && !this.#isStopped) {
        const batch = round.splice(0, platform.compute.workerCount);
        for (const index of await Promise.all(batch.map((info) => this.#build(info))))
          if (index !== null) built.push(index);
      }
      if (built.length > 0 && !this.#isStopped) await packs.installIndexes(built);
      this.#backoff.reset();
    }
  }

  /** Indexing would delay a learner's promotion, and must not take a disk to the mark at which it rejects spans. */
  #planRound(): PackInfo[] {
    const { platform, packs, diskMonitor, isLearner, getFormatLevel } = this.#options;
    const { totalBytes, freeBytes, lowMarkBytes } = diskMonitor.status;
    if (this.#isStopped || (totalBytes > 0 && freeBytes < 2 * lowMarkBytes) || isLearner()) return [];
    if (getFormatLevel() < minFormatLevelForScanIndex) return [];
    const nowMs = platform.clock.monotonicMs();
    return packs.catalog
      .listUnindexed()
      .filter((info) => (this.#retryTimesMs.get(info) ?? nowMs) <= nowMs)
      .take(packsPerRound)
      .toArray();
  }

  /** Resolves with null after a failure. The scrub repairs a corrupt pack. */
  async #build(info: PackInfo): Promise<BuiltScanIndex | null> {
    const { platform, packs, limits, logger } = this.#options;
    const { generation } = platform.compute;
    try {
      const record = await packs.packStore.readVerifiedRecord(info);
      return encodeIndexRecords(info, record, await this.#runner.runTask(buildScanIndexTask, record, generation));
    } catch (error) {
      if (this.#isStopped || !packs.catalog.has(info)) return null;
      if (!this.#retryTimesMs.has(info))
        logger.warn(
          { first: info.first, last: info.last, error: toError(error).message },
          'failed to build a scan index; will retry',
        );
      const delayMs = error instanceof WorkerCrashError ? limits.packPollMs : maxRetryDelayMs;
      this.#retryTimesMs.set(info, platform.clock.monotonicMs() + delayMs);
      return null;
    }
  }

  /** Resolves with false if the pack's index is corrupt or wrong. It is then out of use until it has been rebuilt. */
  async verify(info: PackInfo): Promise<boolean> {
    const { platform, packs, logger } = this.#options;
    const { first, last, scanIndex } = info;
    if (scanIndex === undefined) return true;
    const { generation } = platform.compute;
    const parts = await packs.readIndexParts([info], allIndexParts);
    if (!packs.catalog.has(info)) return true;
    if (!parts.every((part) => part !== null)) {
      logger.warn({ first, last }, 'log scrub found a corrupt scan index; rebuilding it');
      return false;
    }
    const record = this.#takeTokens(info.bytes) ? await packs.readIntactPack(info) : null;
    if (record === null || !packs.catalog.has(info)) return true;
    const isCorrect = await platform.compute
      .run(verifyScanIndexTask, { record, parts }, { generation })
      .catch((error: unknown) => {
        // The pack is then one of those whose checksums alone are verified in this pass.
        if (error instanceof WorkerCrashError) return true;
        throw error;
      });
    if (isCorrect) return true;
    logger.error(
      { first, last },
      'scan index does not match its pack, so queries may have missed spans; rebuilding it. Please report this bug',
    );
    if (!this.#isStopped) await packs.discardIndex(info);
    return false;
  }

  #takeTokens(bytes: number): boolean {
    const { bytesPerMs, burstBytes } = recomputation;
    const nowMs = this.#options.platform.clock.monotonicMs();
    if (this.#bucketEmptyAtMs > nowMs) return false;
    this.#bucketEmptyAtMs = Math.max(this.#bucketEmptyAtMs, nowMs - burstBytes / bytesPerMs) + bytes / bytesPerMs;
    return true;
  }

  stop(): void {
    this.#isStopped = true;
    this.#runner.stop();
  }

  /** After `stop`, resolves once no indexing is in progress. */
  async idle(): Promise<void> {
    await this.#activeRun;
  }
}

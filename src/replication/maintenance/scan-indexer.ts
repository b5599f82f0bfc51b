/**
 * Builds the scan index of every pack that lacks one, newest first, and verifies indexes for the scrub (rules P8 and P9
 * in docs/protocol.md). This one path covers new packs, packs from other nodes or earlier versions, and packs whose
 * index is corrupt. Queries read the pack itself until then, so nothing waits for an index.
 */
import { toError } from '../../common/errors.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { Backoff } from '../../platform/backoff.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import { allIndexParts, type BuiltScanIndex, encodeIndexRecords } from '../../store/packs/scan-index-records.ts';
import { getUint32 } from '../../store/record.ts';
import { buildScanIndexTask, verifyScanIndexTask } from '../../store/segments/scan-index-builder.ts';
import type { BackgroundRunner } from './background-runner.ts';
import {
  canBuildIndexes,
  createIndexingRunner,
  type IndexerOptions,
  maxRetryDelayMs,
  passIfCrashed,
  recordIndexFormatLevel,
  VerificationBudget,
} from './indexing.ts';

/** The number of indexes that share one synced write. */
const packsPerRound = 16;

export class ScanIndexer {
  readonly job: BackgroundJob;
  readonly #options: IndexerOptions;
  readonly #runner: BackgroundRunner;
  /** A pack that cannot be indexed must not hold up the others. */
  readonly #retryTimesMs = new WeakMap<PackInfo, number>();
  readonly #verificationBudget: VerificationBudget;

  constructor(options: IndexerOptions) {
    const { platform, logger, limits } = options;
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'scan-indexing',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to build a scan index; will retry',
      backoff: new Backoff(limits.packPollMs, maxRetryDelayMs),
      onStop: () => this.#runner.stop(),
    });
    this.#runner = createIndexingRunner(options);
    this.#verificationBudget = new VerificationBudget(platform.clock);
  }

  /** Called several times per second. */
  poll(): void {
    this.job.poll(() => this.#run());
  }

  async #run(): Promise<void> {
    const { platform, packs } = this.#options;
    for (let round = this.#planRound(); round.length > 0; round = this.#planRound()) {
      await recordIndexFormatLevel(this.#options);
      const built: BuiltScanIndex[] = [];
      while (round.length > 0 && !this.job.isStopped) {
        const batch = round.splice(0, platform.compute.workerCount);
        for (const index of await Promise.all(batch.map((info) => this.#build(info))))
          if (index !== null) built.push(index);
      }
      if (built.length > 0 && !this.job.isStopped) await packs.installIndexes(built);
      this.job.recordSuccess();
    }
  }

  #planRound(): PackInfo[] {
    const { platform, packs } = this.#options;
    if (this.job.isStopped || !canBuildIndexes(this.#options)) return [];
    const nowMs = platform.clock.monotonicMs();
    return packs.catalog
      .listUnindexed()
      .filter((info) => (this.#retryTimesMs.get(info) ?? nowMs) <= nowMs)
      .take(packsPerRound)
      .toArray();
  }

  /** Resolves with null after a failure. The scrub repairs a corrupt pack. */
  async #build(info: PackInfo): Promise<BuiltScanIndex | null> {
    const { platform, packs, limits } = this.#options;
    const { generation } = platform.compute;
    try {
      const record = await packs.packStore.readVerifiedRecord(info);
      const parts = await this.#runner.runTask(buildScanIndexTask, record, generation);
      return encodeIndexRecords(info, getUint32(record, 0), parts);
    } catch (error) {
      if (this.job.isStopped || !packs.catalog.has(info)) return null;
      this.job.reportFailure(toError(error), { first: info.first, last: info.last });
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
    const record = this.#verificationBudget.take(info.bytes) ? await packs.readIntactPack(info) : null;
    if (record === null || !packs.catalog.has(info)) return true;
    if (await platform.compute.run(verifyScanIndexTask, { record, parts }, { generation }).catch(passIfCrashed))
      return true;
    logger.error(
      { first, last },
      'scan index does not match its pack, so queries may have missed spans; rebuilding it. Please report this bug',
    );
    if (!this.job.isStopped) await packs.discardIndex(info);
    return false;
  }
}

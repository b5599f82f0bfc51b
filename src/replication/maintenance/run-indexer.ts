/**
 * Builds the missing indexes of runs of packs (rules P15 to P18 in docs/protocol.md). This one path covers new packs,
 * packs from other nodes, indexes in an earlier format, and those that a purge or corruption has removed. Queries read
 * the packs or the earlier index until then, so nothing waits for an index.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { Backoff } from '../../platform/backoff.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import { minFormatLevelForIndexing } from '../../raft/format-level.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { maxLogIndex } from '../../store/packs/pack-store.ts';
import { computeMaxRunBytes, measureDecodedBytes, planRuns } from '../../store/packs/run-planner.ts';
import { type BuiltRunIndex, encodeRunRecords, isCurrentFormat } from '../../store/packs/run-records.ts';
import { buildRunIndexTask } from '../../store/runs/run-builder.ts';
import { BackgroundRunner } from './background-runner.ts';
import type { DiskSpaceMonitor } from './disk-space-monitor.ts';
import { IndexSpace } from './index-space.ts';
import type { IngestMonitor } from './ingest-monitor.ts';
import type { PackerOptions } from './packer.ts';

export interface RunIndexerOptions extends Pick<
  PackerOptions,
  'platform' | 'limits' | 'log' | 'packs' | 'hardState' | 'isLearner'
> {
  readonly logger: Logger;
  readonly diskMonitor: Pick<DiskSpaceMonitor, 'status'>;
  readonly columnCacheBytes: number;
  readonly ingestMonitor: Pick<IngestMonitor, 'isIdle'>;
  /** A purge waits for the workers' tasks, and would drop many of the new runs again. */
  readonly isPurging: () => boolean;
}

/** The packs of a run, in log order. Never empty. */
type RunPacks = readonly PackInfo[];

/** Valid while its inputs are unchanged, so that an idle node does not plan at every poll. */
interface CachedPlan {
  readonly version: number;
  readonly isIdle: boolean;
  readonly isTrimmed: boolean;
  readonly runs: readonly RunPacks[];
}

const maxRetryDelayMs = 60_000;
/** A backlog of fewer packs, as after a purge, is not worth a log message. */
const minLoggedPacks = 256;
/** An index is usually about as large as its packs. Its real size is checked again before it is written. */
const expectedIndexShare = 2;

export class RunIndexer {
  readonly job: BackgroundJob;
  readonly #options: RunIndexerOptions;
  readonly #runner: BackgroundRunner;
  readonly #space: IndexSpace;
  /** A run that cannot be indexed must not hold up the others. */
  readonly #retryTimesMs = new WeakMap<PackInfo, number>();
  /** The catalog has only the stored size of a pack, which serves as an estimate until the pack has been read. */
  readonly #decodedBytes = new WeakMap<PackInfo, number>();
  #plan: CachedPlan | null = null;
  #hasLoggedBacklog = false;

  constructor(options: RunIndexerOptions) {
    const { platform, logger, limits, log } = options;
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'run-indexing',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to build a run index; will retry',
      backoff: new Backoff(limits.packPollMs, maxRetryDelayMs),
      onStop: () => this.#runner.stop(),
    });
    this.#runner = new BackgroundRunner({
      platform,
      getLastLogIndex: () => log.last.index,
      isCpuContended: () => platform.isCpuContended?.() === true,
      isUrgent: () => false,
    });
    this.#space = new IndexSpace(options.diskMonitor, logger);
  }

  /** The number of packs that are waiting for the index of their run. */
  get pendingPackCount(): number {
    return this.#plannedRuns.reduce((sum, { length }) => sum + length, 0);
  }

  get #maxRunBytes(): number {
    return computeMaxRunBytes(this.#options.columnCacheBytes);
  }

  readonly #getDecodedBytes = (info: PackInfo): number => this.#decodedBytes.get(info) ?? info.bytes;

  get #plannedRuns(): readonly RunPacks[] {
    const { packs, limits, log, ingestMonitor } = this.#options;
    const version = packs.catalog.version + packs.runs.version;
    const isIdle = ingestMonitor.isIdle();
    const isTrimmed = (log.base?.position.index ?? 0) > 0;
    if (this.#plan?.version !== version || this.#plan.isIdle !== isIdle || this.#plan.isTrimmed !== isTrimmed) {
      const sizes = {
        runPacks: limits.runPacks,
        maxRunBytes: this.#maxRunBytes,
        getDecodedBytes: this.#getDecodedBytes,
      };
      const runs = planRuns(packs.catalog, packs.runs, { ...sizes, isIdle, isTrimmed });
      this.#plan = { version, isIdle, isTrimmed, runs };
    }
    return this.#plan.runs;
  }

  /** Called several times per second. */
  poll(): void {
    this.job.poll(() => this.#run());
  }

  async #run(): Promise<void> {
    await this.#evict();
    for (let run = this.#findNextRun(); run !== undefined; run = this.#findNextRun()) {
      this.#logBacklog();
      const index = await this.#tryBuild(run);
      if (index === null || this.job.isStopped) continue;
      if (!this.#space.hasRoom(index.run.bytes)) return this.#postpone(run, maxRetryDelayMs);
      await this.#options.packs.installRunIndex(index);
      this.job.recordSuccess();
      this.#logBacklog();
    }
  }

  /** Gives up the oldest index while the disk is filling, because it must never keep a node from storing spans. */
  async #evict(): Promise<void> {
    const { packs, logger } = this.#options;
    if (!this.#space.needsEviction) return;
    const oldest = packs.runs.list(0, maxLogIndex).find(isCurrentFormat);
    if (oldest === undefined) return;
    await packs.discardRunIndex(oldest);
    await packs.collectGarbage();
    const { first, last, bytes } = oldest;
    logger.warn(
      { first, last, bytes },
      'disk space is running low; dropped the oldest run index to make room for spans',
    );
  }

  /** Indexing would delay a learner's promotion. */
  #findNextRun(): RunPacks | undefined {
    const { platform, isLearner, isPurging, hardState } = this.#options;
    // The level in the hard state keeps a binary that cannot read run indexes from opening the data directory.
    const formatLevel = hardState.state?.formatLevel ?? 0;
    if (this.job.isStopped || isLearner() || isPurging() || formatLevel < minFormatLevelForIndexing) return undefined;
    const nowMs = platform.clock.monotonicMs();
    const isDue = (info: PackInfo): boolean => (this.#retryTimesMs.get(info) ?? nowMs) <= nowMs;
    const run = this.#plannedRuns.find((packs) => packs.every(isDue));
    const packBytes = run?.reduce((sum, { bytes }) => sum + bytes, 0);
    return packBytes !== undefined && this.#space.hasRoom(expectedIndexShare * packBytes) ? run : undefined;
  }

  /** Resolves with null after a failure, or if the run must be planned again. The scrub repairs a corrupt pack. */
  async #tryBuild(run: RunPacks): Promise<BuiltRunIndex | null> {
    const { platform, packs, limits } = this.#options;
    const { generation } = platform.compute;
    try {
      const records = await this.#readPacks(run);
      return records && encodeRunRecords(run, await this.#runner.runTask(buildRunIndexTask, records, generation));
    } catch (error) {
      if (this.job.isStopped || !run.every((info) => packs.catalog.has(info))) return null;
      this.job.reportFailure(toError(error), toEntryRange(run));
      this.#postpone(run, error instanceof WorkerCrashError ? limits.packPollMs : maxRetryDelayMs);
      return null;
    }
  }

  /** Resolves with null, and discards the plan, if the packs turn out to be too large for one run. */
  async #readPacks(run: RunPacks): Promise<Uint8Array[] | null> {
    const { platform, packs } = this.#options;
    const hasEstimates = run.some((info) => !this.#decodedBytes.has(info));
    const records: Uint8Array[] = [];
    let decodedBytes = 0;
    for (const info of run) {
      const record = await packs.packStore.readVerifiedRecord(info);
      decodedBytes += this.#decodedBytes.getOrInsertComputed(info, () => measureDecodedBytes(record, platform.codec));
      records.push(record);
    }
    if (!hasEstimates || decodedBytes < this.#maxRunBytes) return records;
    this.#plan = null;
    return null;
  }

  #postpone(run: RunPacks, delayMs: number): void {
    for (const info of run) this.#retryTimesMs.set(info, this.#options.platform.clock.monotonicMs() + delayMs);
  }

  #logBacklog(): void {
    const { logger } = this.#options;
    const packs = this.pendingPackCount;
    if (this.#hasLoggedBacklog ? packs > 0 : packs < minLoggedPacks) return;
    this.#hasLoggedBacklog = packs > 0;
    if (packs > 0) logger.info({ packs }, 'building run indexes; queries are slower until they are complete');
    else logger.info({}, 'run indexes are complete');
  }
}

const toEntryRange = (run: RunPacks): EntryRange => ({
  first: (run[0] as PackInfo).first,
  last: (run.at(-1) as PackInfo).last,
});

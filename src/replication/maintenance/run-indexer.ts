/**
 * Builds the indexes of runs of packs, newest first, and verifies them for the scrub (rules P15 and P16 in
 * docs/protocol.md). This one path covers new packs, stores of earlier versions, and runs that a purge or corruption has
 * removed. Queries read the packs until then, so nothing waits for an index.
 */
import { toError } from '../../common/errors.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { Backoff } from '../../platform/backoff.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import { buildRunIndexTask, verifyRunIndexTask } from '../../store/runs/run-builder.ts';
import { planRuns } from '../../store/packs/run-planner.ts';
import { encodeRunRecords } from '../../store/packs/run-records.ts';
import type { IndexedRun } from '../../store/packs/run-store.ts';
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

export interface RunIndexerOptions extends IndexerOptions {
  /** A purge waits for the workers' tasks, and would drop many of the new runs again. */
  readonly isPurging: () => boolean;
}

/** A backlog of fewer packs, as after a purge, is not worth a log message. */
const minLoggedPacks = 256;

export class RunIndexer {
  readonly job: BackgroundJob;
  readonly #options: RunIndexerOptions;
  readonly #runner: BackgroundRunner;
  readonly #verificationBudget: VerificationBudget;
  /** Keyed by a pack of the run. A run that cannot be indexed must not hold up the others. */
  readonly #retryTimesMs = new WeakMap<PackInfo, number>();
  #plan: { readonly version: number; readonly runs: readonly PackInfo[][] } | null = null;
  #hasLoggedBacklog = false;

  constructor(options: RunIndexerOptions) {
    const { platform, logger, limits } = options;
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'run-indexing',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to build a run index; will retry',
      backoff: new Backoff(limits.packPollMs, maxRetryDelayMs),
      onStop: () => this.#runner.stop(),
    });
    this.#runner = createIndexingRunner(options);
    this.#verificationBudget = new VerificationBudget(platform.clock);
  }

  /** The number of packs that are waiting for the index of their run. */
  get pendingPackCount(): number {
    return this.#plannedRuns.reduce((sum, { length }) => sum + length, 0);
  }

  get #plannedRuns(): readonly PackInfo[][] {
    const { packs, limits } = this.#options;
    const version = packs.catalog.version + packs.runs.version;
    if (this.#plan?.version !== version) this.#plan = { version, runs: planRuns(packs.catalog, packs.runs, limits) };
    return this.#plan.runs;
  }

  /** Called several times per second. */
  poll(): void {
    this.job.poll(() => this.#run());
  }

  async #run(): Promise<void> {
    const { packs } = this.#options;
    for (let run = this.#findNextRun(); run !== null; run = this.#findNextRun()) {
      this.#logBacklog();
      await recordIndexFormatLevel(this.#options);
      // This frees most of the space that the new index takes.
      await packs.eraseIndexColumns(run);
      const chunks = await this.#build(run);
      if (chunks === null || this.job.isStopped) continue;
      await packs.installRunIndex(encodeRunRecords(run, chunks));
      this.job.recordSuccess();
      this.#logBacklog();
    }
  }

  #findNextRun(): readonly PackInfo[] | null {
    const { platform, isPurging } = this.#options;
    if (this.job.isStopped || !canBuildIndexes(this.#options) || isPurging()) return null;
    const nowMs = platform.clock.monotonicMs();
    const isDue = (info: PackInfo): boolean => (this.#retryTimesMs.get(info) ?? nowMs) <= nowMs;
    return this.#plannedRuns.find((run) => run.every(isDue)) ?? null;
  }

  #logBacklog(): void {
    const [{ logger }, packs] = [this.#options, this.pendingPackCount];
    if (this.#hasLoggedBacklog ? packs > 0 : packs < minLoggedPacks) return;
    this.#hasLoggedBacklog = packs > 0;
    if (packs > 0) logger.info({ packs }, 'building run indexes; queries are slower until they are complete');
    else logger.info({}, 'run indexes are complete');
  }

  /** Resolves with null after a failure. The scrub repairs a corrupt pack. */
  async #build(run: readonly PackInfo[]): Promise<Uint8Array[] | null> {
    const { platform, packs, limits } = this.#options;
    const { generation } = platform.compute;
    try {
      const records: Uint8Array[] = [];
      for (const info of run) records.push(await packs.packStore.readVerifiedRecord(info));
      return await this.#runner.runTask(buildRunIndexTask, records, generation);
    } catch (error) {
      if (this.job.isStopped || !run.every((info) => packs.catalog.has(info))) return null;
      this.job.reportFailure(toError(error), { first: run[0]?.first, last: run.at(-1)?.last });
      const delayMs = error instanceof WorkerCrashError ? limits.packPollMs : maxRetryDelayMs;
      for (const info of run) this.#retryTimesMs.set(info, platform.clock.monotonicMs() + delayMs);
      return null;
    }
  }

  /**
   * Verifies the run that starts with a pack, if there is one. Resolves with false if its index is corrupt or wrong. It
   * is then out of use until it has been rebuilt.
   */
  async verify(info: PackInfo): Promise<boolean> {
    const { platform, packs, logger } = this.#options;
    const [run] = packs.runs.list(info.first, info.first);
    if (run?.first !== info.first) return true;
    const [{ first, last }, { generation }, runPacks] = [run, platform.compute, packs.runs.listPacks(run)];
    const chunks = await packs.runs.read(run, listAllChunks(run));
    if (!runPacks.every((pack) => packs.catalog.has(pack))) return true;
    if (chunks === null) {
      logger.warn({ first, last }, 'log scrub found a corrupt run index; rebuilding it');
      return false;
    }
    if (!this.#verificationBudget.take(runPacks.reduce((sum, { bytes }) => sum + bytes, 0))) return true;
    const records: (Uint8Array | null)[] = [];
    for (const pack of runPacks) records.push(await packs.readIntactPack(pack));
    if (!records.every((record) => record !== null) || !packs.runs.has(run)) return true;
    if (await platform.compute.run(verifyRunIndexTask, { records, chunks }, { generation }).catch(passIfCrashed))
      return true;
    logger.error(
      { first, last },
      'run index does not match its packs, so queries may have missed spans; rebuilding it. Please report this bug',
    );
    if (!this.job.isStopped) await packs.discardRunIndex(run);
    return false;
  }
}

const listAllChunks = ({ chunkCount }: IndexedRun): number[] => Array.from({ length: chunkCount }, (_, chunk) => chunk);

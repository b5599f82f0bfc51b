/**
 * The loop that builds the missing indexes of one kind, and the check with which the scrub verifies them. This one path
 * covers new packs, packs from other nodes or earlier versions, and indexes that a purge or corruption has removed.
 * Queries read the packs until then, so nothing waits for an index.
 *
 * A *source* is the packs from which one index is derived: one for a scan index, and a run of them for a run index.
 * A *round* is the sources whose indexes are installed together.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { KiB, MiB } from '../../common/units.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { Backoff } from '../../platform/backoff.ts';
import type { Clock } from '../../platform/clock.ts';
import { type Task, WorkerCrashError } from '../../platform/compute.ts';
import { minFormatLevelForIndexing } from '../../raft/format-level.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { BackgroundRunner } from './background-runner.ts';
import type { DiskSpaceMonitor } from './disk-space-monitor.ts';
import type { PackerOptions } from './packer.ts';

export interface IndexerOptions extends Pick<
  PackerOptions,
  'platform' | 'limits' | 'log' | 'packs' | 'hardState' | 'isLearner' | 'recordCommitAndFormatLevel'
> {
  readonly logger: Logger;
  readonly diskMonitor: Pick<DiskSpaceMonitor, 'status'>;
  /** Returns the format level that this node knows to be committed. */
  readonly getFormatLevel: () => number;
}

export interface IndexKind {
  readonly jobName: string;
  readonly sourcesPerRound: number;
  /** The time after startup during which the scrub verifies only checksums. */
  readonly recomputeDelayMs: number;
  readonly messages: Readonly<Record<'buildFailed' | 'corrupt' | 'mismatch', string>>;
}

/** In log order, and never empty. */
export type IndexSource = readonly PackInfo[];

/** Runs a task on a worker. Rejects like `Compute.run`. */
export type RunTask = <Input, Output>(task: Task<Input, Output>, input: Input) => Promise<Output>;

/** An index on disk, as the scrub sees it. */
export interface StoredIndex {
  readonly source: IndexSource;
  /** An index that turns out to be `corrupt` is taken out of use. One that is `gone` was removed for another reason. */
  read(): Promise<Uint8Array[] | 'corrupt' | 'gone'>;
  isListed(): boolean;
  /** Recomputes the index from the records of its packs, and compares it with the result of `read`. */
  matches(records: readonly Uint8Array[], contents: readonly Uint8Array[], runTask: RunTask): Promise<boolean>;
  discard(): Promise<void>;
}

const maxRetryDelayMs = 60_000;

export abstract class Indexer<Built> {
  readonly job: BackgroundJob;
  readonly #options: IndexerOptions;
  readonly #kind: IndexKind;
  readonly #runner: BackgroundRunner;
  readonly #verificationBudget: VerificationBudget;
  /** A source that cannot be indexed must not hold up the others. */
  readonly #retryTimesMs = new WeakMap<PackInfo, number>();

  constructor(options: IndexerOptions, kind: IndexKind) {
    const { platform, logger, limits, log } = options;
    this.#options = options;
    this.#kind = kind;
    this.job = new BackgroundJob({
      name: kind.jobName,
      clock: platform.clock,
      logger,
      failureMessage: kind.messages.buildFailed,
      backoff: new Backoff(limits.packPollMs, maxRetryDelayMs),
      onStop: () => this.#runner.stop(),
    });
    this.#runner = new BackgroundRunner({
      platform,
      getLastLogIndex: () => log.last.index,
      isCpuContended: () => platform.isCpuContended?.() === true,
      isUrgent: () => false,
    });
    this.#verificationBudget = new VerificationBudget(platform.clock, kind.recomputeDelayMs);
  }

  /** Yields the sources to index, in the order in which to build them. */
  protected abstract plan(): IteratorObject<IndexSource>;

  /** Called before the indexes of a round are built. */
  protected prepare?(round: readonly IndexSource[]): Promise<void>;

  /** `records` has the verified bytes of each pack. */
  protected abstract build(source: IndexSource, records: readonly Uint8Array[], runTask: RunTask): Promise<Built>;

  protected abstract install(indexes: readonly Built[]): Promise<void>;

  /** Returns the index whose source starts with a pack, or null. */
  protected abstract findStored(info: PackInfo): StoredIndex | null;

  /** Called several times per second. */
  poll(): void {
    this.job.poll(() => this.#run());
  }

  async #run(): Promise<void> {
    for (let round = this.#planRound(); round.length > 0; round = this.#planRound()) {
      await this.#recordFormatLevel();
      await this.prepare?.(round);
      const indexes: Built[] = [];
      while (round.length > 0 && !this.job.isStopped) {
        const batch = round.splice(0, this.#options.platform.compute.workerCount);
        for (const index of await Promise.all(batch.map((source) => this.#tryBuild(source))))
          if (index !== null) indexes.push(index);
      }
      if (indexes.length === 0 || this.job.isStopped) continue;
      await this.install(indexes);
      this.job.recordSuccess();
    }
  }

  #planRound(): IndexSource[] {
    if (this.job.isStopped || !this.#canBuild()) return [];
    const nowMs = this.#options.platform.clock.monotonicMs();
    const isDue = (info: PackInfo): boolean => (this.#retryTimesMs.get(info) ?? nowMs) <= nowMs;
    return this.plan()
      .filter((source) => source.every(isDue))
      .take(this.#kind.sourcesPerRound)
      .toArray();
  }

  /** Indexing would delay a learner's promotion, and must not take a disk to the mark at which it rejects spans. */
  #canBuild(): boolean {
    const { diskMonitor, isLearner, getFormatLevel } = this.#options;
    const { totalBytes, freeBytes, lowMarkBytes } = diskMonitor.status;
    const isLowOnSpace = totalBytes > 0 && freeBytes < 2 * lowMarkBytes;
    return !isLowOnSpace && !isLearner() && getFormatLevel() >= minFormatLevelForIndexing;
  }

  /** Must precede the write of an index, because an older binary would leave it behind when it erases a pack. */
  async #recordFormatLevel(): Promise<void> {
    const { hardState, recordCommitAndFormatLevel } = this.#options;
    if ((hardState.state?.formatLevelWritten ?? 0) < minFormatLevelForIndexing)
      await recordCommitAndFormatLevel(minFormatLevelForIndexing);
  }

  /** Resolves with null after a failure. The scrub repairs a corrupt pack. */
  async #tryBuild(source: IndexSource): Promise<Built | null> {
    const { platform, packs, limits } = this.#options;
    const { generation } = platform.compute;
    try {
      const records: Uint8Array[] = [];
      for (const info of source) records.push(await packs.packStore.readVerifiedRecord(info));
      return await this.build(source, records, (task, input) => this.#runner.runTask(task, input, generation));
    } catch (error) {
      if (this.job.isStopped || !this.#hasPacks(source)) return null;
      this.job.reportFailure(toError(error), toEntryRange(source));
      const delayMs = error instanceof WorkerCrashError ? limits.packPollMs : maxRetryDelayMs;
      for (const info of source) this.#retryTimesMs.set(info, platform.clock.monotonicMs() + delayMs);
      return null;
    }
  }

  #hasPacks(source: IndexSource): boolean {
    return source.every((info) => this.#options.packs.catalog.has(info));
  }

  /**
   * Verifies the index whose source starts with a pack, if there is one. Resolves with false if it is corrupt or wrong.
   * It is then out of use until it has been rebuilt.
   */
  async verify(info: PackInfo): Promise<boolean> {
    const { platform, packs, logger } = this.#options;
    const index = this.findStored(info);
    if (index === null) return true;
    const { source } = index;
    const { generation } = platform.compute;
    const contents = await index.read();
    if (contents === 'gone' || !this.#hasPacks(source)) return true;
    if (contents === 'corrupt') {
      logger.warn(toEntryRange(source), this.#kind.messages.corrupt);
      return false;
    }
    if (!this.#verificationBudget.take(source.reduce((sum, { bytes }) => sum + bytes, 0))) return true;
    const records: (Uint8Array | null)[] = [];
    for (const pack of source) records.push(await packs.readIntactPack(pack));
    if (!records.every((record) => record !== null) || !index.isListed()) return true;
    const runTask: RunTask = (task, input) => platform.compute.run(task, input, { generation });
    if (await index.matches(records, contents, runTask).catch(passIfCrashed)) return true;
    logger.error(toEntryRange(source), this.#kind.messages.mismatch);
    if (!this.job.isStopped) await index.discard();
    return false;
  }
}

const toEntryRange = (source: IndexSource): EntryRange => ({
  first: (source[0] as PackInfo).first,
  last: (source.at(-1) as PackInfo).last,
});

const bytesPerMs = (128 * KiB) / 1_000;
const burstBytes = 2 * MiB;

/**
 * Recomputing an index costs as much as building it, so this token bucket of pack bytes limits that to 1 or 2% of a
 * core. For the other packs of a pass, the scrub verifies only the checksums of the index.
 */
class VerificationBudget {
  readonly #clock: Clock;
  readonly #startMs: number;
  #emptyAtMs = -Infinity;

  constructor(clock: Clock, delayMs: number) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs() + delayMs;
  }

  take(bytes: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#startMs || this.#emptyAtMs > nowMs) return false;
    this.#emptyAtMs = Math.max(this.#emptyAtMs, nowMs - burstBytes / bytesPerMs) + bytes / bytesPerMs;
    return true;
  }
}

/** After a crash of its worker, the index is one of those whose checksums alone are verified in this pass. */
function passIfCrashed(error: unknown): boolean {
  if (error instanceof WorkerCrashError) return true;
  throw error;
}

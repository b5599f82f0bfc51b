/**
 * Periodically rereads the whole log from disk at a low rate, to find corruption while other nodes still have intact
 * copies (rule F3 in docs/protocol.md). It also checks that the trace index finds each block through every trace in it
 * (rule F2). Corruption is repaired as for any other read: entries by `LogReader`, and the index by `TraceIndexer`.
 *
 * To avoid delaying other work, the scrub reads a limited number of bytes per tick, yields after each entry, and pauses
 * while writes are queued. The limit rises with the ingest rate, so that each entry is checked before it expires. The
 * trace index and block summaries cost much more to check than a checksum, so their checks stay at the minimum rate.
 *
 * A pass starts with the entries that are new since the previous one, and wraps around. Its position is not stored, so
 * the first pass starts at a random position: otherwise restarts would confine the scrub to the oldest entries.
 * That pass starts at once, so that a node that restarts more often than every `passDelayMs` is still scrubbed.
 *
 * A pack's checksum covers all of its entries, so the scrub rebuilds only a sample of them. It also verifies each
 * run index (rule P15).
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { hourMs, MiB } from '../../common/units.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import { DiskError } from '../../platform/disk-error.ts';
import { Sleeper } from '../../platform/timers.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { type BlockLog, NotInLogError } from '../../store/log/block-log.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { Summarizer } from '../../store/blocks/summarizer.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';

export interface ScrubberOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor' | 'random'>;
  readonly log: Pick<BlockLog, 'base'>;
  readonly logReader: Pick<LogReader, 'readStoredEntry'>;
  readonly packs: Pick<PackedLogStore, 'catalog' | 'openPack'>;
  /** Checks that the trace index lists this block for every trace in it. If it does not, the index repairs itself. */
  readonly index: { verifyBlock(block: LogIndex, traces: Iterable<Fingerprint>): Promise<boolean> };
  /** Each checks an index that is derived from a pack, and rebuilds it if it resolves with false. */
  readonly runIndexVerifier: { verify(info: PackInfo): Promise<boolean> };
  readonly logger: Logger;
  /** Returns the last entry that is committed and indexed. */
  readonly getAppliedIndex: () => LogIndex;
  /** Whether writes are queued, in which case the scrub pauses. */
  readonly isBusy: () => boolean;
  /** Returns the average size of the newest entries. */
  readonly getRecentEntryBytes: () => number;
  /** The minimum rate. 0 disables the scrub. */
  readonly bytesPerSecond: number;
  readonly passDelayMs: number;
}

/** Totals since startup: the number of entries and bytes that were checked, and of problems that were found. */
export interface ScrubStatus {
  readonly entries: number;
  readonly bytes: number;
  readonly findings: number;
  /** The wall-clock time at which the last pass finished, or null if none has. */
  readonly lastPassMs: number | null;
  /** The time since the start of the last complete pass, or since startup. 0 if the scrub is disabled. */
  readonly lagMs: number;
  /** The number of entries that were applied since startup, and expired during a pass before their first check. */
  readonly missedEntries: number;
}

export class Scrubber {
  readonly job: BackgroundJob;
  readonly #options: ScrubberOptions;
  readonly #sleeper: Sleeper;
  readonly #summarizer = new Summarizer();
  readonly #totals = { entries: 0, bytes: 0, findings: 0, missedEntries: 0 };
  /** The entries after this one have never been checked. */
  #checkedThrough = 0;
  #lagStartMs: number;

  private constructor(options: ScrubberOptions) {
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'scrub',
      clock: options.platform.clock,
      logger: options.logger,
      failureMessage: 'log scrub failed; will retry',
      onStop: () => this.#sleeper.wake(),
    });
    this.#sleeper = new Sleeper(options.platform.clock);
    this.#lagStartMs = options.platform.clock.monotonicMs();
  }

  static start(options: ScrubberOptions): Scrubber {
    const scrubber = new Scrubber(options);
    if (options.bytesPerSecond > 0) void scrubber.#run();
    return scrubber;
  }

  get status(): ScrubStatus {
    const { bytesPerSecond, platform } = this.#options;
    const lagMs = bytesPerSecond === 0 ? 0 : platform.clock.monotonicMs() - this.#lagStartMs;
    return { ...this.#totals, lastPassMs: this.job.status.lastSuccessMs, lagMs };
  }

  get #baseIndex(): number {
    return this.#options.log.base?.position.index ?? 0;
  }

  async #run(): Promise<void> {
    while (!this.job.isStopped) {
      const { failureCount } = this.job.status;
      await this.job.run(() => this.#runPass());
      await this.#waitForNextPass({ hasFailed: this.job.status.failureCount > failureCount });
    }
  }

  /**
   * Ends early if retention is so short that half of the log has been replaced in the meantime. It also ends after
   * `shortDelayMs` if the pass failed, or once most entries have never been checked, as on a new node.
   */
  async #waitForNextPass({ hasFailed }: { readonly hasFailed: boolean }): Promise<void> {
    const { getAppliedIndex, passDelayMs } = this.#options;
    const middleIndex = (this.#baseIndex + this.#checkedThrough) / 2;
    for (let waitedMs = 0; waitedMs < passDelayMs && !this.job.isStopped; waitedMs += delayPollMs) {
      const isMostlyUnchecked = this.#checkedThrough < (this.#baseIndex + getAppliedIndex()) / 2;
      if (waitedMs >= shortDelayMs && (hasFailed || isMostlyUnchecked)) return;
      await this.#sleeper.sleep(Math.min(passDelayMs - waitedMs, delayPollMs));
      if (this.#baseIndex > middleIndex && getAppliedIndex() > this.#checkedThrough) return;
    }
  }

  /** Scrubs every entry that was applied when the pass started, unless it is trimmed first. */
  async #runPass(): Promise<void> {
    const { getAppliedIndex, platform } = this.#options;
    const startMs = platform.clock.monotonicMs();
    const [baseIndex, lastIndex] = [this.#baseIndex, getAppliedIndex()];
    this.#checkedThrough = Math.max(this.#checkedThrough, baseIndex);
    let startIndex = this.#checkedThrough + 1;
    if (this.job.status.lastSuccessMs === null) {
      const startPointCount = Math.ceil((lastIndex - baseIndex) / startPointInterval);
      startIndex =
        baseIndex + 1 + (startPointCount > 1 ? platform.random.below(startPointCount) * startPointInterval : 0);
      this.#checkedThrough = lastIndex;
    }
    await this.#scrubRange(startIndex, lastIndex);
    await this.#scrubRange(baseIndex + 1, startIndex - 1);
    if (!this.job.isStopped) this.#lagStartMs = startMs;
  }

  async #scrubRange(firstIndex: number, lastIndex: number): Promise<void> {
    const { bytesPerSecond, getAppliedIndex, getRecentEntryBytes, isBusy, platform } = this.#options;
    const minBytesPerTick = (bytesPerSecond * limits.scrubTickMs) / 1_000;
    let [budgetBytes, indexBudgetBytes, previousApplied] = [0, 0, getAppliedIndex()];
    for (let nextIndex = firstIndex; nextIndex <= lastIndex && !this.job.isStopped;) {
      await this.#sleeper.sleep(limits.scrubTickMs);
      this.#countMissedEntries();
      if (isBusy()) continue;
      const ingestedBytes = (getAppliedIndex() - previousApplied) * (getRecentEntryBytes() + entryCostBytes);
      previousApplied = getAppliedIndex();
      // If a large entry exceeds the tick's budget, the following ticks read less.
      budgetBytes += Math.max(minBytesPerTick, ingestRateFactor * ingestedBytes);
      budgetBytes = Math.min(budgetBytes, Math.max(minBytesPerTick, maxBudgetBytes));
      indexBudgetBytes = Math.min(budgetBytes, indexBudgetBytes + minBytesPerTick);
      for (; budgetBytes > 0 && !isBusy() && !this.job.isStopped; nextIndex += 1) {
        this.#countMissedEntries();
        nextIndex = Math.max(nextIndex, this.#baseIndex + 1);
        if (nextIndex > lastIndex) return;
        const checksIndex = indexBudgetBytes > 0;
        const bytes = await this.#checkEntry(asIndex(nextIndex), checksIndex);
        budgetBytes -= bytes;
        if (checksIndex) indexBudgetBytes -= bytes;
        this.#checkedThrough = Math.max(this.#checkedThrough, nextIndex);
        await platform.executor.nextTurn();
      }
    }
  }

  #countMissedEntries(): void {
    const missedCount = Math.max(0, this.#baseIndex - this.#checkedThrough);
    this.#totals.missedEntries += missedCount;
    this.#checkedThrough += missedCount;
  }

  /** Resolves with the number of bytes to charge against the budget. */
  async #checkEntry(index: LogIndex, checksIndex: boolean): Promise<number> {
    const { logReader, logger } = this.#options;
    try {
      const packedBytes = await this.#checkPackedEntry(index, checksIndex);
      if (packedBytes !== null) return packedBytes + entryCostBytes;
      const entry = await logReader.readStoredEntry(index);
      if (entry === null || this.job.isStopped) return 0;
      this.#totals.entries += 1;
      this.#totals.bytes += entry.payload.length;
      if (checksIndex && !(await this.#verifyBlock(entry))) this.#totals.findings += 1;
      return entry.payload.length + entryCostBytes;
    } catch (error) {
      // The entry was trimmed in the meantime, and may already be deleted (rule D3).
      const isTrimmed = index <= this.#baseIndex;
      if (error instanceof NotInLogError || isTrimmed || this.job.isStopped) return entryCostBytes;
      if (!(error instanceof CorruptionError || error instanceof DiskError)) throw error;
      this.#totals.findings += 1;
      logger.warn({ index, error: error.message }, 'log scrub found a corrupt entry; repairing it from another node');
      return entryCostBytes;
    }
  }

  /**
   * Checks the trace index for an entry of an intact pack, and resolves with the entry's estimated size, or with null
   * if the entry must be read instead. Reading the first entry of a pack rereads the whole pack from disk.
   */
  async #checkPackedEntry(index: LogIndex, checksIndex: boolean): Promise<number | null> {
    const { packs } = this.#options;
    const info = packs.catalog.find(index);
    if (index === info?.first) if (!(await this.#options.runIndexVerifier.verify(info))) this.#totals.findings += 1;
    if (info === null || index === info.first || (checksIndex && index % summaryCheckInterval === 0)) return null;
    const pack = checksIndex ? await packs.openPack(index) : null;
    if (checksIndex && pack === null) return null;
    const block = pack && PackedBlock.open(pack, index);
    const bytes = Math.round(info.entryBytes / (info.last - info.first + 1));
    this.#totals.entries += 1;
    this.#totals.bytes += bytes;
    if (block !== null && !(await this.#options.index.verifyBlock(index, block.listFingerprints())))
      this.#totals.findings += 1;
    return bytes;
  }

  async #verifyBlock(entry: Entry): Promise<boolean> {
    if (entry.kind !== 'block') return true;
    const { index, platform, logger } = this.#options;
    const reader = new BlockReader(entry.payload, platform.codec);
    const shouldCheckSummary = entry.index % summaryCheckInterval === 0;
    if (shouldCheckSummary && !(await platform.executor.run(reader.verifySummary(this.#summarizer)))) {
      this.#totals.findings += 1;
      logger.error(
        { index: entry.index },
        'block summary does not match its spans, so searches may miss some of them; please report this bug unless a version before 1.0 wrote the block',
      );
    }
    return index.verifyBlock(entry.index, reader.fingerprints());
  }
}

/** The scrub reads this many times faster than data arrives, so it reaches an entry about halfway to its expiry. */
const ingestRateFactor = 1.5;
/** Limits the burst that follows a pause. */
const maxBudgetBytes = 64 * MiB;
const delayPollMs = 10_000;
const shortDelayMs = hourMs;
/** The first pass starts at a multiple of this many entries after the log's base. */
const startPointInterval = 1_024;
/** The scrub verifies the summary of every Nth block against its spans. */
const summaryCheckInterval = 16;
/** The fixed cost of reading an entry, expressed in bytes. */
const entryCostBytes = 1_024;

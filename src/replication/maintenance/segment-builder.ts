/**
 * Builds packs in memory as soon as enough entries have been applied, so that queries on recent spans read columns. The
 * packer later verifies and installs the same bytes (rule P7 in docs/protocol.md).
 *
 * This is only an optimization. It skips the entries that it cannot read.
 */
import { type Limits, limits as defaultLimits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import { BackgroundJob } from '../../platform/background-job.ts';
import type { Platform } from '../../platform/platform.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import type { WindowInfo } from '../../store/index/window-list.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { writePackTask } from '../../store/packs/pack-tasks.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { measureRawBytes, raftLogName, type SegmentCache, toBuiltSegment } from '../../store/segments/segment-cache.ts';
import { BackgroundRunner } from './background-runner.ts';
import { computeContentKey } from './received-packs.ts';

export interface SegmentBuilderOptions {
  readonly platform: Pick<Platform, 'clock' | 'codec' | 'executor' | 'compute' | 'isCpuContended'>;
  readonly logger: Logger;
  readonly limits: Pick<Limits, 'packRawBytesTarget' | 'packEntriesMax' | 'appendBytesMax'>;
  readonly packAfterMs: number | null;
  readonly log: Pick<BlockLog, 'base' | 'last'>;
  readonly logReader: Pick<LogReader, 'tryReadRange'>;
  readonly packs: Pick<PackedLogStore, 'catalog'>;
  readonly segments: SegmentCache;
  readonly index: { readonly applied: LogIndex; readonly windows: readonly WindowInfo[] };
  /** Whether the packer will install the packs. Otherwise, new ones replace the oldest. */
  readonly isPacking: () => boolean;
  /** Whether a block still has spans of deleted traces. */
  readonly isUnpurged: (index: LogIndex) => boolean;
}

export class SegmentBuilder {
  readonly job: BackgroundJob;
  readonly #options: SegmentBuilderOptions;
  readonly #runner: BackgroundRunner;
  /** The entries [first, next) belong to the next pack. Only their size is kept, until they fill it. */
  #run = { first: emptyLog.index, next: emptyLog.index, rawBytes: 0 };

  constructor(options: SegmentBuilderOptions) {
    const { platform, logger, log } = options;
    this.#options = options;
    this.job = new BackgroundJob({
      name: 'segment-building',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to build columns for recent spans; queries will build them on demand',
      onError: () => this.#startRun(asIndex(this.#run.next + 1)),
      onStop: () => this.#runner.stop(),
    });
    this.#runner = new BackgroundRunner({
      platform,
      getLastLogIndex: () => log.last.index,
      isCpuContended: () => platform.isCpuContended?.() === true,
      isUrgent: () => false,
    });
  }

  /** Called several times per second. */
  poll(): void {
    const { log, index, segments } = this.#options;
    segments.discardThrough(raftLogName, log.base?.position.index ?? emptyLog.index);
    if (this.#run.next <= index.applied) this.job.poll(() => this.#buildAll());
  }

  #startRun(first: LogIndex): void {
    this.#run = { first, next: first, rawBytes: 0 };
  }

  async #buildAll(): Promise<void> {
    const { segments, isPacking, isUnpurged } = this.#options;
    while (!this.job.isStopped && !(isPacking() && segments.isFullOfPreparedPacks)) {
      const first = this.#findFirstRecentEntry();
      if (first === null) return;
      if (first > this.#run.first) this.#startRun(first);
      const [{ purgeCount }, { generation }] = [segments, this.#runner];
      const entries = await this.#readFullRun();
      if (entries === null) return;
      this.#startRun(this.#run.next);
      if (entries.some(({ index }) => isUnpurged(index))) continue;
      const built = toBuiltSegment(await this.#runner.runTask(writePackTask, entries, generation), purgeCount);
      if (built.segment.first > this.#options.packs.catalog.last)
        segments.add(raftLogName, built, computeContentKey(entries));
    }
  }

  /** Older entries are left to the packer. Returns null while the index is being rebuilt. */
  #findFirstRecentEntry(): LogIndex | null {
    const { platform, packAfterMs, log, packs, index } = this.#options;
    const { windows } = index;
    if (windows.length === 0) return null;
    const cutoffMs = platform.clock.nowMs() - (packAfterMs ?? defaultLimits.packAfterMs);
    // The packer never takes the newest window before it is closed.
    const lastOld = windows.slice(0, -1).findLast(({ timeMs }) => timeMs <= cutoffMs)?.last ?? 0;
    return asIndex(Math.max(lastOld, packs.catalog.last, log.base?.position.index ?? 0) + 1);
  }

  /** Extends the run with applied entries. Resolves with all its entries once they fill a pack, and otherwise null. */
  async #readFullRun(): Promise<Entry[] | null> {
    const { platform, limits, logReader, index } = this.#options;
    const run = this.#run;
    const isFull = (): boolean =>
      run.rawBytes >= limits.packRawBytesTarget || run.next - run.first >= limits.packEntriesMax;
    const [firstNew, { applied }] = [run.next, index];
    const newEntries: Entry[] = [];
    while (!isFull() && run.next <= applied)
      for (const entry of await logReader.tryReadRange(run.next, applied, limits.appendBytesMax / 8)) {
        if (isFull()) break;
        newEntries.push(entry);
        run.rawBytes += measureRawBytes(entry, platform.codec);
        run.next = asIndex(entry.index + 1);
      }
    if (!isFull()) return null;
    const entries: Entry[] = [];
    while (run.first + entries.length < firstNew) {
      const next = asIndex(run.first + entries.length);
      entries.push(...(await logReader.tryReadRange(next, asIndex(firstNew - 1), limits.appendBytesMax)));
    }
    return [...entries, ...newEntries];
  }
}

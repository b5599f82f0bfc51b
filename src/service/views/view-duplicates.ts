/**
 * Supplies a read view with the duplicates in its logs (rule S7 in docs/protocol.md). Those of the Raft log are marked
 * in the background. A local block can duplicate spans of either log, and soon moves to the Raft log, so its marks are
 * computed when a query needs them, and are valid only for one state of the Raft log.
 */
import { limits } from '../../common/limits.ts';
import { createMutex, type Limiter } from '../../platform/semaphore.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { PinnedLog, ReadView, ViewDuplicates } from '../../query/read-view.ts';
import { openBlock } from '../../query/spans/block-cache.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { DuplicateMarker } from '../../replication/maintenance/duplicate-marker.ts';
import type { SpanTimes } from '../../store/blocks/block-summary.ts';
import { DuplicateFinder, type DuplicateSource } from '../../store/index/duplicate-finder.ts';
import { WindowDuplicates } from '../../store/index/duplicate-marks.ts';
import { listStartRanges } from '../../store/index/far-runs.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import { readEntryKeys, readPackedKeys } from '../../store/segments/span-keys.ts';

/** Returns a function that gives the time until which a view may wait for marks. All its waits share one budget. */
export function createMarkDeadline(clock: ReadView['clock'], readDeadlineMs: number): () => number {
  let deadlineMs: number | null = null;
  return () => {
    const nowMs = clock.monotonicMs();
    return (deadlineMs ??= nowMs + Math.min(limits.duplicateWaitMs, (readDeadlineMs - nowMs) / 2));
  };
}

interface RaftDuplicateOptions {
  readonly marker: Pick<DuplicateMarker, 'waitUntilMarked'>;
  readonly limiter: Limiter;
  readonly getDeadlineMs: () => number;
  /** Whether to wait even if many older windows are unmarked, as after an upgrade. */
  readonly awaitsBackfill: boolean;
  /** Returns the current base of the log. */
  readonly getBase: () => LogIndex;
}

/** Must be called as the log is pinned. */
export function createRaftDuplicateReader(
  { windows, afterIndex }: Log,
  { marker, limiter, getDeadlineMs, awaitsBackfill, getBase }: RaftDuplicateOptions,
): PinnedLog['readDuplicates'] {
  const markedWhenPinned = new Map<SearchableWindow['duplicates'], number>();
  for (const { duplicates, last } of windows)
    if (duplicates.markedThrough < last) markedWhenPinned.set(duplicates, duplicates.markedThrough);

  /** The marker does not search the entries that have expired since, but the view still counts them. */
  const mayCopyExpiredSpan = ({ times }: SearchableWindow): boolean => {
    const base = getBase();
    return base > afterIndex && windows.some((other) => other.first <= base && shareStartTime(times, other.times));
  };

  return async (window) => {
    const { duplicates, last, readDuplicateMarks } = window;
    if (duplicates.markedThrough < last) await marker.waitUntilMarked(window, getDeadlineMs(), awaitsBackfill);
    const pinned = markedWhenPinned.get(duplicates);
    return {
      markedThrough: pinned !== undefined && mayCopyExpiredSpan(window) ? pinned : duplicates.markedThrough,
      counts: duplicates.counts,
      expiredThrough: afterIndex,
      version: '',
      readMarks: () => readDuplicateMarks(limiter),
    };
  };
}

const shareStartTime = (a: SpanTimes, b: SpanTimes): boolean =>
  listStartRanges(a).some((x) => listStartRanges(b).some((y) => x.min <= y.max && y.min <= x.max));

type Log = Omit<PinnedLog, 'readDuplicates'>;
type Platform = Pick<ReadView, 'clock' | 'codec' | 'executor'>;

/** Marks the local blocks as if they followed the Raft log. */
class LocalMarks {
  readonly version: string;
  readonly duplicates: WindowDuplicates;
  /** The distance from the index of a local block to its index after the Raft log. */
  readonly #offset: number;
  readonly #finder: DuplicateFinder;
  /** The logs of the view that is using the marks. */
  #logs: { readonly raftLog: Log; readonly localLog: Log };
  readonly #platform: Platform;

  constructor(version: string, raftLog: Log, localLog: Log, platform: Platform) {
    this.version = version;
    this.duplicates = new WindowDuplicates(localLog.afterIndex);
    this.#offset = raftLog.lastIndex - localLog.afterIndex;
    this.#logs = { raftLog, localLog };
    this.#platform = platform;
    this.#finder = new DuplicateFinder(this.#createSource(), asIndex(raftLog.lastIndex + 1), limits.recentSpanKeysMin);
  }

  #createSource(): DuplicateSource {
    const shift = (index: LogIndex): LogIndex => asIndex(index + this.#offset);
    const readKeys = (index: LogIndex) => this.#readKeys(index);
    const isCovered = ({ afterIndex, lastIndex }: Log, index: LogIndex): boolean =>
      index > afterIndex && index <= lastIndex;
    return {
      readKeys,
      listWindows: () => {
        const { raftLog, localLog } = this.#logs;
        const localWindows = localLog.windows
          .filter(({ last }) => last > localLog.afterIndex)
          .map(({ first, last, times }) => ({
            first: shift(asIndex(Math.max(first, localLog.afterIndex + 1))),
            last: shift(last),
            times,
          }));
        return [...raftLog.windows.filter(({ last }) => last > raftLog.afterIndex), ...localWindows];
      },
      lookup: async (trace, windows) => {
        const { raftLog, localLog } = this.#logs;
        const raftBlocks = await raftLog.lookup(trace, windows);
        const localBlocks = windows.some(({ last }) => last > raftLog.lastIndex) ? await localLog.lookup(trace) : [];
        return [
          ...raftBlocks.filter((index) => isCovered(raftLog, index)),
          ...localBlocks.filter((index) => isCovered(localLog, index)).map(shift),
        ];
      },
    };
  }

  *#readKeys(index: LogIndex): ReturnType<DuplicateSource['readKeys']> {
    const { raftLog, localLog } = this.#logs;
    const [log, entry] = index > raftLog.lastIndex ? [localLog, asIndex(index - this.#offset)] : [raftLog, index];
    const block = yield* waitFor(openBlock(log, entry, this.#platform.codec));
    if (block === null) return null;
    return block instanceof PackedBlock ? readPackedKeys(block) : yield* readEntryKeys(block);
  }

  /** Marks at least one more block, and then continues until the deadline. */
  *extend(raftLog: Log, localLog: Log, deadlineMs: number): WaitingJob<void> {
    this.#logs = { raftLog, localLog };
    while (this.duplicates.markedThrough < localLog.lastIndex) {
      const { block, ...marks } = yield* this.#finder.mark();
      this.duplicates.add({ block: asIndex(block - this.#offset), ...marks });
      if (this.#platform.clock.monotonicMs() >= deadlineMs) return;
    }
  }
}

/** Keeps the marks from one query to the next. During a partition, only the local log grows, so they stay valid. */
export class LocalDuplicateResolver {
  #marks: LocalMarks | null = null;
  readonly #withLock = createMutex();

  resolve(raftLog: Log, localLog: Log, platform: Platform, deadlineMs: number): Promise<ViewDuplicates> {
    const version = [localLog.name, localLog.afterIndex, raftLog.afterIndex, raftLog.lastIndex].join();
    return this.#withLock(async () => {
      const marks =
        this.#marks?.version === version ? this.#marks : new LocalMarks(version, raftLog, localLog, platform);
      // A finder that has failed must not be used again.
      this.#marks = null;
      await runWaitingJob(platform.executor, marks.extend(raftLog, localLog, deadlineMs));
      this.#marks = marks;
      const { markedThrough, counts, unwrittenMarks } = marks.duplicates;
      return { markedThrough, counts, expiredThrough: 0, version, readMarks: async () => unwrittenMarks };
    });
  }
}

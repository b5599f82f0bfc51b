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
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { type DuplicateMarker, maxAwaitedWindows } from '../../replication/maintenance/duplicate-marker.ts';
import type { SpanTimes } from '../../store/blocks/block-summary.ts';
import { DuplicateFinder, type DuplicateSource } from '../../store/index/duplicate-finder.ts';
import {
  type BlockMarks,
  type Completion,
  type DuplicateCounts,
  findWindowOf,
  listCompletions,
  noMarks,
  WindowDuplicates,
} from '../../store/index/duplicate-marks.ts';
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
  { windows, afterIndex, lastIndex }: Log,
  { marker, limiter, getDeadlineMs, awaitsBackfill, getBase }: RaftDuplicateOptions,
): PinnedLog['readDuplicates'] {
  const unmarked = windows.filter(({ duplicates, last }) => duplicates.markedThrough < last);
  const markedWhenPinned = new Map(unmarked.map(({ duplicates }) => [duplicates, duplicates.markedThrough]));
  const newestUnmarked = unmarked.slice(-maxAwaitedWindows);

  /** The marker does not search the entries that have expired since, but the view still counts them. */
  const mayCopyExpiredSpan = ({ times }: SearchableWindow): boolean => {
    const base = getBase();
    return base > afterIndex && windows.some((other) => other.first <= base && shareStartTime(times, other.times));
  };

  return async (window) => {
    const { duplicates, last, times, readDuplicateMarks } = window;
    // A later window can have the finished versions of its spans.
    const laterWindows = newestUnmarked.filter((other) => other.first > last && shareStartTime(times, other.times));
    for (const awaited of [window, ...laterWindows])
      if (awaited.duplicates.markedThrough < awaited.last)
        await marker.waitUntilMarked(awaited, getDeadlineMs(), awaitsBackfill);
    const pinned = markedWhenPinned.get(duplicates);
    const own = {
      markedThrough: pinned !== undefined && mayCopyExpiredSpan(window) ? pinned : duplicates.markedThrough,
      counts: duplicates.counts,
      expiredThrough: afterIndex,
      version: '',
      readMarks: () => readDuplicateMarks(limiter),
    };
    const completions = duplicates.completions.filter(({ laterBlock }) => laterBlock <= lastIndex);
    return addCompletions(own, completions, async () => {
      const sources = new Set(completions.flatMap(({ laterBlock }) => findWindowOf(windows, laterBlock) ?? []));
      const lists = await Promise.all(Array.from(sources, (source) => source.readDuplicateMarks(limiter)));
      return lists.flatMap((blocks) => blocks ?? []);
    });
  };
}

/** Gives the unfinished spans of a window the marks that later blocks have for them. */
function addCompletions(
  duplicates: ViewDuplicates,
  completions: readonly Completion[],
  readLaterMarks: () => Promise<readonly BlockMarks[]>,
): ViewDuplicates {
  if (completions.length === 0) return duplicates;
  const countsByBlock = new Map<LogIndex, DuplicateCounts>(duplicates.counts.map((counts) => [counts.block, counts]));
  for (const { block, spanCount } of completions) {
    const counts = countsByBlock.get(block) ?? { block, markCount: 0, uncertainCount: 0, hasDisputes: false };
    countsByBlock.set(block, { ...counts, markCount: counts.markCount + spanCount });
  }
  const readMarks = async (): Promise<BlockMarks[] | null> => {
    const own = await duplicates.readMarks();
    if (own === null) return null;
    const blocks = new Map(own.map((marked) => [marked.block, { ...marked, marks: [...marked.marks] }]));
    const laterBlocks = new Set(completions.map(({ laterBlock }) => laterBlock));
    const unmarked = { original: emptyLog.index, originalOfWriter: emptyLog.index, isDisputed: false };
    for (const { block: supersededBy, completedSpans } of await readLaterMarks())
      for (const { block, key, ordinal } of laterBlocks.has(supersededBy) ? completedSpans : [])
        if (countsByBlock.has(block))
          blocks
            .getOrInsertComputed(block, () => ({ ...noMarks, block, marks: [] }))
            .marks.push({ ...unmarked, key, ordinal, supersededBy });
    return [...blocks.values()];
  };
  return { ...duplicates, counts: [...countsByBlock.values()], readMarks };
}

/** The duplicates of the local log, whose blocks can also complete spans of the Raft log. */
export interface LocalDuplicates extends ViewDuplicates {
  readonly extendRaftWindow: (window: SearchableWindow, duplicates: ViewDuplicates) => ViewDuplicates;
}

/** Returns a reader that also applies the marks of the local log, if that can have versions of a window's spans. */
export const withLocalMarks =
  (read: PinnedLog['readDuplicates'], localLog: Log, readLocal: () => Promise<LocalDuplicates>) =>
  async (window: SearchableWindow): Promise<ViewDuplicates> => {
    const duplicates = await read(window);
    const isAffected = localLog.windows.some(
      ({ last, times }) => last > localLog.afterIndex && shareStartTime(window.times, times),
    );
    return isAffected ? (await readLocal()).extendRaftWindow(window, duplicates) : duplicates;
  };

const shareStartTime = (a: SpanTimes, b: SpanTimes): boolean =>
  listStartRanges(a).some((x) => listStartRanges(b).some((y) => x.min <= y.max && y.min <= x.max));

type Log = Omit<PinnedLog, 'readDuplicates'>;
type Platform = Pick<ReadView, 'clock' | 'codec' | 'executor'>;

/** Marks the local blocks as if they followed the Raft log. */
class LocalMarks {
  readonly version: string;
  readonly duplicates: WindowDuplicates;
  /** The blocks that have completed spans, with the indexes that they have after the Raft log. */
  readonly #completingBlocks: BlockMarks[] = [];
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
      const marks = yield* this.#finder.mark();
      this.duplicates.add({ ...marks, block: asIndex(marks.block - this.#offset) });
      if (marks.completedSpans.length > 0) this.#completingBlocks.push(marks);
      if (this.#platform.clock.monotonicMs() >= deadlineMs) return;
    }
  }

  /** Describes the marks so far, for the view that has just extended them. */
  toViewDuplicates(): LocalDuplicates {
    const { version } = this;
    const { markedThrough, counts, unwrittenMarks } = this.duplicates;
    const { raftLog, localLog } = this.#logs;
    const blocks = this.#completingBlocks.filter(({ block }) => block - this.#offset <= localLog.lastIndex);
    const localBlocks = blocks.map((marks) => ({
      ...marks,
      completedSpans: marks.completedSpans
        .filter(({ block }) => block > raftLog.lastIndex)
        .map((span) => ({ ...span, block: asIndex(span.block - this.#offset) })),
    }));
    const raftCompletions = blocks.flatMap(listCompletions).filter(({ block }) => block <= raftLog.lastIndex);
    const own = { markedThrough, counts, expiredThrough: 0, version, readMarks: async () => unwrittenMarks };
    return {
      ...addCompletions(own, localBlocks.flatMap(listCompletions), async () => localBlocks),
      extendRaftWindow({ first, last }, duplicates) {
        const completions = raftCompletions.filter(({ block }) => block >= first && block <= last);
        if (completions.length === 0) return duplicates;
        return addCompletions({ ...duplicates, version }, completions, async () => blocks);
      },
    };
  }
}

/** Keeps the marks from one query to the next. During a partition, only the local log grows, so they stay valid. */
export class LocalDuplicateResolver {
  #marks: LocalMarks | null = null;
  readonly #withLock = createMutex();

  resolve(raftLog: Log, localLog: Log, platform: Platform, deadlineMs: number): Promise<LocalDuplicates> {
    const version = [localLog.name, localLog.afterIndex, raftLog.afterIndex, raftLog.lastIndex].join();
    return this.#withLock(async () => {
      const marks =
        this.#marks?.version === version ? this.#marks : new LocalMarks(version, raftLog, localLog, platform);
      // A finder that has failed must not be used again.
      this.#marks = null;
      await runWaitingJob(platform.executor, marks.extend(raftLog, localLog, deadlineMs));
      this.#marks = marks;
      return marks.toViewDuplicates();
    });
  }
}

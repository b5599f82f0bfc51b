/**
 * The scan behind the lists of tag names and tag values. A *tag* is a qualified name or a value.
 *
 * It covers every run completely: from its dictionaries if there is no condition, and otherwise from its columns. All
 * other blocks cost much more per span, so it reads a sample of them, newest first. Where it can, it first compares
 * their candidates with the values that it has, and scans them only if one is new.
 */
import { MiB, nsPerMs } from '../../common/units.ts';
import { runWaitingJob } from '../../platform/waiting-job.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView, ScanWindow, ViewWindow } from '../read-view.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import type { ScanDispatcher } from '../scan/scan-dispatcher.ts';
import { type RunVisitor, runScanLoop } from '../scan/scan-loop.ts';
import { SpanScan, type SpanScanOptions } from '../scan/span-scan.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { type Scalar, toValueKey } from './ast.ts';
import { areAllCandidatesKnown } from './tag-candidates.ts';
import { tagDictionaryTask, type TagSubject } from './tag-dictionary-task.ts';

/** Ignores further tags once it is full. */
export class TagSet {
  readonly limit: number;
  readonly #tags = new Map<string, Scalar>();

  constructor(limit: number) {
    this.limit = limit;
  }

  get size(): number {
    return this.#tags.size;
  }

  get isFull(): boolean {
    return this.#tags.size >= this.limit;
  }

  readonly has = (tag: Scalar): boolean => this.#tags.has(toValueKey(tag));

  addAll(tags: Iterable<Scalar>): void {
    for (const tag of tags) if (!this.isFull) this.#tags.set(toValueKey(tag), tag);
  }

  list(): Scalar[] {
    return [...this.#tags.values()];
  }
}

/** Bounds the scopes and chunks that one task holds. */
const maxRunsPerTask = 48;

const listRuns = ({ packs, first, last }: ViewWindow): readonly EntryRange[] => packs?.runs?.list(first, last) ?? [];

const countCommonEntries = (a: EntryRange, b: EntryRange): number =>
  Math.min(a.last, b.last) - Math.max(a.first, b.first) + 1;

const countEntries = ({ first, last }: EntryRange): number => last - first + 1;

/** Returns the bounds of the start times in a window. */
const listStartRanges = ({ times }: ViewWindow): TimeRangeNs[] =>
  [times.near, times.far]
    .filter(({ min, max }) => min <= max)
    .map(({ min, max }) => ({ fromNs: BigInt(min) * nsPerMs, toNs: BigInt(max + 1) * nsPerMs - 1n }));

/** Extends `time` to cover all windows that have spans in it. */
export function extendToWindows(time: TimeRangeNs, view: ReadView): TimeRangeNs {
  return view
    .windows(time)
    .flatMap(listStartRanges)
    .reduce(
      (a, b) => ({ fromNs: a.fromNs < b.fromNs ? a.fromNs : b.fromNs, toNs: a.toNs > b.toNs ? a.toNs : b.toNs }),
      time,
    );
}

/** What the dictionaries of runs have contributed to a set of tags. */
export class DictionaryCoverage {
  /** The number of spans whose tags are in the set. */
  spanCount = 0;
  /** The estimated size of the entries that belong to no run. */
  unindexedBytes = 0;
  readonly #tags: TagSet;
  readonly #candidates = new Map<EntryRange, readonly Scalar[]>();

  constructor(tags: TagSet) {
    this.#tags = tags;
  }

  /** Adds tags from the runs of some windows. It ignores the dispatcher's condition. */
  async read(
    subject: TagSubject,
    windows: readonly ScanWindow[],
    dispatcher: ScanDispatcher,
    deadlineMs: number,
  ): Promise<void> {
    const { fromNs, toNs } = dispatcher.spec.time;
    const runs = new Map<EntryRange, { readonly window: ViewWindow; inRangeCount: number }>();
    for (const window of windows.toSorted((a, b) => b.first - a.first)) {
      const isInRange = listStartRanges(window).every((range) => range.fromNs >= fromNs && range.toNs <= toNs);
      let unindexedCount = countEntries(window);
      for (const run of listRuns(window).toReversed()) {
        unindexedCount -= countCommonEntries(run, window);
        const item = runs.getOrInsertComputed(run, () => ({ window, inRangeCount: 0 }));
        if (isInRange) item.inRangeCount += countCommonEntries(run, window);
      }
      if (unindexedCount > 0) this.unindexedBytes += (window.bytes * unindexedCount) / countEntries(window);
    }
    for (const logRuns of Map.groupBy(runs, ([, { window }]) => window.log).values())
      for (let start = 0; start < logRuns.length && !this.#tags.isFull; start += maxRunsPerTask) {
        const batch = logRuns.slice(start, start + maxRunsPerTask);
        const areInRange = batch.map(([run, { inRangeCount }]) => inRangeCount === countEntries(run));
        const result = await dispatcher.runOnIndexes(
          { task: tagDictionaryTask, params: { subject, areInRange, limit: this.#tags.limit }, deadlineMs },
          batch.map(([run, { window }]) => ({ run, window, entryRanges: [] })),
        );
        if (result === null) continue;
        this.#tags.addAll(result.tags);
        this.spanCount += result.spanCount;
        for (const [position, [run]] of batch.entries()) {
          const candidates = result.candidates[position];
          if (candidates != null) this.#candidates.set(run, candidates);
        }
      }
  }

  /** Whether a scan of the run could not add any tag. */
  coversRun(run: EntryRange): boolean {
    return this.#candidates.get(run)?.every(this.#tags.has) === true;
  }

  coversWindow(window: ViewWindow): boolean {
    const runs = listRuns(window).filter((run) => this.coversRun(run));
    return runs.reduce((sum, run) => sum + countCommonEntries(run, window), 0) === countEntries(window);
  }
}

export interface TagScanRequest extends Pick<SpanScanOptions, 'contents' | 'visitedRecords'> {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
  readonly windows: readonly ScanWindow[];
  /** Null unless the dictionaries have the tags of exactly the spans that meet the condition. */
  readonly subject: TagSubject | null;
  readonly tags: TagSet;
  /** Adds the tags of spans to `tags`. */
  readonly sink: SpanSink;
  /** The size of the sample, in segments or batches of other blocks. */
  readonly maxGroups: number;
  /** Whether the caller has all tags that it needs. */
  readonly isDone?: () => boolean;
  /** Whether the caller can complete the tags from the summary of a window that the scan leaves unfinished. */
  readonly hasSummary?: (window: ScanWindow) => Promise<boolean>;
}

export interface TagScanEnd {
  /** Why tags may be missing, or null if none is. */
  readonly gap: 'limit' | 'sample' | 'time' | null;
  /** The windows that the scan has not finished. */
  readonly remainingWindows: ReadonlySet<ViewWindow>;
}

/**
 * Once the dictionaries have covered this many spans, the newest ones rarely have further tags. The sample then ends
 * after `maxFruitlessGroups` consecutive groups without one, so a list costs about the same on a busy node and an idle one.
 */
export const minRepresentativeSpans = 100_000;
const maxFruitlessGroups = 3;
/** A sample covers only a small part of more unindexed bytes than this, so it cannot replace their summaries. */
export const maxSampledBytes = 4 * MiB;

/** Returns the number of consecutive groups without a new tag after which the sample ends. */
async function choosePatience(
  { maxGroups, hasSummary }: TagScanRequest,
  coverage: DictionaryCoverage,
  uncoveredWindows: readonly ScanWindow[],
): Promise<number> {
  if (coverage.spanCount < minRepresentativeSpans) return maxGroups;
  if (hasSummary === undefined || coverage.unindexedBytes <= maxSampledBytes) return maxFruitlessGroups;
  for (const window of uncoveredWindows) if (!(await hasSummary(window))) return maxFruitlessGroups;
  return 0;
}

export async function scanTags(request: TagScanRequest, view: ReadView): Promise<TagScanEnd> {
  const { condition, time, windows, subject, tags, sink, maxGroups, isDone, contents, visitedRecords } = request;
  const scan = new SpanScan(view, condition, time, { contents: contents ?? 'joined', visitedRecords });
  const coverage = new DictionaryCoverage(tags);
  // Dictionaries lack what spans get from their log records.
  if (subject !== null && (await scan.findJoinedBlocks()) === null)
    await coverage.read(subject, windows, scan.dispatcher, view.deadlineMs);
  const uncoveredWindows = windows.filter((window) => !coverage.coversWindow(window));
  const patience = await choosePatience(request, coverage, uncoveredWindows);
  // The hidden values of a restricted client would always count as new.
  const canCheck = subject?.kind === 'values' && coverage.spanCount > 0 && !view.visibility.isRestricted;
  const check = canCheck ? { field: subject.field, isKnown: tags.has, dispatcher: scan.dispatcher } : null;
  let checksCandidates = canCheck;
  const remainingWindows = new Set<ViewWindow>();
  let groupCount = 0;
  let fruitlessCount = 0;
  const countAllowedGroups = (): number => Math.min(maxGroups - groupCount, patience - fruitlessCount);
  const findCandidates = async (window: ViewWindow): Promise<CandidateBlock[]> => {
    if (countAllowedGroups() > 0) return scan.findCandidates(window);
    remainingWindows.add(window);
    return [];
  };
  const visitWave = async (groups: readonly (readonly CandidateBlock[])[]): Promise<number> => {
    if (countAllowedGroups() === 0) {
      for (const { window } of groups.flat()) remainingWindows.add(window);
      return groups.length;
    }
    const { size } = tags;
    const wave = groups.slice(0, countAllowedGroups());
    const checked = wave.slice(0, maxFruitlessGroups);
    checksCandidates &&= check !== null && (await areAllCandidatesKnown(checked, check, view));
    const count = checksCandidates
      ? checked.length
      : await runWaitingJob(view.executor, scan.visitWave(wave, sink, view.deadlineMs));
    groupCount += count;
    fruitlessCount = tags.size > size ? 0 : fruitlessCount + count;
    return count;
  };
  const runs = scan.createRunVisitor(sink, view.deadlineMs);
  const rest = await runScanLoop({
    scan: {
      get waveSize() {
        return Math.min(checksCandidates ? maxFruitlessGroups : scan.waveSize, Math.max(1, countAllowedGroups()));
      },
      findCandidates,
    },
    grouping: 'read',
    windows: uncoveredWindows,
    getBoundNs: ({ boundNs }) => boundNs,
    runs: runs && skipCoveredRuns(runs, coverage),
    visitWave,
    shouldStop: () => tags.isFull || isDone?.() === true || view.clock.monotonicMs() >= view.deadlineMs,
  });
  for (const window of rest?.windows ?? []) remainingWindows.add(window);
  if (tags.isFull) return { gap: 'limit', remainingWindows };
  if (rest !== null && isDone?.() !== true) return { gap: 'time', remainingWindows };
  return { gap: countAllowedGroups() === 0 ? 'sample' : null, remainingWindows };
}

/** Most runs have the same candidates, so confirming those of one usually covers the others. */
const skipCoveredRuns = (visitor: RunVisitor, coverage: DictionaryCoverage): RunVisitor => ({
  get waveSize() {
    return visitor.waveSize;
  },
  async visit(groups) {
    const needed = groups.filter(({ run }) => !coverage.coversRun(run));
    const remaining = needed.length === 0 ? [] : await visitor.visit(needed);
    const remainingByGroup = new Map(needed.map((group, position) => [group, remaining[position]]));
    return groups.map((group) => remainingByGroup.get(group) ?? null);
  },
});

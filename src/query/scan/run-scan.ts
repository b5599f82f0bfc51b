/**
 * The main thread's side of scans that read run indexes. A run is one task, and needs neither the summaries of its
 * windows nor an object for each block. Whatever the index does not cover is left to the scan of packs.
 */
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import type { ViewWindow } from '../read-view.ts';
import type { ColumnTask } from '../tasks/column-task.ts';
import type { RunInput, TraceDiversion } from '../tasks/scan-protocol.ts';
import { findRunEntriesTask } from '../tasks/scan-tasks.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import type { DuplicateFilter } from './duplicate-filter.ts';
import type { ScanDispatcher } from './scan-dispatcher.ts';

/** A run, and the windows whose entries a scan needs from it. */
export interface RunGroup {
  readonly run: EntryRange;
  readonly windows: readonly ViewWindow[];
}

/** A partial result whose steps are relative to `firstStep`. */
export interface ShiftedOutput<Output> {
  readonly output: Output;
  readonly firstStep?: number;
}

/** Reduces columns to partial results on workers, and merges those on the main thread. */
export interface ColumnSink<Params = unknown, Output = unknown> {
  readonly task: ColumnTask<Params, Output>;
  readonly params: Params;
  /** If true, the sink reads columns that no run index has. */
  readonly needsPacks?: boolean;
  merge(output: ShiftedOutput<Output>): Iterable<void>;
}

/** Per entry of a run: 1 if a scan of its pack must still visit it. Null if there is no such entry. */
export type RemainingEntries = Uint8Array | null;

interface RunScanOptions {
  readonly dispatcher: ScanDispatcher;
  readonly duplicates: DuplicateFilter | null;
  readonly diversion: TraceDiversion | null;
  readonly deadlineMs: number;
}

/** Adds the spans of runs to the sink. Merging a result overlaps with the tasks of the next runs. */
export function* visitRuns(
  groups: readonly RunGroup[],
  sink: ColumnSink,
  options: RunScanOptions,
): WaitingJob<RemainingEntries[]> {
  const pending: ReturnType<typeof scanRun>[] = [];
  const results: RemainingEntries[] = [];
  for (let next = 0; results.length < groups.length;) {
    for (; next < groups.length && pending.length < options.dispatcher.concurrency; next += 1) {
      pending.push(scanRun(groups[next] as RunGroup, sink, options));
      // A failure is reported when its turn comes, or not at all if an earlier run has failed.
      pending.at(-1)?.catch(() => undefined);
    }
    const { output, firstStep, remaining } = yield* waitFor(pending.shift() as ReturnType<typeof scanRun>);
    if (output !== null) yield* sink.merge({ output, firstStep });
    results.push(remaining.includes(1) ? remaining : null);
  }
  return results;
}

async function scanRun({ run, windows }: RunGroup, sink: ColumnSink, options: RunScanOptions) {
  const { dispatcher, duplicates, diversion, deadlineMs } = options;
  const [isRequested, remaining] = [0, 1].map(() => new Uint8Array(run.last - run.first + 1)) as [
    Uint8Array,
    Uint8Array,
  ];
  for (const window of windows) {
    const [start, end] = [Math.max(0, window.first - run.first), window.last + 1 - run.first];
    await duplicates?.load(window);
    // Only a pack can locate the copies in a block.
    (duplicates?.isMarked(window) === false ? remaining : isRequested).fill(1, start, end);
    for (const index of duplicates?.listAffectedBlocks(window) ?? [])
      if (index >= run.first && index <= run.last)
        [isRequested[index - run.first], remaining[index - run.first]] = [0, 1];
  }
  const entryRanges = listFlaggedRanges(isRequested);
  const request = { task: sink.task.forRun, params: sink.params, diversion, entryRanges, deadlineMs };
  const result = entryRanges.length === 0 ? null : await dispatcher.runOnIndex(request, run, windows[0] as ViewWindow);
  if (result === null) for (const [start, end] of entryRanges) remaining.fill(1, start, end);
  for (const entry of result?.deferredEntries ?? []) remaining[entry] = 1;
  return { output: result?.output ?? null, firstStep: result?.firstStep ?? 0, remaining };
}

function listFlaggedRanges(flags: Uint8Array): RunInput<unknown>['entryRanges'] {
  const ranges: [start: number, end: number][] = [];
  for (let start = flags.indexOf(1), end = 0; start >= 0; start = flags.indexOf(1, end)) {
    end = flags.indexOf(0, start);
    if (end < 0) end = flags.length;
    ranges.push([start, end]);
  }
  return ranges;
}

/** Reading a column of a run's index costs about as much as opening this many of its packs. */
const minPacksPerRun = 3;

/** Rules out the blocks of a search by the indexes of their runs. */
export class RunBlockFilter {
  readonly #dispatcher: ScanDispatcher;
  readonly #packCounts = new WeakMap<EntryRange, number>();
  /** A flag for each entry that may match, or null if the index cannot decide the condition. */
  readonly #flags = new WeakMap<EntryRange, Uint8Array | null>();

  constructor(dispatcher: ScanDispatcher) {
    this.#dispatcher = dispatcher;
  }

  /** Returns the blocks that may match, and the groups (see `groupBlocks`) that must be tested in another way. */
  async filter<Group extends readonly CandidateBlock[]>(
    groups: readonly Group[],
  ): Promise<{ readonly blocks: CandidateBlock[]; readonly untested: Group[] }> {
    const [blocks, untested]: [CandidateBlock[], Group[]] = [[], []];
    const groupsByRun = Map.groupBy(groups, findRun);
    await Promise.all(Array.from(groupsByRun, async ([run, runGroups]) => run && this.#load(run, runGroups)));
    for (const [run, runGroups] of groupsByRun) {
      const flags = run && this.#flags.get(run);
      if (run === null || flags == null) untested.push(...runGroups);
      else blocks.push(...runGroups.flat().filter(({ index }) => flags[index - run.first] === 1));
    }
    return { blocks, untested };
  }

  async #load(run: EntryRange, groups: readonly (readonly CandidateBlock[])[]): Promise<void> {
    const packCount = (this.#packCounts.get(run) ?? 0) + groups.length;
    this.#packCounts.set(run, packCount);
    if (packCount < minPacksPerRun || this.#flags.has(run)) return;
    const request = { task: findRunEntriesTask, params: null, entryRanges: [] };
    this.#flags.set(run, await this.#dispatcher.runOnIndex(request, run, groups[0]?.[0]?.window as ViewWindow));
  }
}

/** Returns the run that has all blocks of a group, or null. */
function findRun(blocks: readonly CandidateBlock[]): EntryRange | null {
  const { window, index } = blocks[0] as CandidateBlock;
  const [run] = window.packs?.runs?.list(index, index) ?? [];
  return run !== undefined && blocks.every((block) => block.index >= run.first && block.index <= run.last) ? run : null;
}

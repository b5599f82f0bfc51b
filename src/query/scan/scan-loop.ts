/**
 * The loop of every scan that must cover all its spans. It visits the newest data first, in waves: whole runs through
 * their indexes, and all other blocks through their segments.
 */
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { sumCounts } from '../counts.ts';
import type { ReadView, ViewWindow } from '../read-view.ts';
import { BestFirstQueue, type BoundedItem } from './best-first-queue.ts';
import { type CandidateBlock, type EntryTest, findHighestBound, groupBlocks } from './candidate-blocks.ts';
import {
  countCommonEntries,
  divideByRuns,
  endsBatch,
  listRemainingEntries,
  type WindowEntries,
  type RemainingEntries,
  type RunGroup,
  runsPerBatch,
} from './run-scan.ts';

type BlockGroup = readonly CandidateBlock[];

/** `bytes` is the item's part of the progress. */
type ScanItem = BoundedItem & { readonly bytes: number; readonly windows: readonly ViewWindow[] } & (
    | { readonly kind: 'run'; readonly run: EntryRange }
    /** Entries that have not been pruned by the summary of their window yet. */
    | { readonly kind: 'window'; readonly includes: EntryTest | null }
    | { readonly kind: 'blocks'; readonly blocks: BlockGroup }
  );
type ItemOf<Kind> = Extract<ScanItem, { readonly kind: Kind }>;

export interface RunVisitor {
  /** The number of runs that the next `visit` should get. */
  readonly waveSize: number;
  readonly accepts?: (run: EntryRange) => boolean;
  readonly visit: (groups: readonly RunGroup[]) => Promise<readonly RemainingEntries[]>;
}

export interface ScanLoop<Window extends ViewWindow> {
  readonly scan: {
    readonly waveSize: number;
    findCandidates(window: ViewWindow, includes: EntryTest | null): Promise<CandidateBlock[]>;
  };
  readonly grouping: 'read' | 'convert';
  readonly windows: readonly Window[];
  /** Returns an upper bound on the relevant start times in a window, or null if it has none. */
  readonly getBoundNs: (window: Window) => bigint | null;
  /** Null if the scan cannot use run indexes. */
  readonly runs: RunVisitor | null;
  /** Visits a nonempty prefix of the groups, and resolves with its length. */
  readonly visitWave: (groups: readonly BlockGroup[]) => Promise<number>;
  /** Called between waves, with an upper bound on the start times of the remaining spans. */
  readonly shouldStop: (boundNs: bigint) => boolean;
  /** Receives the share of the windows' bytes that has been scanned. */
  readonly onProgress?: (share: number) => Promise<void> | void;
}

export interface UnfinishedScan {
  /** All spans that start after this time have been visited. */
  readonly boundNs: bigint;
  readonly windows: readonly ViewWindow[];
  /** The share of the windows' bytes that has been scanned. */
  readonly share: number;
}

/** Resolves with null unless it was stopped. A window's summary is read only if the scan needs its blocks. */
export const runScanLoop = <Window extends ViewWindow>(loop: ScanLoop<Window>): Promise<UnfinishedScan | null> =>
  new ScanLoopState(loop).run();

/** Like `runScanLoop`, as one scan in the progress of a long query, which also offers partial results. */
export async function runTrackedScanLoop<Window extends ViewWindow>(
  loop: ScanLoop<Window>,
  progress: ReadView['progress'],
): Promise<UnfinishedScan | null> {
  if (progress === undefined) return runScanLoop(loop);
  const report = progress.beginScan();
  const onProgress = (share: number): Promise<void> => {
    report(share);
    return progress.updatePartial();
  };
  const rest = await runScanLoop({ ...loop, onProgress });
  report(1);
  return rest;
}

const estimateEntryBytes = ({ bytes, first, last }: ViewWindow): number => bytes / Math.max(1, last - first + 1);

class ScanLoopState<Window extends ViewWindow> {
  readonly #loop: ScanLoop<Window>;
  readonly #queue = new BestFirstQueue<ScanItem>();
  /** The groups of the next wave, which have left the queue. */
  readonly #pending: ItemOf<'blocks'>[] = [];
  readonly #boundsNs = new Map<ViewWindow, bigint>();
  #totalBytes = 0;
  #doneBytes = 0;

  constructor(loop: ScanLoop<Window>) {
    this.#loop = loop;
    for (const window of loop.windows) {
      const boundNs = loop.getBoundNs(window);
      if (boundNs === null) continue;
      this.#boundsNs.set(window, boundNs);
      this.#totalBytes += window.bytes;
    }
    const { runs, others } = divideByRuns(
      this.#boundsNs,
      (run) => loop.runs !== null && loop.runs.accepts?.(run) !== false,
    );
    for (const entries of others) this.#queueWindow(entries);
    for (const { run, windows, boundNs } of runs) {
      const bytes = sumCounts(windows.map((window) => countCommonEntries(window, run) * estimateEntryBytes(window)));
      this.#queue.push({ kind: 'run', run, tieBreaker: '', boundNs, bytes, windows });
    }
  }

  #queueWindow({ window, count, includes }: WindowEntries): number {
    const boundNs = this.#boundsNs.get(window) as bigint;
    const bytes = count * estimateEntryBytes(window);
    this.#queue.push({ kind: 'window', tieBreaker: '', boundNs, bytes, windows: [window], includes });
    return bytes;
  }

  async run(): Promise<UnfinishedScan | null> {
    const [{ scan, shouldStop, onProgress, visitWave }, queue, pending] = [this.#loop, this.#queue, this.#pending];
    for (let plannedWindowCount = 0; pending.length > 0 || queue.first !== undefined;) {
      const boundNs = findHighestBound([...pending.slice(0, 1), ...queue.items.slice(0, 1)]);
      const share = this.#doneBytes / Math.max(1, this.#totalBytes);
      if (shouldStop(boundNs)) {
        const windows = [...new Set([...pending, ...queue.items].flatMap((item) => item.windows))];
        return { boundNs, windows, share };
      }
      if (onProgress !== undefined) await onProgress(share);
      // Windows without candidates must not hold up the groups that have been found.
      const isWaveFull = Math.max(pending.length, plannedWindowCount) >= scan.waveSize || queue.first?.kind === 'run';
      const item = pending.length > 0 && isWaveFull ? undefined : queue.pop();
      if (item === undefined) {
        plannedWindowCount = 0;
        const count = await visitWave(pending.map(({ blocks }) => blocks));
        for (const { bytes } of pending.splice(0, count)) this.#doneBytes += bytes;
      } else if (item.kind === 'window') {
        plannedWindowCount += 1;
        await this.#expandWindow(item);
      } else if (item.kind === 'run') await this.#visitRuns(item);
      else pending.push(item);
    }
    return null;
  }

  async #expandWindow({ windows, includes, bytes }: ItemOf<'window'>): Promise<void> {
    const { scan, grouping } = this.#loop;
    const groups = groupBlocks(await scan.findCandidates(windows[0] as ViewWindow, includes), grouping);
    if (groups.length === 0) this.#doneBytes += bytes;
    for (const blocks of groups) {
      const boundNs = findHighestBound(blocks);
      this.#queue.push({ kind: 'blocks', tieBreaker: '', boundNs, bytes: bytes / groups.length, windows, blocks });
    }
  }

  async #visitRuns(first: ItemOf<'run'>): Promise<void> {
    const [queue, visitor, wave] = [this.#queue, this.#loop.runs as RunVisitor, [first]];
    // A wave ends with a whole batch, unless runs are so slow that it must be shorter than one.
    const isFull = (): boolean =>
      wave.length >= visitor.waveSize &&
      (visitor.waveSize < runsPerBatch / 2 ||
        wave.length >= 4 * visitor.waveSize ||
        endsBatch((wave.at(-1) as ItemOf<'run'>).run));
    while (!isFull() && queue.first?.kind === 'run') wave.push(queue.pop() as ItemOf<'run'>);
    for (const [position, remaining] of (await visitor.visit(wave)).entries()) {
      const item = wave[position] as ItemOf<'run'>;
      this.#doneBytes += item.bytes;
      for (const entries of listRemainingEntries(item, remaining)) this.#doneBytes -= this.#queueWindow(entries);
    }
  }
}

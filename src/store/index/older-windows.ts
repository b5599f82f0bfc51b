/**
 * Determines which older index windows can hold a version of a span, from its start time and its ID key.
 *
 * A few spans from a fast clock make a window cover the start times of all spans that arrive later. Once a window has
 * caused many lookups, it is therefore *narrowed*: the keys of its outliers are loaded, and its time ranges are cut to
 * the remaining spans. Invariant:
 *
 *   each span of a narrowed window starts within the window's core, or its key is among the outliers
 */
import { nsPerMsNumber } from '../../common/units.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { SpanTimes } from '../blocks/block-summary.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import { type KeyedBlock, noKey } from '../segments/span-keys.ts';
import { listStartRanges } from './far-runs.ts';
import { type Interval, IntervalTree } from './interval-tree.ts';

export interface WindowSource {
  /** Lists the index windows that have unexpired entries. */
  readonly listWindows: () => readonly (EntryRange & { readonly times: SpanTimes })[];
  /** Returns null if the entry has expired or is not a block. */
  readonly readKeys: (index: LogIndex) => WaitingJob<KeyedBlock | null | 'unreadable'>;
}

export interface OlderWindow extends EntryRange {
  lookupCount: number;
  /** In ns. Null unless the window has been narrowed. */
  core: Interval | null;
}

/** A range of start times, in ns. */
interface OlderRange extends Interval {
  readonly window: OlderWindow;
}

/** The index stores times in ms, which can be off by one. */
const timeMarginMs = 2;
/** Versions start in the same microsecond, and a double rounds their times. */
const versionMarginNs = 2_000;
const lookupsBeforeNarrowing = 512;
/** About 10 MB. When the table is full, it is cleared, and the windows that still matter are narrowed again. */
const maxOutliers = 2 ** 18;
/** Bounds the memory for narrowing one window. */
const maxNarrowedSpans = 2 ** 20;
const maxSampledStarts = 1_024;
const everyStart: Interval = { min: -Infinity, max: Infinity };

const contains = ({ min, max }: Interval, point: number): boolean => min <= point && point <= max;

export class OlderWindows {
  readonly #source: WindowSource;
  #before: LogIndex | null = null;
  #windowsByFirst = new Map<LogIndex, OlderWindow>();
  #ranges = new IntervalTree<OlderRange>([]);
  /** The windows that have each key. */
  readonly #outliers = new Map<number, readonly OlderWindow[]>();

  constructor(source: WindowSource) {
    this.#source = source;
  }

  /** Makes the next `cover` list the windows again. */
  invalidate(): void {
    this.#before = null;
  }

  /** Selects the windows that have entries before `before`. */
  cover(before: LogIndex): void {
    if (this.#before === before) return;
    if (this.#outliers.size >= maxOutliers) {
      this.#outliers.clear();
      this.#windowsByFirst.clear();
    }
    const [windows, ranges] = [new Map<LogIndex, OlderWindow>(), [] as OlderRange[]];
    for (const { first, last, times } of this.#source.listWindows()) {
      if (first >= before) continue;
      const known = this.#windowsByFirst.get(first);
      const window = known?.last === last ? known : { first, last, lookupCount: 0, core: null };
      const core = window.core ?? everyStart;
      windows.set(first, window);
      for (const range of listStartRanges(times)) {
        const min = Math.max(core.min, (range.min - timeMarginMs) * nsPerMsNumber);
        const max = Math.min(core.max, (range.max + timeMarginMs) * nsPerMsNumber);
        if (min <= max) ranges.push({ window, min, max });
      }
    }
    [this.#before, this.#windowsByFirst, this.#ranges] = [before, windows, new IntervalTree(ranges)];
  }

  /** Calls `predicate` at least once for each window that may have a version, until it returns true. */
  some(key: number, startNs: number, predicate: (window: OlderWindow) => boolean): boolean {
    if (this.#outliers.size > 0 && this.#outliers.get(key)?.some(predicate) === true) return true;
    return this.#ranges.some(
      startNs,
      ({ window }) => contains(window.core ?? everyStart, startNs) && predicate(window),
    );
  }

  /** Counts a lookup in the window, and returns whether it is now worth narrowing. */
  countLookup(window: OlderWindow): boolean {
    window.lookupCount += 1;
    return window.core === null && window.lookupCount >= lookupsBeforeNarrowing && this.#outliers.size < maxOutliers;
  }

  /** Returns the number of spans that were read. A window that cannot be read whole keeps its ranges. */
  *narrow(window: OlderWindow): WaitingJob<number> {
    const blocks: Pick<KeyedBlock, 'idKeys' | 'startsNs'>[] = [];
    const allStartsNs: number[] = [];
    let readCount = 0;
    window.core = everyStart;
    for (let index = window.first; index <= window.last; index = asIndex(index + 1)) {
      const block = yield* this.#source.readKeys(index);
      if (block === 'unreadable' || readCount > maxNarrowedSpans) return readCount;
      if (block === null) continue;
      const { idKeys, startsNs } = block;
      blocks.push({ idKeys, startsNs });
      readCount += idKeys.length;
      for (const [position, key] of idKeys.entries()) if (key !== noKey) allStartsNs.push(startsNs[position] as number);
      yield;
    }
    const [fences, core, onlyWindow] = [computeFences(allStartsNs), { min: Infinity, max: -Infinity }, [window]];
    for (const { idKeys, startsNs } of blocks) {
      for (const [position, key] of idKeys.entries()) {
        if (key === noKey) continue;
        const startNs = startsNs[position] as number;
        if (contains(fences, startNs)) {
          core.min = Math.min(core.min, startNs - versionMarginNs);
          core.max = Math.max(core.max, startNs + versionMarginNs);
          continue;
        }
        const windows = this.#outliers.get(key);
        if (windows?.at(-1) !== window) this.#outliers.set(key, windows?.concat(window) ?? onlyWindow);
      }
      yield;
    }
    window.core = core;
    return readCount;
  }
}

/** Returns Tukey's fences, which lie 1.5 interquartile ranges beyond the quartiles. */
function computeFences(values: readonly number[]): Interval {
  const length = Math.min(values.length, maxSampledStarts);
  // The golden ratio keeps the sample from resonating with the layout of the exports.
  const pick = (n: number): number =>
    length === values.length ? n : Math.floor(((n * 0.618_034) % 1) * values.length);
  const sample = Float64Array.from({ length }, (_, n) => values[pick(n)] as number).toSorted();
  const [low = 0, high = 0] = [sample[length >> 2], sample[(3 * length) >> 2]];
  return { min: low - 1.5 * (high - low), max: high + 1.5 * (high - low) };
}

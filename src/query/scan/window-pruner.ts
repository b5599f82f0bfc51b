/** Reads the scan indexes of the packs in index windows, to find the entries that a scan can skip. */
import type { Codec } from '../../platform/codec.ts';
import { asIndex } from '../../raft/types.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { readSection } from '../../store/segments/scan-index-format.ts';
import type { PackPruner } from '../filter/pack-pruning.ts';
import type { ScanWindow, ViewWindow } from '../read-view.ts';

type PackedWindow = Pick<ViewWindow, 'first' | 'last' | 'packs'>;

/** About 70 packs. If a read fails, all of its packs are indexed again, so it should not be much larger. */
const maxWindowsPerRead = 16;

/**
 * Prunes the windows of one scan. A window has only a few packs, so a read per window would spend most of its time on
 * the trip to the thread pool. Read-ahead starts at one window and doubles, because most searches end early.
 */
export class WindowPruner {
  readonly #packPruner: PackPruner;
  readonly #codec: Codec;
  /** The windows that may be read ahead, of which the last is needed first. */
  readonly #upcoming: PackedWindow[];
  readonly #results = new Map<PackedWindow, Promise<Map<PackedWindow, EntryRange[]>>>();
  #windowsPerRead = 1;

  /** `expected` lists the windows that will be requested by descending bound. It affects only speed. */
  constructor(
    packPruner: PackPruner,
    codec: Codec,
    expected: readonly (PackedWindow & Pick<ScanWindow, 'boundNs'>)[] = [],
  ) {
    this.#packPruner = packPruner;
    this.#codec = codec;
    this.#upcoming = expected
      .filter(({ packs }) => packs?.readIndexParts !== undefined)
      .toSorted((a, b) => Number(a.boundNs - b.boundNs));
  }

  /** Returns the parts of a window that remain without the packs that their scan index rules out, in log order. */
  async prune(window: PackedWindow): Promise<EntryRange[]> {
    if (window.packs?.readIndexParts === undefined) return [window];
    const result = this.#results.get(window) ?? this.#readAhead(window);
    this.#results.delete(window);
    return (await result).get(window) ?? [window];
  }

  #readAhead(window: PackedWindow): Promise<Map<PackedWindow, EntryRange[]>> {
    const next = this.#upcoming.splice(-this.#windowsPerRead);
    this.#windowsPerRead = Math.min(maxWindowsPerRead, 2 * this.#windowsPerRead);
    const others = next.filter((other) => other !== window && other.packs === window.packs);
    const result = this.#pruneAll([window, ...others]);
    for (const other of others) this.#results.set(other, result);
    return result;
  }

  /** The windows must be in the same log. */
  async #pruneAll(windows: readonly PackedWindow[]): Promise<Map<PackedWindow, EntryRange[]>> {
    const { sections, mayMatch } = this.#packPruner;
    const packsByWindow = new Map(windows.map((window) => [window, listPacks(window)]));
    // A pack can span windows.
    const packs = [...new Set([...packsByWindow.values()].flat())];
    const partNumbers = sections.map(({ part }) => part);
    const parts = await windows[0]?.packs?.readIndexParts?.(packs, partNumbers);
    const isRuledOut = (_: EntryRange, position: number): boolean => {
      const contents = sections.map((id, offset) => {
        const part = parts?.[position * sections.length + offset] ?? null;
        return part && readSection(part, id, this.#codec);
      });
      return !mayMatch((id) => contents[sections.indexOf(id)] ?? null);
    };
    const ruledOut = new Set(packs.filter(isRuledOut));
    const result = new Map<PackedWindow, EntryRange[]>();
    for (const [window, windowPacks] of packsByWindow) {
      const skipped = windowPacks.filter((pack) => ruledOut.has(pack));
      result.set(window, subtractRanges(window, skipped));
    }
    return result;
  }
}

function listPacks({ first, last, packs }: PackedWindow): EntryRange[] {
  const ranges: EntryRange[] = [];
  for (let index = first; index <= last;) {
    const range = packs?.find(index) ?? null;
    if (range !== null) ranges.push(range);
    index = asIndex((range?.last ?? index) + 1);
  }
  return ranges;
}

/** `skipped` must be in log order, and each of its ranges must overlap [first, last]. */
function subtractRanges({ first, last }: EntryRange, skipped: readonly EntryRange[]): EntryRange[] {
  const remaining: EntryRange[] = [];
  let nextIndex = first;
  for (const range of skipped) {
    if (nextIndex < range.first) remaining.push({ first: nextIndex, last: asIndex(range.first - 1) });
    nextIndex = asIndex(range.last + 1);
  }
  return nextIndex > last ? remaining : [...remaining, { first: nextIndex, last }];
}

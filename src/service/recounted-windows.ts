/**
 * Windows of the index that still count deleted traces. For statistics, their summaries and rows are made again from the blocks, which
 * come without these traces. The last ones are kept until the index itself is clean.
 */
import { asIndex, type LogIndex } from '../raft/types.ts';
import type { ReadableWindow } from '../query/scan/readable-window.ts';
import type { ScanPlatform } from '../query/scan/window-scan.ts';
import { Summariser } from '../store/blocks/summariser.ts';
import { countedBlock } from '../store/index/counted-blocks.ts';
import { RowSums } from '../store/index/row-sums.ts';
import type { WindowRows } from '../store/index/window-rows.ts';
import { WindowSummary } from '../store/index/window-summary.ts';

interface Recounted {
  readonly summary: WindowSummary;
  readonly rows: WindowRows;
}

/** Each has about 8,000 traces. */
const keptMax = 64;

export class RecountedWindows {
  readonly #platform: ScanPlatform;
  readonly #kept = new Map<string, Promise<Recounted>>();

  constructor(platform: ScanPlatform) {
    this.#platform = platform;
  }

  /** `unclean`: the blocks of the log that have such traces, ascending. Other windows stay as they are. */
  of(window: ReadableWindow, unclean: readonly LogIndex[]): ReadableWindow {
    if (!unclean.some((block) => block >= window.first && block <= window.last)) return window;
    const recounted = (): Promise<Recounted> => this.#recounted(window);
    return {
      ...window,
      hour: null,
      summary: async () => (await recounted()).summary,
      rows: async () => (await recounted()).rows,
      filterShard: async (shard) => (await recounted()).summary.filterShard(shard),
    };
  }

  #recounted(window: ReadableWindow): Promise<Recounted> {
    const key = `${window.log} ${window.first} ${window.last}`;
    const recounted = this.#kept.get(key) ?? this.#recount(window);
    this.#kept.delete(key);
    this.#kept.set(key, recounted);
    // Whoever asks next tries again.
    recounted.catch(() => this.#kept.delete(key));
    const [oldest] = this.#kept.keys();
    if (this.#kept.size > keptMax && oldest !== undefined) this.#kept.delete(oldest);
    return recounted;
  }

  async #recount({ first, last, read }: ReadableWindow): Promise<Recounted> {
    const [summary, rows, summariser] = [new WindowSummary(), new RowSums(), new Summariser()];
    for (let index = first; index <= last; index = asIndex(index + 1)) {
      const entry = await read(index);
      if (entry?.kind !== 'block') continue;
      const block = await countedBlock(entry, summariser, this.#platform);
      summary.add(index, block.summary);
      rows.add(block.rows);
    }
    return { summary, rows: rows.note()() };
  }
}

/** Reads the summaries, filters and rows of index windows on disk, for searches and statistics. */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { CorruptionError } from '../storage-errors.ts';
import { filterKey, hourKey, openRecord, rowsKey, type StoredWindow, summaryKey } from './index-records.ts';
import { NewestWindows } from './newest-windows.ts';
import { WindowRollups } from './window-rows.ts';
import { WindowSummary } from './window-summary.ts';

export interface SummaryReaderOptions {
  readonly codec: Codec;
  /** Reads records. Rejects with `DamagedError`. */
  readonly get: (keys: readonly Uint8Array[]) => Promise<(Uint8Array | undefined)[]>;
  /** Memory for the summaries that it keeps. */
  readonly keptBytesMax?: number;
}

type Numbered = Pick<StoredWindow, 'number'>;

/** Every method rejects with `DamagedError` if the record is missing or damaged. */
export class SummaryReader {
  readonly #options: SummaryReaderOptions;
  readonly #summaries: NewestWindows<WindowSummary>;
  readonly #rows: NewestWindows<WindowRollups>;
  readonly #hours: NewestWindows<WindowRollups>;

  constructor(options: SummaryReaderOptions) {
    this.#options = options;
    const { codec, keptBytesMax = limits.searchSummaryBytesMax } = options;
    this.#summaries = new NewestWindows({
      bytesMax: keptBytesMax,
      read: async (number, limiter) => {
        const where = `the search summary of window ${number}`;
        return WindowSummary.decode(await limiter(() => this.#record(summaryKey(number), where)), codec);
      },
    });
    this.#rows = new NewestWindows({
      bytesMax: limits.windowRowsBytesMax,
      read: async (number, limiter) =>
        WindowRollups.decode(await limiter(() => this.#record(rowsKey(number), `the rows of window ${number}`)), codec),
    });
    this.#hours = new NewestWindows({
      bytesMax: limits.hourSumsBytesMax,
      read: async (number, limiter) => {
        const where = `the sum of the hour up to window ${number}`;
        return WindowRollups.decode(await limiter(() => this.#record(hourKey(number), where)), codec);
      },
    });
  }

  /** All but the filters of a window that has a summary. */
  summary({ number }: Numbered, limiter: Limiter): Promise<WindowSummary> {
    return this.#summaries.get(number, limiter);
  }

  /** The rows of a window that has them. */
  rows({ number }: Numbered, limiter: Limiter): Promise<WindowRollups> {
    return this.#rows.get(number, limiter);
  }

  /** The sum of the hour that ends with the window, which has one. */
  hour({ number }: Numbered, limiter: Limiter): Promise<WindowRollups> {
    return this.#hours.get(number, limiter);
  }

  /** One shard of the filters of all blocks of the window. */
  filterShard({ number }: Numbered, shard: number, limiter: Limiter): Promise<Uint8Array> {
    const where = `part ${shard} of the filters of window ${number}`;
    return limiter(() => this.#record(filterKey(number, shard), where));
  }

  /** The window has changed on the disk. */
  forget({ number }: Numbered): void {
    for (const kept of [this.#summaries, this.#rows, this.#hours]) kept.forget(number);
  }

  async #record(key: Uint8Array, where: string): Promise<Uint8Array> {
    const [record] = await this.#options.get([key]);
    if (record === undefined) throw new CorruptionError(where, 'it is missing');
    return openRecord(key, record, where);
  }
}

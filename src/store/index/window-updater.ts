/**
 * Updates windows after they were built: backfills summaries, rollups and trace marks, and replaces windows that contain deleted traces.
 *
 * A window may be dropped, replaced or reset during any `await`, so each update checks that it is still current before it writes.
 * Backfilled records can be recomputed and are written unsynced; a replacement is synced.
 */
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { LogIndex } from '../../raft/types.ts';
import { unlimited } from '../../platform/semaphore.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { bucketKey, earlierTimesKey, filterKey, hourKey, StoredWindow, windowKey } from './index-records.ts';
import { closedHours, HourRows, hourSumOf, type WindowsOfHour, windowsOfItsHour } from './hour-sums.ts';
import type { IndexWindow } from './index-window.ts';
import { filterShards } from '../blocks/value-filter.ts';
import { recordAt, rowsRecord, summaryRecords } from './searchable-window.ts';
import { RollupAccumulator } from './row-sums.ts';
import type { BlockRollups } from '../blocks/block-rollups.ts';
import type { WindowRollups } from './window-rows.ts';
import type { WindowSummary } from './window-summary.ts';
import { invariant } from '../../raft/invariant.ts';
import { bucketCount, encodePostings } from './postings.ts';
import { NewMarks, unmarkedWindows } from './trace-marks.ts';
import { decodeBucket } from './index-scanner.ts';
import type { IndexStore } from './index-store.ts';
import type { WindowList, WindowSeen } from './window-list.ts';

const bucketsPerRead = 32;

export interface WindowUpdaterOptions {
  readonly codec: Codec;
  readonly executor: Executor;
  readonly filterBytesMax: number;
}

export class WindowUpdater {
  readonly #store: IndexStore;
  readonly #windows: WindowList;
  readonly #options: WindowUpdaterOptions;

  constructor(store: IndexStore, windows: WindowList, options: WindowUpdaterOptions) {
    this.#store = store;
    this.#windows = windows;
    this.#options = options;
  }

  /** The newest block in memory whose spans are not counted by minute, or null. */
  get uncounted(): LogIndex | null {
    const newest = this.#windows.inMemory.findLast(({ uncounted }) => uncounted.size > 0);
    return [...(newest?.uncounted ?? [])].at(-1) ?? null;
  }

  /** Adds the rows of such a block. */
  addRows(block: LogIndex, rows: BlockRollups): void {
    for (const window of this.#windows.inMemory) window.addRows(block, rows);
  }

  /** The newest window on disk without a summary or without rows, or null. */
  get unsummarised(): WindowSeen | null {
    const window = this.#windows.stored.findLast(({ times, hasRows }) => times === null || !hasRows);
    return window === undefined ? null : { first: window.first, last: window.last, ...window.weight };
  }

  /** Adds what a window on disk lacks of these. Rejects when the write failed; nothing is lost. */
  async addSummary({ first, last }: WindowSeen, summary: WindowSummary, rows: WindowRollups): Promise<void> {
    await this.#store.protect(async () => {
      const window = this.#windows.stored.find((each) => each.first === first && each.last === last);
      // Meanwhile the window may have been replaced, and a summary of its former entries must not come back.
      if (window === undefined || window.isComplete || !summary.isWhole) return;
      const { number } = window;
      const { codec } = this.#options;
      const store = await this.#store.keyValue;
      const write = (operations: KeyValueOperation[]): Promise<void> => this.#store.writeUnsynced(store, operations);
      // The window is searched by its summary only once all of it is written.
      const [times, ...rest] = window.times === null ? summaryRecords(number, summary, codec) : [];
      if (rest.length > 0) await write(rest);
      const value = window.encode({ hasRows: true });
      const record: KeyValueOperation = { type: 'put', key: windowKey(number), value };
      // A window of 0.2.0-dev has another record there, which this one does not need.
      const earlier: KeyValueOperation = { type: 'del', key: earlierTimesKey(number) };
      await write([record, rowsRecord(number, rows, codec), ...(times === undefined ? [] : [times, earlier])]);
      window.hasRows = true;
      window.times ??= { near: summary.near, far: summary.far };
    });
  }

  /** The newest hour on disk without a sum, or null. */
  get unsummed(): WindowsOfHour<StoredWindow> | null {
    const isReady = (windows: WindowsOfHour<StoredWindow>): boolean =>
      windows[0].hour === null && windows.every(({ hasRows }) => hasRows);
    return closedHours(this.#windows.stored).findLast(isReady) ?? null;
  }

  /** Adds up the rows of its windows. Rejects when the write failed; nothing is lost. */
  async sumHour(windows: WindowsOfHour<StoredWindow>): Promise<void> {
    const { codec, executor } = this.#options;
    const [sums, hourRows, summaries] = [new RollupAccumulator(), new HourRows(), this.#store.summaries];
    for (const window of windows) {
      const rows = await this.#store.protect(async () =>
        this.#windows.isCurrent(window) ? summaries.rows(window, unlimited) : null,
      );
      if (rows === null) return;
      sums.add(hourRows.of(rows));
      await executor.nextTurn();
    }
    const hour = hourSumOf(windows);
    const record = recordAt(hourKey(hour.number), sums.note()().encode(codec));
    const store = await this.#store.keyValue;
    // After a reset, other windows have these numbers.
    if (!windows.every((window) => this.#windows.isCurrent(window))) return;
    await this.#store.writeUnsynced(store, [record]);
    summaries.forget(hour);
    for (const window of windows) window.hour = hour;
  }

  /** The windows with these entries. All of them must be on disk: see `TraceIndex.flush`. */
  windowsWith(blocks: readonly LogIndex[]): readonly StoredWindow[] {
    const found = new Set<StoredWindow>();
    let at = 0;
    for (const block of blocks.toSorted((one, other) => one - other)) {
      while (at < this.#windows.stored.length && (this.#windows.stored[at] as StoredWindow).last < block) at += 1;
      const window = this.#windows.stored[at];
      if (window !== undefined && window.first <= block) found.add(window);
    }
    return [...found];
  }

  /**
   * Puts `remade` in place of a window on disk, which has the same entries, in one synced batch, and has the disk forget the former one.
   * Lookups and searches that began before go on. `remade` has the summary and the rows of all its blocks. Rejects when the write failed.
   */
  async replace(window: StoredWindow, remade: IndexWindow): Promise<void> {
    const { codec, executor } = this.#options;
    const { number } = window;
    const { summary } = remade;
    invariant(summary.isWhole && remade.uncounted.size === 0, 'a window is replaced by a complete one');
    const encoded = await executor.run(remade.encoding());
    const kept = StoredWindow.from(number, remade, encoded);
    kept.hasRows = true;
    kept.times = { near: summary.near, far: summary.far };
    kept.repeated = window.repeated;
    kept.hour = window.hour;
    // A record is never empty.
    const noFilters = new Uint8Array(1);
    const noBlocks = (bucket: number): Uint8Array =>
      encodePostings([{ fingerprint: bucket as Fingerprint, indices: [] }], window.first);
    const operations = [
      { type: 'put' as const, key: windowKey(number), value: kept.encode() },
      // A lookup may be about to read a bucket that is empty now.
      ...Array.from({ length: bucketCount }, (_, bucket) => bucket)
        .filter((bucket) => window.hasBucket(bucket) && !kept.hasBucket(bucket))
        .map((bucket) => recordAt(bucketKey(number, bucket), noBlocks(bucket))),
      ...encoded.buckets.map(({ bucket, postings }) => recordAt(bucketKey(number, bucket), postings)),
      ...Array.from({ length: filterShards }, (_, shard) => recordAt(filterKey(number, shard), noFilters)),
      ...summaryRecords(number, summary, codec),
      rowsRecord(number, remade.noteRows()(), codec),
      { type: 'del' as const, key: earlierTimesKey(number) },
    ];
    if (window.isMarked) kept.forgetFilter();
    await this.#store.protect(async () => {
      const store = await this.#store.keyValue;
      const before = await this.#store.read((from) => from.get(filterKey(number, 0)));
      if (!this.#windows.isCurrent(window)) return;
      // From now on, nobody knows which filters a search reads.
      window.replaced = { shardBytes: Math.max(before?.length ?? 0, summary.filterShard(0).length) };
      try {
        await store.batch(operations, { sync: true });
      } catch (error) {
        window.replaced = null;
        this.#store.writeFailed = true;
        throw error;
      }
      if (!this.#windows.isCurrent(window)) return;
      this.#windows.stored = this.#windows.stored.map((each) => (each === window ? kept : each));
      this.#store.summaries.forget(window);
      const hour = windowsOfItsHour(this.#windows.stored, kept);
      const { number: sum } = hourSumOf(hour);
      if (await this.#store.has(hourKey(sum))) await this.sumHour(hour);
      for (const each of new Set([number, sum])) await store.compact({ gte: windowKey(each), lt: windowKey(each + 1) });
    });
  }

  /** Old windows whose filters take too much memory, or null. */
  get unmarked(): readonly StoredWindow[] | null {
    return unmarkedWindows(this.#windows.stored, this.#options.filterBytesMax);
  }

  /** Writes marks of their traces, and forgets their filters. Rejects when the write failed; nothing is lost. */
  async markTraces(windows: readonly StoredWindow[]): Promise<void> {
    const marks = new NewMarks(windows);
    for (const window of windows)
      for (let bucket = 0; bucket < bucketCount; bucket += bucketsPerRead) {
        const buckets = Array.from({ length: bucketsPerRead }, (_, at) => bucket + at).filter((one) =>
          window.hasBucket(one),
        );
        const records = await this.#store.protect(async () =>
          this.#windows.isCurrent(window)
            ? this.#store.read((store) => store.getMany(buckets.map((one) => bucketKey(window.number, one))))
            : null,
        );
        if (records === null) return;
        for (const [at, one] of buckets.entries()) marks.add(window, one, decodeBucket(window, one, records[at]));
        await this.#options.executor.nextTurn();
      }
    const store = await this.#store.keyValue;
    // After a reset, other windows have these numbers.
    if (!windows.every((window) => this.#windows.isCurrent(window))) return;
    await this.#store.writeUnsynced(store, marks.records);
    for (const window of windows) window.forgetFilter();
  }
}

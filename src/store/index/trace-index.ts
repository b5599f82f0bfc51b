/**
 * Maps trace ids to log entries (rules F1, F2). It is a cache: the log can always rebuild it. Must always hold:
 *
 *   flushed.applied <= applied;  windows on disk, full ones and the open one follow each other without a gap
 *
 * - A lookup returns every applied entry that holds the trace. If a record is missing or damaged, the lookup throws.
 * - A flush is one synced batch: whole windows, and how far they reach. Later entries are replayed from the log.
 * - A failed write costs nothing but memory: the windows stay there, and a later flush opens the store again (rule A5).
 * - Windows that are trimmed completely are dropped, oldest first: from memory, then by a synced flush record, and only
 *   then from the store. A lookup sees every window that exists when it is called, and their keys stay until it has
 *   finished (rule D3).
 */
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Clock } from '../../platform/clock.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { Executor } from '../../platform/executor.ts';
import type { KeyValue, KeyValueOperation } from '../../platform/key-value.ts';
import { emptyLog, type EntryHash, type LogFacts, type LogIndex } from '../../raft/types.ts';
import { DamagedError } from '../damaged.ts';
import { type InTurn, now } from '../log/disk-reads.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import {
  bucketKey,
  openRecord,
  decodeFlushRecord,
  earlierTimesKey,
  exportsKey,
  filterKey,
  hasRepeated,
  hourKey,
  marksKey,
  repeatedKey,
  sealRecord,
  encodeFlushRecord,
  firstKey,
  flushKey,
  keysEnd,
  StoredWindow,
  timesKey,
  windowKey,
  windowOfFlushKey,
} from './index-records.ts';
import { closedHours, HourRows, hourSumOf, type WindowsOfHour, windowsOfItsHour } from './hour-sums.ts';
import { decodeBlockExports, decodeRepeated, encodeBlockExports, encodeRepeated } from './export-records.ts';
import { IndexCleaner } from './index-cleaner.ts';
import { IndexDigest } from './index-digest.ts';
import { IndexWindow } from './index-window.ts';
import { filterShards } from '../blocks/value-filter.ts';
import type { IndexedBlock } from '../blocks/indexed-block.ts';
import { type RepeatedSpans, RecentExports } from './recent-exports.ts';
import {
  type Ask,
  recordAt,
  rowsRecord,
  searchableInMemory,
  searchableOnDisk,
  type SearchableWindow,
  summaryRecords,
} from './searchable-window.ts';
import { RowSums } from './row-sums.ts';
import { SummaryReader } from './summary-reader.ts';
import type { BlockRows } from '../blocks/block-rows.ts';
import type { WindowRows } from './window-rows.ts';
import type { WindowSummary } from './window-summary.ts';
import { invariant } from '../../raft/invariant.ts';
import { bucketCount, bucketOf, decodePostings, encodePostings, findPosting, type Posting } from './postings.ts';
import { lastTogether, NewMarks, TraceMarks, unmarkedWindows } from './trace-marks.ts';
import type { EntryWeight } from '../log/entry.ts';

export interface TraceIndexOptions {
  /** Opens the store `index`; called again after a failed write. */
  readonly openStore: () => Promise<KeyValue>;
  /** Removes the closed store with all it holds. */
  readonly destroyStore: () => Promise<void>;
  readonly executor: Executor;
  readonly codec: Codec;
  readonly clock: Clock;
  readonly clusterId: string;
  readonly incarnation: string;
  /** The facts of the log up to an entry. Every flush record keeps them, so that a start need not read the log again. */
  readonly facts?: (upTo: LogIndex) => LogFacts | undefined;
  readonly windowTraces?: number;
  /** A window is also closed before it would span more entry time, and once its entries have `windowBytes`. */
  readonly windowMs?: number;
  readonly windowBytes?: number;
  readonly flushEntries?: number;
  readonly flushMs?: number;
  readonly flushWindows?: number;
  /** How many completely trimmed windows are kept. */
  readonly expiredWindows?: number;
  /** Memory for the filters of windows on disk. */
  readonly filterBytesMax?: number;
}

/** How far an index goes: an entry, and its hash. */
export interface AppliedPosition {
  readonly applied: LogIndex;
  readonly hash: EntryHash;
}

/** A window, and what its entries weigh. */
export interface WindowSeen {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly bytes: number;
  /** The entry time of the last one. */
  readonly timeMs: number;
}

const start: AppliedPosition = { applied: emptyLog.index, hash: emptyLog.hash };
const recordsPerRead = 64;
const bucketsPerRead = 32;
const referencesPerStep = 1_024;

export class TraceIndex {
  readonly #options: Required<TraceIndexOptions>;
  #store: Promise<KeyValue>;
  #windows: StoredWindow[] = [];
  #firstWindow = 0;
  /** The first window that the newest flush record names. */
  #recordedFirst = 0;
  /** Everything up to here is trimmed. */
  #trimmedTo: LogIndex = start.applied;
  readonly #cleaner: IndexCleaner;
  #summaries: SummaryReader;
  readonly #marks = new TraceMarks((keys) => this.#read((store) => store.getMany(keys)));
  /** The reads from windows on disk that are under way. */
  readonly #reads = new Set<Promise<unknown>>();
  /** Full windows that are not on disk, oldest first. */
  #full: IndexWindow[] = [];
  #open = new IndexWindow(start.applied, start.hash);
  #exports = new RecentExports();
  #flushed: AppliedPosition | null = null;
  #facts: LogFacts | undefined;
  #damaged: string | null = null;
  #flushing: Promise<void> | null = null;
  #triedAtMs: number;
  #writeFailed = false;
  #hasCompactedDropped = false;

  private constructor(options: TraceIndexOptions, store: KeyValue) {
    this.#options = {
      windowTraces: limits.indexWindowTraces,
      windowMs: Infinity,
      windowBytes: Infinity,
      flushEntries: limits.indexFlushEntries,
      flushMs: limits.indexFlushMs,
      flushWindows: limits.indexFlushWindows,
      expiredWindows: limits.indexExpiredWindows,
      filterBytesMax: limits.traceFilterBytesMax,
      facts: () => undefined,
      ...options,
    };
    this.#cleaner = new IndexCleaner(options.executor, () => {
      this.#writeFailed = true;
    });
    this.#summaries = this.#newSummaries();
    this.#store = Promise.resolve(store);
    this.#triedAtMs = options.clock.monotonicMs();
  }

  /**
   * Opens the index as of its last flush. The caller then compares `flushed` with the log. It calls `reset` when the
   * log has another hash there, or when `damaged` is not null. Then it applies the entries after `applied`. Rejects
   * with `UnsupportedFormatError`.
   */
  static async open(options: TraceIndexOptions): Promise<TraceIndex> {
    const index = new TraceIndex(options, await options.openStore());
    try {
      await index.#load();
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      index.#damaged = error.message;
    }
    await index.#startCleaning();
    return index;
  }

  async #load(): Promise<void> {
    const range = { gte: firstKey, lt: keysEnd, reverse: true, limit: 1 };
    const [newest] = await this.#read((store) => store.range(range));
    if (newest === undefined) return;
    const [key, record] = newest;
    const lastWindow = windowOfFlushKey(key);
    if (lastWindow === null) throw new DamagedError('the index', 'it does not end with a flush record');
    const flush = decodeFlushRecord(key, record);
    const { clusterId, incarnation } = this.#options;
    if (flush.clusterId !== clusterId || flush.incarnation !== incarnation) {
      throw new DamagedError('the index', 'it belongs to another cluster or another disk');
    }
    this.#windows = await this.#loadWindows(flush.firstWindow, lastWindow);
    this.#firstWindow = flush.firstWindow;
    this.#recordedFirst = flush.firstWindow;
    if (this.#windows.at(-1)?.last !== flush.applied)
      throw new DamagedError('the index', 'its windows do not reach its end');
    this.#flushed = { applied: flush.applied, hash: flush.hash };
    this.#facts = flush.facts;
    this.#open = new IndexWindow(flush.applied, flush.hash);
    await this.#loadExports();
    for (const windows of closedHours(this.#windows)) {
      const hour = hourSumOf(windows);
      if (await this.#has(hourKey(hour.number))) for (const window of windows) window.hour = hour;
    }
  }

  async #has(key: Uint8Array): Promise<boolean> {
    const found = await this.#read((store) => store.keys({ gte: key, lt: Uint8Array.of(...key, 0), limit: 1 }));
    return found.length > 0;
  }

  /** Exports that come next can repeat those of the last minutes. */
  async #loadExports(): Promise<void> {
    const sinceMs = (this.#windows.at(-1)?.weight.timeMs ?? 0) - limits.repeatedExportMs;
    for (const { number, weight } of this.#windows) {
      if (weight.timeMs < sinceMs) continue;
      const key = exportsKey(number);
      const record = await this.#read((store) => store.get(key));
      // Earlier versions have none.
      if (record === undefined) continue;
      const exports = decodeBlockExports(openRecord(key, record, `the exports of window ${number} of the index`));
      for (const { block, timeMs, exportList } of exports) this.#exports.add(block, timeMs, exportList);
    }
  }

  async #loadWindows(first: number, last: number): Promise<StoredWindow[]> {
    const windows: StoredWindow[] = [];
    let marked = { last: -1, areThere: false };
    while (first + windows.length <= last) {
      const from = first + windows.length;
      const count = Math.min(recordsPerRead, last - from + 1);
      const numbers = Array.from({ length: count }, (_, offset) => from + offset);
      const keys = [windowKey, timesKey, earlierTimesKey].flatMap((keyFor) => numbers.map(keyFor));
      const records = await this.#read((store) => store.getMany(keys));
      for (const [offset, number] of numbers.entries()) {
        const record = records[offset];
        if (record === undefined) throw new DamagedError(`window ${number} of the index`, 'it is missing');
        const window = StoredWindow.decode(number, record, records[count + offset], records[2 * count + offset]);
        if (hasRepeated(record)) window.repeated = await this.#repeatedIn(number);
        const end = lastTogether(number);
        if (end !== marked.last) marked = { last: end, areThere: await this.#has(marksKey(end, 0)) };
        // At once, because the filters of all windows need not fit into memory.
        if (marked.areThere) window.forgetFilter();
        const before = windows.at(-1);
        if (before !== undefined && window.first !== before.last + 1) {
          throw new DamagedError(`window ${window.number} of the index`, 'it does not follow the one before');
        }
        windows.push(window);
      }
    }
    return windows;
  }

  async #repeatedIn(number: number): Promise<RepeatedSpans[]> {
    const [key, where] = [repeatedKey(number), `the repeated spans of window ${number} of the index`];
    const record = await this.#read((store) => store.get(key));
    if (record === undefined) throw new DamagedError(where, 'they are missing');
    return decodeRepeated(openRecord(key, record, where));
  }

  #newSummaries(): SummaryReader {
    return new SummaryReader({ codec: this.#options.codec, get: (keys) => this.#read((from) => from.getMany(keys)) });
  }

  /** A failed read counts as damage: the log can rebuild the index. */
  async #read<Result>(look: (store: KeyValue) => Promise<Result>): Promise<Result> {
    try {
      return await look(await this.#store);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      throw new DamagedError('the index', `its store cannot be read: ${error.message}`, { cause: error });
    }
  }

  /** As of the last flush; null when there is none. */
  get flushed(): AppliedPosition | null {
    return this.#flushed;
  }
  /** The facts of the log at the last flush before this start, or later. */
  get factsFound(): LogFacts | undefined {
    return this.#facts;
  }
  /** Why the index must be reset and rebuilt from the log, or null. */
  get damaged(): string | null {
    return this.#damaged;
  }
  /** The last entry taken in. */
  get applied(): LogIndex {
    return this.#open.last;
  }
  /** The exports of the last minutes. */
  get exports(): RecentExports {
    return this.#exports;
  }
  /** Whether the disk has nothing of the entries up to this one any more, which are trimmed. */
  hasForgotten(index: LogIndex): boolean {
    const first = this.#windows[0]?.first ?? Infinity;
    return first > index && this.#recordedFirst === this.#firstWindow && this.#cleaner.hasCleaned(this.#recordedFirst);
  }
  /**
   * Has the disk forget all windows that were dropped, also if a crash came between their deletion and their compaction. Resolves with
   * false while some are still being deleted. Rejects when the write failed.
   */
  async forgetDropped(): Promise<boolean> {
    const first = this.#recordedFirst;
    if (first !== this.#firstWindow || !this.#cleaner.hasCleaned(first)) return false;
    if (first > 0 && !this.#hasCompactedDropped)
      await this.#reading(async () => (await this.#store).compact({ gte: firstKey, lt: windowKey(first) }));
    this.#hasCompactedDropped = true;
    return true;
  }
  /** The first entry that the index covers, or will cover. */
  get first(): LogIndex {
    return (this.#windows[0] ?? this.#full[0] ?? this.#open).first;
  }
  /** The windows on disk and in memory, oldest first, without gaps. */
  get windows(): readonly WindowSeen[] {
    const inMemory = [...this.#full, this.#open].filter(({ entryCount }) => entryCount > 0);
    return [...this.#windows, ...inMemory].map(({ first, last, weight }) => ({ first, last, ...weight }));
  }

  /**
   * Empties the index, to be rebuilt from the entry after `position` on. The store is removed as a whole: an unreadable
   * store cannot be emptied key by key. Rejects with a `DiskError`; a later call tries again.
   */
  async reset(position: AppliedPosition = start): Promise<void> {
    invariant(this.#flushing === null, 'no reset during a flush');
    this.#damaged = 'it is being reset';
    // Windows are numbered from zero again. A read under way may still keep a summary, under the number of an old window.
    this.#summaries = this.#newSummaries();
    this.#windows = [];
    this.#firstWindow = 0;
    this.#recordedFirst = 0;
    this.#full = [];
    this.#open = new IndexWindow(position.applied, position.hash);
    this.#exports = new RecentExports();
    this.#flushed = null;
    const { openStore, destroyStore } = this.#options;
    this.#store = this.#closed().then(destroyStore).then(openStore);
    await this.#store;
    this.#writeFailed = false;
    this.#damaged = null;
  }

  /** Adds the entry after `applied`. */
  apply(index: LogIndex, hash: EntryHash, block: IndexedBlock, weight: EntryWeight): void {
    this.#assertSound();
    const { windowTraces, windowMs, windowBytes } = this.#options;
    if (this.#open.entryCount > 0 && weight.timeMs - this.#open.firstTimeMs > windowMs) this.#closeOpen();
    this.#open.add(index, hash, block, weight);
    const { exportList } = block;
    if (exportList !== undefined && exportList.length > 0) {
      const repeated = this.#exports.add(index, weight.timeMs, exportList);
      this.#open.noteExports({ block: index, timeMs: weight.timeMs, exportList }, repeated);
    }
    if (this.#open.traceCount >= windowTraces || this.#open.weight.bytes >= windowBytes) this.#closeOpen();
  }

  /**
   * Everything up to `base` is trimmed. The next `maybeFlush` drops the windows that hold nothing else, but keeps the
   * newest `expiredWindows` of them: they tell a lookup that a part of a trace has expired. May be called at any time.
   */
  trimTo(base: LogIndex): void {
    if (base > this.#trimmedTo) this.#trimmedTo = base;
  }

  /** How many of the windows on disk must be dropped. */
  get #expired(): number {
    const { expiredWindows } = this.#options;
    const isLeft = ({ last }: { last: LogIndex }): boolean => last > this.#trimmedTo;
    const onDisk = this.#windows.findIndex(isLeft);
    if (onDisk >= 0) return Math.max(0, onDisk - expiredWindows);
    const inMemory = this.#full.findIndex(isLeft);
    const count = this.#windows.length + (inMemory < 0 ? this.#full.length : inMemory);
    return Math.min(this.#windows.length, Math.max(0, count - expiredWindows));
  }

  #dropExpired(): void {
    const count = this.#expired;
    this.#windows = this.#windows.slice(count);
    this.#firstWindow += count;
    if (this.#options.expiredWindows > 0 || this.#flushed !== null) return;
    // Nothing is on disk yet, so windows that hold nothing any more never have to go there.
    this.#full = this.#full.filter(({ last }) => last > this.#trimmedTo);
  }

  async #startCleaning(): Promise<void> {
    if (this.#recordedFirst === 0 || this.#damaged !== null) return;
    const unread = Promise.allSettled(this.#reads);
    this.#cleaner.start({ store: await this.#store, firstWindow: this.#recordedFirst, unread });
  }

  /** Runs `look`, and keeps the keys of all current windows until it has finished. */
  async #reading<Result>(look: () => Promise<Result>): Promise<Result> {
    this.#assertSound();
    const reads = look();
    this.#reads.add(reads);
    try {
      return await reads;
    } finally {
      this.#reads.delete(reads);
    }
  }

  #closeOpen(): void {
    const { last, lastHash } = this.#open;
    this.#full.push(this.#open);
    this.#open = new IndexWindow(last, lastHash);
  }

  /**
   * The entries that may hold the trace, ascending, each once. Disk reads go through `inTurn`. Rejects with
   * `DamagedError`: then rebuild.
   */
  lookup(fingerprint: Fingerprint, inTurn: InTurn = now): Promise<LogIndex[]> {
    return this.#reading(() => this.#lookup(fingerprint, inTurn));
  }

  async #lookup(fingerprint: Fingerprint, inTurn: InTurn): Promise<LogIndex[]> {
    const inMemory = [...this.#full, this.#open].flatMap((window) => window.find(fingerprint));
    const mayHave = this.#windows.filter((window) => window.mayHave(fingerprint));
    const windows = await this.#marks.among(mayHave, fingerprint, inTurn);
    if (windows.length === 0) return inMemory;
    const keys = windows.map((window) => bucketKey(window.number, bucketOf(fingerprint)));
    const records = await inTurn(() => this.#read((store) => store.getMany(keys)));
    const onDisk = windows.flatMap((window, at) => {
      const where = `bucket ${bucketOf(fingerprint)} of window ${window.number} of the index`;
      const record = records[at];
      if (record === undefined) throw new DamagedError(where, 'it is missing');
      const postings = openRecord(keys[at] as Uint8Array, record, where);
      const found = findPosting(postings, fingerprint, window.first);
      if (found === null) throw new DamagedError(where, 'it does not hold whole postings');
      return found;
    });
    return [...onDisk, ...inMemory];
  }

  /** All windows, for a search: oldest first. */
  get searchable(): readonly SearchableWindow[] {
    return this.searchableBy((look) => look());
  }

  /** The same, and each read goes through `ask`. */
  searchableBy(ask: Ask): readonly SearchableWindow[] {
    this.#assertSound();
    const onDisk = searchableOnDisk(this.#windows, {
      summaries: this.#summaries,
      stored: (window, look) => ask(() => this.#reading(async () => (this.#isReadable(window) ? look() : null))),
    });
    const inMemory = [...this.#full, this.#open].filter(({ entryCount }) => entryCount > 0);
    return [...onDisk, ...inMemory.map((window) => searchableInMemory(window, ask))];
  }

  /** Windows are numbered without gaps. To look through all of them for each would take longest in a large index. */
  #isLeft(window: StoredWindow): boolean {
    return this.#now(window) === window;
  }

  #now(window: StoredWindow): StoredWindow | undefined {
    return this.#windows[window.number - (this.#windows[0]?.number ?? 0)];
  }

  #isReadable(window: StoredWindow): boolean {
    const current = this.#now(window);
    return current === window || (window.replaced !== null && current?.first === window.first);
  }

  /** The newest block in memory whose spans are not counted by minute, or null. */
  get uncounted(): LogIndex | null {
    const newest = [...this.#full, this.#open].findLast(({ uncounted }) => uncounted.size > 0);
    return [...(newest?.uncounted ?? [])].at(-1) ?? null;
  }

  /** Adds the rows of such a block. */
  addRows(block: LogIndex, rows: BlockRows): void {
    for (const window of [...this.#full, this.#open]) window.addRows(block, rows);
  }

  /** The newest window on disk without a summary or without rows, or null. */
  get unsummarised(): WindowSeen | null {
    const window = this.#windows.findLast(({ times, hasRows }) => times === null || !hasRows);
    return window === undefined ? null : { first: window.first, last: window.last, ...window.weight };
  }

  /** Adds what a window on disk lacks of these. Rejects when the write failed; nothing is lost. */
  async addSummary({ first, last }: WindowSeen, summary: WindowSummary, rows: WindowRows): Promise<void> {
    await this.#reading(async () => {
      const window = this.#windows.find((each) => each.first === first && each.last === last);
      // Meanwhile the window may have been replaced, and a summary of its former entries must not come back.
      if (window === undefined || window.isComplete || !summary.isWhole) return;
      const { number } = window;
      const { codec } = this.#options;
      const store = await this.#store;
      const write = (operations: KeyValueOperation[]): Promise<void> => this.#writeUnsynced(store, operations);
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
    return closedHours(this.#windows).findLast(isReady) ?? null;
  }

  /** Adds up the rows of its windows. Rejects when the write failed; nothing is lost. */
  async sumHour(windows: WindowsOfHour<StoredWindow>): Promise<void> {
    const { codec, executor } = this.#options;
    const [sums, hourRows, summaries] = [new RowSums(), new HourRows(), this.#summaries];
    for (const window of windows) {
      const rows = await this.#reading(async () => (this.#isLeft(window) ? summaries.rows(window, now) : null));
      if (rows === null) return;
      sums.add(hourRows.of(rows));
      await executor.nextTurn();
    }
    const hour = hourSumOf(windows);
    const record = recordAt(hourKey(hour.number), sums.note()().encode(codec));
    const store = await this.#store;
    // After a reset, other windows have these numbers.
    if (!windows.every((window) => this.#isLeft(window))) return;
    await this.#writeUnsynced(store, [record]);
    summaries.forget(hour);
    for (const window of windows) window.hour = hour;
  }

  /** The windows with these entries. All of them must be on disk: see `flush`. */
  windowsWith(blocks: readonly LogIndex[]): readonly StoredWindow[] {
    const found = new Set<StoredWindow>();
    let at = 0;
    for (const block of blocks.toSorted((one, other) => one - other)) {
      while (at < this.#windows.length && (this.#windows[at] as StoredWindow).last < block) at += 1;
      const window = this.#windows[at];
      if (window !== undefined && window.first <= block) found.add(window);
    }
    return [...found];
  }

  /** What a window on disk says of its traces. Rejects with `DamagedError`: then rebuild. */
  async postingsOf(window: StoredWindow): Promise<readonly Posting[]> {
    const buckets = Array.from({ length: bucketCount }, (_, bucket) => bucket).filter((one) => window.hasBucket(one));
    const keys = buckets.map((bucket) => bucketKey(window.number, bucket));
    const records = await this.#reading(() => this.#read((store) => store.getMany(keys)));
    return buckets.flatMap((bucket, at) => postingsOf(window, bucket, records[at]));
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
    await this.#reading(async () => {
      const store = await this.#store;
      const before = await this.#read((from) => from.get(filterKey(number, 0)));
      if (!this.#isLeft(window)) return;
      // From now on, nobody knows which filters a search reads.
      window.replaced = { shardBytes: Math.max(before?.length ?? 0, summary.filterShard(0).length) };
      try {
        await store.batch(operations, { sync: true });
      } catch (error) {
        window.replaced = null;
        this.#writeFailed = true;
        throw error;
      }
      if (!this.#isLeft(window)) return;
      this.#windows = this.#windows.map((each) => (each === window ? kept : each));
      this.#summaries.forget(window);
      const hour = windowsOfItsHour(this.#windows, kept);
      const { number: sum } = hourSumOf(hour);
      if (await this.#has(hourKey(sum))) await this.sumHour(hour);
      for (const each of new Set([number, sum])) await store.compact({ gte: windowKey(each), lt: windowKey(each + 1) });
    });
  }

  /** Old windows whose filters take too much memory, or null. */
  get unmarked(): readonly StoredWindow[] | null {
    return unmarkedWindows(this.#windows, this.#options.filterBytesMax);
  }

  /** Writes marks of their traces, and forgets their filters. Rejects when the write failed; nothing is lost. */
  async markTraces(windows: readonly StoredWindow[]): Promise<void> {
    const marks = new NewMarks(windows);
    for (const window of windows)
      for (let bucket = 0; bucket < bucketCount; bucket += bucketsPerRead) {
        const buckets = Array.from({ length: bucketsPerRead }, (_, at) => bucket + at).filter((one) =>
          window.hasBucket(one),
        );
        const records = await this.#reading(async () =>
          this.#isLeft(window)
            ? this.#read((store) => store.getMany(buckets.map((one) => bucketKey(window.number, one))))
            : null,
        );
        if (records === null) return;
        for (const [at, one] of buckets.entries()) marks.add(window, one, postingsOf(window, one, records[at]));
        await this.#options.executor.nextTurn();
      }
    const store = await this.#store;
    // After a reset, other windows have these numbers.
    if (!windows.every((window) => this.#isLeft(window))) return;
    await this.#writeUnsynced(store, marks.records);
    for (const window of windows) window.forgetFilter();
  }

  /** For what can be made again. */
  async #writeUnsynced(store: KeyValue, operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await store.batch(operations, { sync: false });
    } catch (error) {
      this.#writeFailed = true;
      throw error;
    }
  }

  /**
   * The first of these traces through which the index does not find `block`, an applied entry (rule F2). null when it
   * finds the block through all of them, or when the block's window is gone. Rejects with `DamagedError`: then rebuild.
   */
  unfound(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<Fingerprint | null> {
    return this.#reading(() => this.#unfound(block, fingerprints));
  }

  async #unfound(block: LogIndex, fingerprints: Iterable<Fingerprint>): Promise<Fingerprint | null> {
    const covers = ({ first, last }: { first: LogIndex; last: LogIndex }): boolean => first <= block && block <= last;
    const inMemory = [...this.#full, this.#open].find(covers);
    if (inMemory !== undefined) {
      for (const each of fingerprints) if (!inMemory.find(each).includes(block)) return each;
      return null;
    }
    const window = this.#windows.find(covers);
    if (window === undefined) return null;
    const byBucket = new Map<number, Fingerprint[]>();
    for (const each of fingerprints) {
      if (!window.mayHave(each)) return each;
      const bucket = byBucket.get(bucketOf(each));
      if (bucket === undefined) byBucket.set(bucketOf(each), [each]);
      else bucket.push(each);
    }
    const lacking = await this.#marks.lacking(window, byBucket);
    if (lacking !== null) return lacking;
    const buckets = [...byBucket.keys()];
    const keys = buckets.map((bucket) => bucketKey(window.number, bucket));
    const records = await this.#read((store) => store.getMany(keys));
    for (const [at, bucket] of buckets.entries()) {
      const leading = postingsOf(window, bucket, records[at]).filter(({ indices }) => indices.includes(block));
      const held = new Set(leading.map(({ fingerprint }) => fingerprint));
      const missing = byBucket.get(bucket)?.find((each) => !held.has(each));
      if (missing !== undefined) return missing;
    }
    return null;
  }

  /**
   * The digest of what the index says of the blocks in (above, to]. `to` is applied, and the index covers every entry
   * after `above`. Rejects with `DamagedError`: then rebuild.
   */
  digest(above: LogIndex, to: LogIndex): Promise<IndexDigest> {
    return this.#reading(() => this.#digest(above, to));
  }

  async #digest(above: LogIndex, to: LogIndex): Promise<IndexDigest> {
    invariant(
      above + 1 >= this.first,
      `the index begins at entry ${this.first}, and is asked for what follows ${above}`,
    );
    const digest = new IndexDigest();
    await this.#walk(above, to, (fingerprint, block) => digest.add(fingerprint, block));
    return digest;
  }

  /** The entries that may hold any of very many traces. It reads the whole index, and rejects as `lookup` does. */
  async blocksWith(isMeant: (fingerprint: Fingerprint) => boolean): Promise<LogIndex[]> {
    const blocks = new Set<LogIndex>();
    const visit = (fingerprint: Fingerprint, block: LogIndex): void => {
      if (isMeant(fingerprint)) blocks.add(block);
    };
    await this.#reading(() => this.#walk(start.applied, this.applied, visit));
    return [...blocks];
  }

  /** Visits each trace of each block in (above, to]. */
  async #walk(
    above: LogIndex,
    to: LogIndex,
    visit: (fingerprint: Fingerprint, block: LogIndex) => void,
  ): Promise<void> {
    const add = function* (postings: Iterable<Posting>): Generator<void, void> {
      let counted = 0;
      for (const { fingerprint, indices } of postings) {
        for (const block of indices) if (block > above && block <= to) visit(fingerprint, block);
        counted += indices.length;
        if (counted < referencesPerStep) continue;
        counted = 0;
        yield;
      }
    };
    const inMemory = [...this.#full, this.#open];
    const onDisk = this.#windows.filter(({ first, last }) => first <= to && last > above);
    for (const window of inMemory) await this.#options.executor.run(add(window.postings()));
    for (const window of onDisk) {
      const buckets = Array.from({ length: bucketCount }, (_, bucket) => bucket).filter((each) =>
        window.hasBucket(each),
      );
      while (buckets.length > 0) {
        const some = buckets.splice(0, recordsPerRead);
        const records = await this.#read((store) =>
          store.getMany(some.map((bucket) => bucketKey(window.number, bucket))),
        );
        for (const [at, bucket] of some.entries())
          await this.#options.executor.run(add(postingsOf(window, bucket, records[at])));
      }
    }
  }

  /**
   * Flushes when it is time: after `flushEntries` entries or `flushWindows` full windows, when a full window has waited
   * for `flushMs`, or when windows must be dropped. Resolves with whether it flushed. Rejects when the write failed;
   * nothing is lost, and a later call tries again.
   */
  async maybeFlush(): Promise<boolean> {
    if (this.#flushing !== null || this.#damaged !== null) return false;
    const { clock, flushEntries, flushMs, flushWindows } = this.#options;
    const waited = clock.monotonicMs() - this.#triedAtMs >= flushMs;
    if (this.#writeFailed && !waited) return false;
    const entries = this.applied - (this.#full[0] ?? this.#open).first + 1;
    if (entries >= flushEntries) await this.flush();
    else if (this.#full.length >= flushWindows || (waited && this.#full.length > 0) || this.#mustTrim)
      await this.#flushFull();
    else return false;
    return true;
  }

  /** Windows must be dropped, or were dropped in memory but not yet in the flush record. */
  get #mustTrim(): boolean {
    return this.#expired > 0 || this.#recordedFirst < this.#firstWindow;
  }

  /** Writes all that is in memory. Rejects when the write failed; nothing is lost. */
  async flush(): Promise<void> {
    this.#assertSound();
    await this.#flushing?.catch(() => undefined);
    if (this.#open.entryCount > 0) this.#closeOpen();
    await this.#flushFull();
  }

  /** Resolves when no flush is under way, however the last one ended. */
  async whenFlushEnded(): Promise<void> {
    await this.#flushing?.catch(() => undefined);
  }

  #flushFull(): Promise<void> {
    this.#flushing ??= this.#writeFull().finally(() => {
      this.#flushing = null;
    });
    return this.#flushing;
  }

  async #writeFull(): Promise<void> {
    this.#triedAtMs = this.#options.clock.monotonicMs();
    if (this.#writeFailed) await this.#reopenStore();
    // After a replay, or a time without disk space, there are more full windows than one batch should hold.
    this.#dropExpired();
    for (let left = this.#full.length; left > 0; left -= this.#options.flushWindows) {
      await this.#writeWindows(this.#full.slice(0, Math.min(left, this.#options.flushWindows)));
    }
    if (this.#recordedFirst < this.#firstWindow) await this.#writeWindows([]);
    await this.#startCleaning();
  }

  /** Writes one synced batch: these windows (the oldest in memory), how far they reach, and the first window. */
  async #writeWindows(windows: readonly IndexWindow[]): Promise<void> {
    const last = windows.at(-1);
    const flushed = last === undefined ? this.#flushed : { applied: last.last, hash: last.lastHash };
    invariant(flushed !== null, 'a flush has windows, or follows one that had');
    const firstWindow = this.#firstWindow;
    const stored: StoredWindow[] = [];
    const operations: KeyValueOperation[] = [];
    const put = (key: Uint8Array, value: Uint8Array): number => operations.push({ type: 'put', key, value });
    for (const window of windows) {
      const number = firstWindow + this.#windows.length + stored.length;
      const encoded = await this.#options.executor.run(window.encoding());
      const kept = StoredWindow.from(number, window, encoded);
      stored.push(kept);
      kept.hasRows = window.uncounted.size === 0;
      kept.repeated = window.repeated;
      if (kept.repeated.length > 0) operations.push(recordAt(repeatedKey(number), encodeRepeated(kept.repeated)));
      if (window.exports.length > 0) operations.push(recordAt(exportsKey(number), encodeBlockExports(window.exports)));
      if (kept.hasRows) operations.push(rowsRecord(number, window.noteRows()(), this.#options.codec));
      put(windowKey(number), kept.encode());
      for (const { bucket, postings } of encoded.buckets) {
        const key = bucketKey(number, bucket);
        put(key, sealRecord(key, postings));
      }
      if (!window.summary.isWhole) continue;
      kept.times = { near: window.summary.near, far: window.summary.far };
      operations.push(...summaryRecords(number, window.summary, this.#options.codec));
    }
    operations.push(...this.#oldExports(stored));
    const key = flushKey(firstWindow + this.#windows.length + stored.length - 1);
    const { clusterId, incarnation } = this.#options;
    const facts = this.#options.facts(flushed.applied);
    put(key, encodeFlushRecord(key, { clusterId, incarnation, ...flushed, firstWindow, facts }));
    try {
      await (await this.#store).batch(operations, { sync: true });
    } catch (error) {
      this.#writeFailed = true;
      throw error;
    }
    this.#windows.push(...stored);
    this.#full = this.#full.slice(windows.length);
    this.#flushed = flushed;
    this.#recordedFirst = firstWindow;
  }

  /** Deletes the exports of windows that became too old with these. After a crash, the cleaner does it later. */
  #oldExports(stored: readonly StoredWindow[]): KeyValueOperation[] {
    const before = (this.#windows.at(-1)?.weight.timeMs ?? 0) - limits.repeatedExportMs;
    const sinceMs = (stored.at(-1)?.weight.timeMs ?? 0) - limits.repeatedExportMs;
    return this.#windows
      .filter(({ weight }) => weight.timeMs >= before && weight.timeMs < sinceMs)
      .map(({ number }) => ({ type: 'del', key: exportsKey(number) }));
  }

  /** A store takes no more writes after one failed, so it is opened again. Lookups wait for that. */
  async #reopenStore(): Promise<void> {
    this.#store = this.#closed().then(() => this.#options.openStore());
    await this.#store;
    this.#writeFailed = false;
  }

  /** Closes the store, even when it did not open. */
  async #closed(): Promise<void> {
    const store = this.#store;
    await this.#cleaner.stop();
    await store.then((opened) => opened.close()).catch(() => undefined);
  }

  /** Flushes what is in memory and releases the store, also when the flush fails: then it rejects. */
  async close({ flushes = true }: { readonly flushes?: boolean } = {}): Promise<void> {
    try {
      if (flushes && this.#damaged === null) await this.flush();
    } finally {
      await this.#closed();
    }
  }

  #assertSound(): void {
    if (this.#damaged !== null) throw new DamagedError('the index', this.#damaged);
  }
}

/** All postings of a bucket that is not empty. Throws `DamagedError`. */
function postingsOf(window: StoredWindow, bucket: number, record: Uint8Array | undefined): readonly Posting[] {
  const where = `bucket ${bucket} of window ${window.number} of the index`;
  if (record === undefined) throw new DamagedError(where, 'it is missing');
  const bytes = openRecord(bucketKey(window.number, bucket), record, where);
  const postings = decodePostings(bytes, bucket, window.first);
  if (postings === null) throw new DamagedError(where, 'it does not hold whole postings');
  return postings;
}

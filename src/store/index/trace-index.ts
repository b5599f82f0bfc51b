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
import type { Clock } from '../../platform/clock.ts';
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import { emptyLog, type EntryHash, type LogMetadata, type LogIndex } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { type Limiter, unlimited } from '../../platform/semaphore.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import {
  bucketKey,
  openRecord,
  decodeFlushRecord,
  exportsKey,
  hourKey,
  repeatedKey,
  sealRecord,
  encodeFlushRecord,
  firstKey,
  flushKey,
  keysEnd,
  StoredWindow,
  windowKey,
  windowOfFlushKey,
} from './index-records.ts';
import { closedHours, hourSumOf } from './hour-sums.ts';
import { encodeBlockExports, encodeRepeated } from './export-records.ts';
import { IndexWindow } from './index-window.ts';
import type { IndexedBlock } from '../blocks/indexed-block.ts';
import { RecentExports } from './recent-exports.ts';
import {
  type Ask,
  recordAt,
  rowsRecord,
  searchableInMemory,
  searchableOnDisk,
  type SearchableWindow,
  summaryRecords,
} from './searchable-window.ts';
import { invariant } from '../../raft/invariant.ts';
import { bucketOf, findPosting } from './postings.ts';
import type { EntryStats } from '../log/entry.ts';
import { loadExports, loadWindows } from './index-loader.ts';
import { IndexScanner } from './index-scanner.ts';
import { IndexStore, type IndexStoreOptions } from './index-store.ts';
import { WindowList, type WindowSeen } from './window-list.ts';
import { WindowUpdater } from './window-updater.ts';

export interface TraceIndexOptions extends IndexStoreOptions {
  readonly clock: Clock;
  readonly clusterId: string;
  readonly incarnation: string;
  /** The facts of the log up to an entry. Every flush record keeps them, so that a start need not read the log again. */
  readonly facts?: (upTo: LogIndex) => LogMetadata | undefined;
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

const start: AppliedPosition = { applied: emptyLog.index, hash: emptyLog.hash };

export class TraceIndex {
  readonly scanner: IndexScanner;
  readonly updater: WindowUpdater;
  readonly #options: Required<TraceIndexOptions>;
  readonly #store: IndexStore;
  readonly #windows = new WindowList();
  #firstWindow = 0;
  /** The first window that the newest flush record names. */
  #recordedFirst = 0;
  /** Everything up to here is trimmed. */
  #trimmedTo: LogIndex = start.applied;
  #exports = new RecentExports();
  #flushed: AppliedPosition | null = null;
  #facts: LogMetadata | undefined;
  #flushing: Promise<void> | null = null;
  #triedAtMs: number;
  #hasCompactedDropped = false;

  private constructor(options: TraceIndexOptions, store: KeyValueStore) {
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
    this.#store = new IndexStore(options, store);
    this.scanner = new IndexScanner(this.#store, this.#windows, options.executor);
    this.updater = new WindowUpdater(this.#store, this.#windows, this.#options);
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
      if (!(error instanceof CorruptionError)) throw error;
      index.#store.damaged = error.message;
    }
    await index.#store.startCleaning(index.#recordedFirst);
    return index;
  }

  async #load(): Promise<void> {
    const range = { gte: firstKey, lt: keysEnd, reverse: true, limit: 1 };
    const [newest] = await this.#store.read((store) => store.range(range));
    if (newest === undefined) return;
    const [key, record] = newest;
    const lastWindow = windowOfFlushKey(key);
    if (lastWindow === null) throw new CorruptionError('the index', 'it does not end with a flush record');
    const flush = decodeFlushRecord(key, record);
    const { clusterId, incarnation } = this.#options;
    if (flush.clusterId !== clusterId || flush.incarnation !== incarnation) {
      throw new CorruptionError('the index', 'it belongs to another cluster or another disk');
    }
    this.#windows.stored = await loadWindows(this.#store, flush.firstWindow, lastWindow);
    this.#firstWindow = flush.firstWindow;
    this.#recordedFirst = flush.firstWindow;
    if (this.#windows.stored.at(-1)?.last !== flush.applied)
      throw new CorruptionError('the index', 'its windows do not reach its end');
    this.#flushed = { applied: flush.applied, hash: flush.hash };
    this.#facts = flush.facts;
    this.#windows.open = new IndexWindow(flush.applied, flush.hash);
    await loadExports(this.#store, this.#windows.stored, this.#exports);
    for (const windows of closedHours(this.#windows.stored)) {
      const hour = hourSumOf(windows);
      if (await this.#store.has(hourKey(hour.number))) for (const window of windows) window.hour = hour;
    }
  }

  /** As of the last flush; null when there is none. */
  get flushed(): AppliedPosition | null {
    return this.#flushed;
  }
  /** The facts of the log at the last flush before this start, or later. */
  get factsFound(): LogMetadata | undefined {
    return this.#facts;
  }
  /** Why the index must be reset and rebuilt from the log, or null. */
  get damaged(): string | null {
    return this.#store.damaged;
  }
  /** The last entry taken in. */
  get applied(): LogIndex {
    return this.#windows.open.last;
  }
  /** The exports of the last minutes. */
  get exports(): RecentExports {
    return this.#exports;
  }
  /** Whether the disk has nothing of the entries up to this one any more, which are trimmed. */
  hasForgotten(index: LogIndex): boolean {
    const first = this.#windows.stored[0]?.first ?? Infinity;
    return (
      first > index && this.#recordedFirst === this.#firstWindow && this.#store.cleaner.hasCleaned(this.#recordedFirst)
    );
  }
  /**
   * Has the disk forget all windows that were dropped, also if a crash came between their deletion and their compaction. Resolves with
   * false while some are still being deleted. Rejects when the write failed.
   */
  async forgetDropped(): Promise<boolean> {
    const first = this.#recordedFirst;
    if (first !== this.#firstWindow || !this.#store.cleaner.hasCleaned(first)) return false;
    if (first > 0 && !this.#hasCompactedDropped)
      await this.#store.protect(async () =>
        (await this.#store.keyValue).compact({ gte: firstKey, lt: windowKey(first) }),
      );
    this.#hasCompactedDropped = true;
    return true;
  }
  /** The first entry that the index covers, or will cover. */
  get first(): LogIndex {
    return this.#windows.first;
  }
  /** The windows on disk and in memory, oldest first, without gaps. */
  get windows(): readonly WindowSeen[] {
    const inMemory = this.#windows.inMemory.filter(({ entryCount }) => entryCount > 0);
    return [...this.#windows.stored, ...inMemory].map(({ first, last, weight }) => ({ first, last, ...weight }));
  }

  /**
   * Empties the index, to be rebuilt from the entry after `position` on. The store is removed as a whole: an unreadable
   * store cannot be emptied key by key. Rejects with a `DiskError`; a later call tries again.
   */
  async reset(position: AppliedPosition = start): Promise<void> {
    invariant(this.#flushing === null, 'no reset during a flush');
    this.#windows.stored = [];
    this.#firstWindow = 0;
    this.#recordedFirst = 0;
    this.#windows.full = [];
    this.#windows.open = new IndexWindow(position.applied, position.hash);
    this.#exports = new RecentExports();
    this.#flushed = null;
    await this.#store.reset();
  }

  /** Adds the entry after `applied`. */
  apply(index: LogIndex, hash: EntryHash, block: IndexedBlock, weight: EntryStats): void {
    this.#store.assertSound();
    const { windowTraces, windowMs, windowBytes } = this.#options;
    if (this.#windows.open.entryCount > 0 && weight.timeMs - this.#windows.open.firstTimeMs > windowMs)
      this.#windows.closeOpen();
    this.#windows.open.add(index, hash, block, weight);
    const { exportList } = block;
    if (exportList !== undefined && exportList.length > 0) {
      const repeated = this.#exports.add(index, weight.timeMs, exportList);
      this.#windows.open.noteExports({ block: index, timeMs: weight.timeMs, exportList }, repeated);
    }
    if (this.#windows.open.traceCount >= windowTraces || this.#windows.open.weight.bytes >= windowBytes)
      this.#windows.closeOpen();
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
    const onDisk = this.#windows.stored.findIndex(isLeft);
    if (onDisk >= 0) return Math.max(0, onDisk - expiredWindows);
    const inMemory = this.#windows.full.findIndex(isLeft);
    const count = this.#windows.stored.length + (inMemory < 0 ? this.#windows.full.length : inMemory);
    return Math.min(this.#windows.stored.length, Math.max(0, count - expiredWindows));
  }

  #dropExpired(): void {
    const count = this.#expired;
    this.#windows.stored = this.#windows.stored.slice(count);
    this.#firstWindow += count;
    if (this.#options.expiredWindows > 0 || this.#flushed !== null) return;
    // Nothing is on disk yet, so windows that hold nothing any more never have to go there.
    this.#windows.full = this.#windows.full.filter(({ last }) => last > this.#trimmedTo);
  }

  /**
   * The entries that may hold the trace, ascending, each once. Disk reads go through `limiter`. Rejects with
   * `DamagedError`: then rebuild.
   */
  lookup(fingerprint: Fingerprint, limiter: Limiter = unlimited): Promise<LogIndex[]> {
    return this.#store.protect(() => this.#lookup(fingerprint, limiter));
  }

  async #lookup(fingerprint: Fingerprint, limiter: Limiter): Promise<LogIndex[]> {
    const inMemory = this.#windows.inMemory.flatMap((window) => window.find(fingerprint));
    const mayHave = this.#windows.stored.filter((window) => window.mayHave(fingerprint));
    const windows = await this.#store.marks.among(mayHave, fingerprint, limiter);
    if (windows.length === 0) return inMemory;
    const keys = windows.map((window) => bucketKey(window.number, bucketOf(fingerprint)));
    const records = await limiter(() => this.#store.read((store) => store.getMany(keys)));
    const onDisk = windows.flatMap((window, at) => {
      const where = `bucket ${bucketOf(fingerprint)} of window ${window.number} of the index`;
      const record = records[at];
      if (record === undefined) throw new CorruptionError(where, 'it is missing');
      const postings = openRecord(keys[at] as Uint8Array, record, where);
      const found = findPosting(postings, fingerprint, window.first);
      if (found === null) throw new CorruptionError(where, 'it does not hold whole postings');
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
    this.#store.assertSound();
    const onDisk = searchableOnDisk(this.#windows.stored, {
      summaries: this.#store.summaries,
      stored: (window, look) =>
        ask(() => this.#store.protect(async () => (this.#windows.isReadable(window) ? look() : null))),
    });
    const inMemory = this.#windows.inMemory.filter(({ entryCount }) => entryCount > 0);
    return [...onDisk, ...inMemory.map((window) => searchableInMemory(window, ask))];
  }

  /**
   * Flushes when it is time: after `flushEntries` entries or `flushWindows` full windows, when a full window has waited
   * for `flushMs`, or when windows must be dropped. Resolves with whether it flushed. Rejects when the write failed;
   * nothing is lost, and a later call tries again.
   */
  async maybeFlush(): Promise<boolean> {
    if (this.#flushing !== null || this.#store.damaged !== null) return false;
    const { clock, flushEntries, flushMs, flushWindows } = this.#options;
    const waited = clock.monotonicMs() - this.#triedAtMs >= flushMs;
    if (this.#store.writeFailed && !waited) return false;
    const entries = this.applied - (this.#windows.full[0] ?? this.#windows.open).first + 1;
    if (entries >= flushEntries) await this.flush();
    else if (this.#windows.full.length >= flushWindows || (waited && this.#windows.full.length > 0) || this.#mustTrim)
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
    this.#store.assertSound();
    await this.#flushing?.catch(() => undefined);
    if (this.#windows.open.entryCount > 0) this.#windows.closeOpen();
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
    if (this.#store.writeFailed) await this.#store.reopen();
    // After a replay, or a time without disk space, there are more full windows than one batch should hold.
    this.#dropExpired();
    for (let left = this.#windows.full.length; left > 0; left -= this.#options.flushWindows) {
      await this.#writeWindows(this.#windows.full.slice(0, Math.min(left, this.#options.flushWindows)));
    }
    if (this.#recordedFirst < this.#firstWindow) await this.#writeWindows([]);
    await this.#store.startCleaning(this.#recordedFirst);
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
      const number = firstWindow + this.#windows.stored.length + stored.length;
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
    const key = flushKey(firstWindow + this.#windows.stored.length + stored.length - 1);
    const { clusterId, incarnation } = this.#options;
    const facts = this.#options.facts(flushed.applied);
    put(key, encodeFlushRecord(key, { clusterId, incarnation, ...flushed, firstWindow, facts }));
    try {
      await (await this.#store.keyValue).batch(operations, { sync: true });
    } catch (error) {
      this.#store.writeFailed = true;
      throw error;
    }
    this.#windows.stored.push(...stored);
    this.#windows.full = this.#windows.full.slice(windows.length);
    this.#flushed = flushed;
    this.#recordedFirst = firstWindow;
  }

  /** Deletes the exports of windows that became too old with these. After a crash, the cleaner does it later. */
  #oldExports(stored: readonly StoredWindow[]): KeyValueOperation[] {
    const before = (this.#windows.stored.at(-1)?.weight.timeMs ?? 0) - limits.repeatedExportMs;
    const sinceMs = (stored.at(-1)?.weight.timeMs ?? 0) - limits.repeatedExportMs;
    return this.#windows.stored
      .filter(({ weight }) => weight.timeMs >= before && weight.timeMs < sinceMs)
      .map(({ number }) => ({ type: 'del', key: exportsKey(number) }));
  }

  /** Flushes what is in memory and releases the store, also when the flush fails: then it rejects. */
  async close({ flushes = true }: { readonly flushes?: boolean } = {}): Promise<void> {
    try {
      if (flushes && this.#store.damaged === null) await this.flush();
    } finally {
      await this.#store.close();
    }
  }
}

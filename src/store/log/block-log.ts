/**
 * The Raft log on the key-value store `log`; the only home of the data. Must always hold:
 *
 *   base.index <= last.index,  written <= last.index,  durable base <= base
 *
 * - `last` is the end that the core has accepted, `durable` is the end on disk. Between them are the staged writes. Up to
 *   `written`, the disk and the accepted log agree.
 * - A new base goes the same way, whether it trims the log or replaces it. Entries at or below the base count as gone
 *   as soon as it is staged. `LogCompactor` deletes them once the base is durable and no reader needs them (rules E1, D3).
 * - A write error is final: every later call fails, nothing is tried again (rule A5).
 * - A missing or damaged entry inside the log is a `CorruptEntryError`, never an empty answer; `repair` puts it back.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { formatRange } from '../../raft/format-level.ts';
import {
  type AppendWrite,
  asIndex,
  type BaseWrite,
  type Configuration,
  emptyLog,
  type Entry,
  type EntryHash,
  type LogBase,
  type LogIndex,
  type LogPosition,
  type LogWrite,
  type Term,
  type TermRun,
} from '../../raft/types.ts';
import { type BaseRecord, decodeBaseRecord, encodeBaseRecord } from './base-record.ts';
import { CorruptEntryError, CorruptionError } from '../storage-errors.ts';
import { encodeEntry, findHashError, getPosition, verifyEntry } from './entry.ts';
import { EntryCache } from './entry-cache.ts';
import { invariant } from '../../raft/invariant.ts';
import { baseKey, entriesEnd, entryKey } from './log-keys.ts';
import { deleteEntriesAbove, type OpenedLog, openEntries } from './log-opening.ts';
import { isBaseWrite, StagedWrites } from './staged-writes.ts';
import type { LogPromise } from './verified-tail.ts';
import { createReplacedMarker } from './replaced-entries.ts';
import { findTermRuns } from './term-runs.ts';
import { JournalStore } from './journal-store.ts';
import { assertChained, encodeBatch, markReplacedEntries } from './log-batch.ts';
import { LogCompactor } from './log-compactor.ts';
import { decodeStoredEntry, LogStorage } from './log-storage.ts';

/** Held by a reader: entries above `base` stay readable, even if the log is trimmed meanwhile (rule D3). */
export interface Pin {
  readonly base: LogIndex;
  /** A second call does nothing. */
  release(): void;
}

export interface Flushed {
  /** The last entry on disk now. */
  readonly position: LogPosition;
  /** The newest write that is on disk at least in part, its truncation included. */
  readonly sequence: number;
}

/** The index is not, or no longer, in the log: at or below the base, or behind the last entry. */
export class NotInLogError extends Error {
  override readonly name = 'NotInLogError';
}

interface Options {
  readonly keyValue: KeyValueStore;
  /** What the hard state says of this log. With it, damaged committed entries become holes (`VerifiedTail`). */
  readonly promise?: LogPromise | null;
  readonly verifyBytes?: number;
  /** The newest format level that this binary reads. */
  readonly newestFormat?: number;
  readonly cacheBytesMax?: number;
  readonly batchBytesMax?: number;
}

const nothingOpened: OpenedLog = {
  verifiedEnd: emptyLog,
  timeMs: 0,
  dropped: 0,
  reason: null,
  holes: [],
  configurations: [],
  raises: [],
  trims: [],
};

export class BlockLog {
  readonly journal: JournalStore;
  readonly compactor: LogCompactor;
  readonly #storage: LogStorage;
  readonly #options: Required<Options>;
  #base: BaseRecord | null = null;
  #opened = nothingOpened;
  #cache = new EntryCache(emptyLog.index, 0);
  #last: LogPosition = emptyLog;
  #lastTimeMs = 0;
  #durable: LogPosition = emptyLog;
  /** Up to here, the entries on disk are those of the accepted log. */
  #written: LogIndex = emptyLog.index;
  readonly #staged = new StagedWrites();
  #flushing = false;
  /** The base in the base record on disk. */
  #durableBase: LogPosition = emptyLog;
  readonly #pins = new Set<Pin>();
  /** The entry that `repair` is putting back. */
  #repairing: LogIndex | null = null;
  /** Resolves when no repair is being written. */
  #repairWritten: Promise<void> = Promise.resolve();
  /** Grows with every truncation. A disk read during which it changed is repeated. */
  #truncations = 0;

  private constructor(options: Options) {
    this.#storage = new LogStorage(options.keyValue);
    this.journal = new JournalStore(this.#storage);
    this.compactor = new LogCompactor({
      storage: this.#storage,
      durableBase: () => this.durableBase,
      pins: this.#pins,
    });
    this.#options = {
      promise: null,
      verifyBytes: limits.logVerifyBytes,
      newestFormat: formatRange.newest,
      cacheBytesMax: limits.entryCacheBytesMax,
      batchBytesMax: limits.logBatchBytesMax,
      ...options,
    };
  }

  /**
   * Opens the log and deletes the entries behind its verified end; `opened` reports them. Everything that is read here
   * is durable: LevelDB syncs what it replays. `base` is null when the log was never founded, or when its base record
   * is damaged or missing (then `opened.reason` says so and no entry is touched). Throws `UnsupportedFormatError` for a
   * log of a newer version.
   */
  static async open(options: Options): Promise<BlockLog> {
    const log = new BlockLog(options);
    await log.#open();
    return log;
  }

  async #open(): Promise<void> {
    const record = await this.#storage.keyValue.get(baseKey);
    if (record === undefined) {
      const [stray] = await this.#storage.keyValue.keys({ gte: entryKey(0), lt: entriesEnd, limit: 1 });
      this.#opened = { ...nothingOpened, reason: stray === undefined ? null : 'the base record of the log is missing' };
      return;
    }
    try {
      this.#base = decodeBaseRecord(record, this.#options.newestFormat);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#opened = { ...nothingOpened, reason: error.message };
      return;
    }
    this.#opened = await openEntries(this.#storage.keyValue, { ...this.#options, base: this.#base });
    this.#last = this.#opened.verifiedEnd;
    this.#durable = this.#last;
    this.#written = this.#last.index;
    this.#durableBase = this.#base.position;
    this.#lastTimeMs = this.#opened.timeMs;
    this.#cache = new EntryCache(this.#last.index, this.#options.cacheBytesMax);
  }

  /**
   * Writes the base record of a new cluster, synced (rule B1). Entries left by a lost base record are verified and
   * kept. So the caller must know, from the hard state, that the directory belongs to this cluster or to none.
   */
  async found(founding: Pick<BaseRecord, 'clusterId' | 'configuration' | 'formatLevel' | 'facts'>): Promise<void> {
    this.#storage.assertUsable();
    invariant(this.#base === null, 'a log is founded once');
    const base: BaseRecord = { ...founding, position: emptyLog, timeMs: 0, configurationIndex: emptyLog.index };
    await this.#storage.write([{ type: 'put', key: baseKey, value: encodeBaseRecord(base) }]);
    await this.#open();
  }

  /**
   * Takes a base from another node, synced, before the log is used. This is for a log with a damaged entry that the
   * other node has trimmed already. If this log ends before the base, or has another entry there, the base replaces the
   * whole log. An older base changes nothing.
   */
  async adoptBase(base: LogBase): Promise<void> {
    this.#storage.assertUsable();
    const { index, hash } = base.position;
    if (index <= this.#assertFounded().position.index) return;
    invariant(!this.#flushing && this.#staged.isEmpty, 'a base is adopted before the log is used');
    const here = index > this.#last.index ? 'none' : await this.#storage.readEntryHash(index);
    this.stage({ sequence: 1, base, replacesLog: here !== null && here !== hash });
    await this.flush();
    await this.#open();
  }

  /** Deletes the entries from `index` on, synced, and opens the log again. Only before anything is staged. */
  async cutFrom(index: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    this.#assertInLog(index);
    invariant(!this.#flushing && this.#durable.index === this.#last.index, 'a log is cut before it is used');
    await deleteEntriesAbove(this.#storage.keyValue, index - 1);
    await this.#open();
  }

  /** What `open` or `found` saw on disk. */
  get opened(): OpenedLog {
    return this.#opened;
  }
  get base(): BaseRecord | null {
    return this.#base;
  }
  get clusterId(): string | null {
    return this.#base?.clusterId ?? null;
  }
  get configuration(): Configuration | null {
    return this.#base?.configuration ?? null;
  }
  /** The last entry, staged ones included. */
  get last(): LogPosition {
    return this.#last;
  }
  /** The leader's time in the last entry. */
  get lastTimeMs(): number {
    return this.#lastTimeMs;
  }
  /** Where the log on disk begins: at `base`, or at an earlier base while `base` is not durable. */
  get durableBase(): LogIndex {
    return this.#durableBase.index;
  }
  /** The last entry on disk. */
  get durable(): LogPosition {
    return this.#durable;
  }
  get hasStaged(): boolean {
    return !this.#staged.isEmpty;
  }
  /** Bytes of the entries that wait for `flush`. */
  get stagedBytes(): number {
    return this.#staged.bytes;
  }

  /** Takes a change from the core. Its entries can be read at once; `flush` makes it durable. */
  stage(write: LogWrite): void {
    this.#storage.assertUsable();
    if (isBaseWrite(write)) this.#stageBase(write);
    else this.#stageEntries(write);
    this.#staged.push(write);
    this.#cache.evict(this.#written);
  }

  #stageBase({ base, replacesLog }: BaseWrite): void {
    const before = this.#assertFounded();
    const { position, timeMs } = base;
    invariant(position.index > before.position.index, 'a base never goes back');
    this.#base = { clusterId: before.clusterId, ...base };
    if (!replacesLog) {
      invariant(position.index <= this.#last.index, `the log ends before the base at ${position.index}`);
      return;
    }
    this.#truncations += 1;
    this.#cache = new EntryCache(position.index, this.#options.cacheBytesMax);
    this.#written = position.index;
    this.#last = position;
    this.#lastTimeMs = timeMs;
  }

  #stageEntries({ truncateFrom, entries }: AppendWrite): void {
    const base = this.#assertFounded();
    const [first] = entries;
    invariant(first !== undefined, 'a write has entries');
    if (truncateFrom !== null) {
      invariant(
        truncateFrom > base.position.index && truncateFrom <= this.#last.index,
        `${truncateFrom} is not in the log`,
      );
      invariant(first.index === truncateFrom, 'a truncation comes with the entry that conflicts');
      invariant(truncateFrom > (this.#repairing ?? 0), 'an entry under repair is committed and never truncated');
      this.#truncate(truncateFrom, first);
    }
    for (const entry of entries) this.#push(entry);
  }

  #truncate(from: LogIndex, conflicting: Entry): void {
    const before = asIndex(from - 1);
    const cached = before === this.#base?.position.index ? this.#base.position : this.#cache.get(before);
    this.#truncations += 1;
    this.#cache.truncate(from);
    this.#written = asIndex(Math.min(this.#written, before));
    // If that entry is only on disk, `flush` checks its hash before anything is written.
    this.#last = cached ?? { index: before, term: conflicting.term, hash: conflicting.previousHash };
  }

  #push(entry: Entry): void {
    invariant(entry.index === this.#last.index + 1, `entry ${entry.index} does not follow entry ${this.#last.index}`);
    invariant(
      entry.previousHash === this.#last.hash,
      `entry ${entry.index} does not chain to entry ${this.#last.index}`,
    );
    invariant(entry.term >= this.#last.term, `the term of entry ${entry.index} is below the one before`);
    this.#cache.push(entry);
    this.#last = getPosition(entry);
    this.#lastTimeMs = entry.timeMs;
  }

  /**
   * Writes staged changes, as many as fit into one batch, with one sync. Resolves with what the disk holds then. One
   * call at a time. More may be staged meanwhile: call again while `hasStaged`.
   */
  async flush(): Promise<Flushed> {
    this.#storage.assertUsable();
    invariant(!this.#flushing, 'one log write is in flight at a time (rule C7)');
    invariant(!this.#staged.isEmpty, 'there is nothing to flush');
    this.#flushing = true;
    try {
      const batch = this.#staged.takeBatch(this.#durable, this.#options.batchBytesMax);
      await assertChained(batch, { storage: this.#storage, base: this.#durableBase, last: this.#durable });
      // Otherwise the repair might write an entry at or below the new base.
      if (batch.base !== null) await this.#repairWritten;
      const operations = encodeBatch(batch, this.#durable.index, this.#assertFounded().clusterId);
      const replaced = markReplacedEntries(batch, this.#durable.index);
      await this.#storage.write([...operations, ...replaced]);
      if (replaced.length > 0) this.compactor.noteReplaced();
      this.#durable = batch.position;
      if (batch.base !== null) this.#durableBase = batch.base.position;
      // Meanwhile the accepted log may have been truncated below that position.
      this.#written = this.#staged.getMatchingPrefix(batch.position.index);
      this.#cache.evict(this.#written);
      return { position: batch.position, sequence: batch.sequence };
    } catch (error) {
      this.#storage.fail(error instanceof Error ? error : new Error(String(error)));
      throw error;
    } finally {
      this.#flushing = false;
    }
  }

  /** Registers the listener for the first failed write (rule A5). */
  onWriteFailure(listener: (error: Error) => void): void {
    this.#storage.onWriteFailure = listener;
  }

  /** The entries [first, last] if all of them are in memory, otherwise null. */
  cached(first: LogIndex, last: LogIndex): Entry[] | null {
    const entries: Entry[] = [];
    for (let index = first; index <= last; index = asIndex(index + 1)) {
      const entry = this.#cache.get(index);
      if (entry === undefined) return null;
      entries.push(entry);
    }
    return entries;
  }

  /** The entry at `index`. Rejects with `NotInLogError` or `CorruptEntryError`. */
  async read(index: LogIndex): Promise<Entry> {
    const [entry] = await this.readRange(index, index, 0);
    invariant(entry !== undefined, 'a range has at least one entry');
    return entry;
  }

  /**
   * Consecutive entries from `first` up to `last`: one in any case, more only within `bytesMax` of payload. The range
   * ends before a damaged entry. Rejects with `NotInLogError` when `first` is outside the log, and with
   * `CorruptEntryError` when the entry at `first` is damaged or the hash chain is broken.
   */
  async readRange(first: LogIndex, last: LogIndex, bytesMax: number): Promise<Entry[]> {
    for (;;) {
      this.#storage.assertUsable();
      this.#assertInLog(first);
      const truncations = this.#truncations;
      const entries = await this.#tryReadRange(first, Math.min(last, this.#last.index), bytesMax);
      if (truncations === this.#truncations) return entries;
    }
  }

  async #tryReadRange(first: number, last: number, bytesMax: number): Promise<Entry[]> {
    const truncations = this.#truncations;
    const entries: Entry[] = [];
    let bytes = 0;
    const damage = (error: unknown): 'damaged' => {
      if (entries.length === 0 || !(error instanceof CorruptEntryError)) throw error;
      return 'damaged';
    };
    for (let index = first; index <= last; index += 1) {
      const entry = this.#cache.get(asIndex(index)) ?? (await this.#readDisk(asIndex(index)).catch(damage));
      if (entry === 'damaged') break;
      if (truncations !== this.#truncations || entry === null) return entries;
      const before = entries.at(-1);
      if (before !== undefined) {
        if (bytes + entry.payload.length > bytesMax) break;
        if (entry.previousHash !== before.hash) {
          throw new CorruptEntryError(before.index, `entry ${index} does not follow it`);
        }
      }
      entries.push(entry);
      bytes += entry.payload.length;
    }
    return entries;
  }

  /** The entry on disk; null when it was truncated while it was read. */
  async #readDisk(index: LogIndex): Promise<Entry | null> {
    const truncations = this.#truncations;
    const record = await this.#storage.readEntryRecord(index);
    return truncations === this.#truncations ? decodeStoredEntry(index, record) : null;
  }

  /**
   * The entry on disk, with its hashes checked, even if memory has a copy; null while the entry is not written yet.
   * Rejects with `NotInLogError` or `CorruptEntryError`.
   */
  async readStored(index: LogIndex): Promise<Entry | null> {
    this.#storage.assertUsable();
    this.#assertInLog(index);
    if (index > this.#written) return null;
    const entry = await this.#readDisk(index);
    const fault = entry === null ? null : findHashError(entry);
    if (fault !== null) throw new CorruptEntryError(index, fault);
    return entry;
  }

  /**
   * What the next entry says of the entry at `index`: its hash, and the term of the next entry itself. For the last
   * entry of the log, its own hash and term as they were verified or written. Rejects with `NotInLogError`, or with the
   * `CorruptEntryError` of the next entry.
   */
  async nameOf(index: LogIndex): Promise<{ readonly hash: EntryHash; readonly by: Term }> {
    this.#assertInLog(index);
    if (index === this.#last.index) return { hash: this.#last.hash, by: this.#last.term };
    const above = await this.read(asIndex(index + 1));
    return { hash: above.previousHash, by: above.term };
  }

  /**
   * Puts back an entry that the disk lost or altered, or one without deleted traces, synced (rule A4). Only for committed entries, one at a time: no
   * truncation can reach them, and a `flush` at the same time writes other keys. Nothing is written at or below the
   * base, where no reader needs it (rule E1). Rejects with an `InvariantError`, before anything is written, unless the
   * entry is durable here and has the hash that the next entry names. Resolves with whether the entry was written.
   * With `forgets`, `LogCompactor.forgetReplaced` has the disk forget what stood there.
   */
  async repair(entry: Entry, { forgets = false }: { readonly forgets?: boolean } = {}): Promise<boolean> {
    this.#storage.assertUsable();
    const { index } = entry;
    invariant(this.#repairing === null, 'one entry is repaired at a time');
    const isTrimmed = (): boolean => index <= this.#assertFounded().position.index;
    if (isTrimmed()) return false;
    invariant(index <= this.#written, `entry ${index} is not in the durable log`);
    this.#repairing = index;
    try {
      verifyEntry(entry);
      const name = await this.nameOf(index).catch((error: unknown) => {
        if (isTrimmed()) return null;
        throw error;
      });
      if (name === null || isTrimmed()) return false;
      invariant(entry.hash === name.hash, `entry ${index} is not the one that the log names`);
      this.#storage.assertUsable();
      const notes = forgets ? [createReplacedMarker(index, index)] : [];
      const written = this.#storage.write([{ type: 'put', key: entryKey(index), value: encodeEntry(entry) }, ...notes]);
      this.#repairWritten = written.catch(() => undefined);
      await written;
      if (forgets) this.compactor.noteReplaced();
      this.#cache.replace(entry);
      return true;
    } finally {
      this.#repairing = null;
    }
  }

  /** Whether exactly this entry is in the log and intact, or is its base. */
  async holds({ index, term, hash }: LogPosition): Promise<boolean> {
    const here = await this.positionAt(index).catch(() => null);
    return here?.term === term && here.hash === hash;
  }

  /** Term and hash at `index`, the base included; null outside the log. Rejects with `DamagedError`. */
  async positionAt(index: LogIndex): Promise<LogPosition | null> {
    const base = this.#base;
    if (base === null || index < base.position.index || index > this.#last.index) return null;
    if (index === base.position.index) return base.position;
    try {
      return getPosition(await this.read(index));
    } catch (error) {
      if (error instanceof NotInLogError) return null;
      throw error;
    }
  }

  /**
   * Where each term of the log begins, found by bisection: terms never fall. Rejects with `CorruptEntryError`. If that
   * entry is a replaced one that damage brought back, it is deleted from the disk by then.
   */
  async termRuns(): Promise<TermRun[]> {
    const base = this.#assertFounded();
    const termAt = async (index: number): Promise<Term> => (await this.read(asIndex(index))).term;
    const runs = await findTermRuns(base.position.index + 1, this.#last.index, termAt);
    // From the verified end downwards. A run that the next one does not chain to ends with a replaced entry.
    for (const { first } of runs.slice(1).toReversed()) {
      const below = await this.read(asIndex(first - 1));
      if ((await this.read(first)).previousHash === below.hash) continue;
      await this.removeStranger(below.index);
      throw new CorruptEntryError(below.index, `entry ${first} does not follow it`);
    }
    return runs;
  }

  /**
   * Deletes, synced, an entry that is intact but not of this log: it was replaced once, and damage brought it back. The
   * right entry is missing then, and can be repaired. Only where no truncation can reach: for committed entries, or
   * before the start.
   */
  async removeStranger(index: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    this.#assertInLog(index);
    await this.#storage.write([{ type: 'del', key: entryKey(index) }, createReplacedMarker(index, index)]);
    this.compactor.noteReplaced();
  }

  /** Closes the store. No call may be under way. */
  async close(): Promise<void> {
    this.#storage.fail(
      new QuorateError('not-ready', 'the log is closed because this node is stopping: use another node'),
    );
    await this.#storage.keyValue.close();
  }

  #assertFounded(): BaseRecord {
    invariant(this.#base !== null, 'the log must be founded first');
    return this.#base;
  }

  /**
   * Keeps the entries above the current base readable until the pin is released. If the whole log is replaced, only the
   * entries on disk stay: a read of any other is a `CorruptEntryError` then.
   */
  pin(): Pin {
    const pin: Pin = { base: this.#assertFounded().position.index, release: () => void this.#pins.delete(pin) };
    this.#pins.add(pin);
    return pin;
  }

  #assertInLog(index: LogIndex): void {
    const base = this.#assertFounded().position.index;
    if (index > base && index <= this.#last.index) return;
    if (index <= base && [...this.#pins].some((pin) => index > pin.base)) return;
    throw new NotInLogError(`entry ${index} is not in the log, which holds ${base + 1} to ${this.#last.index}`);
  }
}

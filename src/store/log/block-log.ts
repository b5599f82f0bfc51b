/**
 * The Raft log on the key-value store `log`; the only home of the data. Must always hold:
 *
 *   base.index <= last.index,  written <= last.index,  deleted <= durable base <= base,  deleted <= every pin
 *
 * - `last` is the end that the core has accepted, `durable` is the end on disk. Between them are the staged writes. Up to
 *   `written`, the disk and the accepted log agree.
 * - A new base goes the same way, whether it trims the log or replaces it. Entries at or below the base count as gone
 *   as soon as it is staged. They are deleted once the base is durable and no reader needs them (rules E1, D3).
 * - A write error is final: every later call fails, nothing is tried again (rule A5).
 * - A missing or damaged entry inside the log is a `DamagedEntryError`, never an empty answer; `repair` puts it back.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValue, KeyValueOperation } from '../../platform/key-value.ts';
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
import { type CleaningRecord, decodeCleaning, encodeCleaning } from './cleaning-record.ts';
import { DamagedEntryError, DamagedError } from '../damaged.ts';
import { decodeEntry, encodeEntry, faultOf, positionOf, recordOf, verifyEntry } from './entry.ts';
import { EntryCache } from './entry-cache.ts';
import { invariant, InvariantError } from '../../raft/invariant.ts';
import {
  baseKey,
  cleaningKey,
  entriesEnd,
  entryKey,
  indexOfJournalKey,
  type JournalKind,
  journalKey,
  journalKindOf,
} from './log-keys.ts';
import { deleteStep, nextStep, readableRange } from './delete-steps.ts';
import { deleteEntriesAbove, type OpenedLog, openEntries } from './log-opening.ts';
import { type Batch, isBase, StagedWrites } from './staged-writes.ts';
import type { LogPromise } from './verified-tail.ts';
import { noteOfReplaced, replacedIn } from './replaced-entries.ts';
import { findTermRuns } from './term-runs.ts';
import { writeFailure } from './write-failure.ts';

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
  readonly keyValue: KeyValue;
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
  readonly #keyValue: KeyValue;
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
  /** All entries up to here are deleted from the disk. */
  #deletedTo: LogIndex = emptyLog.index;
  readonly #pins = new Set<Pin>();
  /** The entry that `repair` is putting back. */
  #repairing: LogIndex | null = null;
  /** Resolves when no repair is being written. */
  #repairWritten: Promise<void> = Promise.resolve();
  /** The disk may have bytes of entries that were truncated. */
  #hasReplaced = true;
  /** Grows with every truncation. A disk read during which it changed is repeated. */
  #truncations = 0;
  #failure: Error | null = null;
  #onWriteFailure: (error: Error) => void = () => undefined;

  private constructor(options: Options) {
    this.#keyValue = options.keyValue;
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
    const record = await this.#keyValue.get(baseKey);
    if (record === undefined) {
      const [stray] = await this.#keyValue.keys({ gte: entryKey(0), lt: entriesEnd, limit: 1 });
      this.#opened = { ...nothingOpened, reason: stray === undefined ? null : 'the base record of the log is missing' };
      return;
    }
    try {
      this.#base = decodeBaseRecord(record, this.#options.newestFormat);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.#opened = { ...nothingOpened, reason: error.message };
      return;
    }
    this.#opened = await openEntries(this.#keyValue, { ...this.#options, base: this.#base });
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
    this.#assertUsable();
    invariant(this.#base === null, 'a log is founded once');
    const base: BaseRecord = { ...founding, position: emptyLog, timeMs: 0, configurationIndex: emptyLog.index };
    await this.#write([{ type: 'put', key: baseKey, value: encodeBaseRecord(base) }]);
    await this.#open();
  }

  /**
   * Takes a base from another node, synced, before the log is used. This is for a log with a damaged entry that the
   * other node has trimmed already. If this log ends before the base, or has another entry there, the base replaces the
   * whole log. An older base changes nothing.
   */
  async adoptBase(base: LogBase): Promise<void> {
    this.#assertUsable();
    const { index, hash } = base.position;
    if (index <= this.#assertFounded().position.index) return;
    invariant(!this.#flushing && this.#staged.isEmpty, 'a base is adopted before the log is used');
    const here = index > this.#last.index ? 'none' : await this.#entryHashOnDisk(index);
    this.stage({ sequence: 1, base, replacesLog: here !== null && here !== hash });
    await this.flush();
    await this.#open();
  }

  /** Deletes the entries from `index` on, synced, and opens the log again. Only before anything is staged. */
  async cutFrom(index: LogIndex): Promise<void> {
    this.#assertUsable();
    this.#assertInLog(index);
    invariant(!this.#flushing && this.#durable.index === this.#last.index, 'a log is cut before it is used');
    await deleteEntriesAbove(this.#keyValue, index - 1);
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
    this.#assertUsable();
    if (isBase(write)) this.#stageBase(write);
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
    this.#last = positionOf(entry);
    this.#lastTimeMs = entry.timeMs;
  }

  /**
   * Writes staged changes, as many as fit into one batch, with one sync. Resolves with what the disk holds then. One
   * call at a time. More may be staged meanwhile: call again while `hasStaged`.
   */
  async flush(): Promise<Flushed> {
    this.#assertUsable();
    invariant(!this.#flushing, 'one log write is in flight at a time (rule C7)');
    invariant(!this.#staged.isEmpty, 'there is nothing to flush');
    this.#flushing = true;
    try {
      const batch = this.#staged.takeBatch(this.#durable, this.#options.batchBytesMax);
      await this.#assertChained(batch);
      // Otherwise the repair might write an entry at or below the new base.
      if (batch.base !== null) await this.#repairWritten;
      const replaced = this.#replacedBy(batch);
      await this.#write([...this.#operationsOf(batch), ...replaced]);
      if (replaced.length > 0) this.#hasReplaced = true;
      this.#durable = batch.position;
      if (batch.base !== null) this.#durableBase = batch.base.position;
      // Meanwhile the accepted log may have been truncated below that position.
      this.#written = this.#staged.agreesUpTo(batch.position.index);
      this.#cache.evict(this.#written);
      return { position: batch.position, sequence: batch.sequence };
    } catch (error) {
      this.#failure ??= error instanceof Error ? error : new Error(String(error));
      throw error;
    } finally {
      this.#flushing = false;
    }
  }

  /** The first entry of a batch must chain to the entry before it on disk. Otherwise this log has diverged. */
  async #assertChained({ puts, base, below, position }: Batch): Promise<void> {
    if (base !== null && below === this.#durable) await this.#assertHeld(base.position, puts);
    const [first] = puts;
    if (first === undefined) return;
    invariant(puts.length === position.index - first.index + 1, 'a batch has no gaps');
    if (first.index === below.index + 1) {
      invariant(first.previousHash === below.hash, `entry ${first.index} does not chain to the disk's last entry`);
      return;
    }
    const before = await this.#hashOnDisk(asIndex(first.index - 1));
    if (before !== null && before !== first.previousHash) {
      throw new InvariantError(
        `entry ${first.index} does not chain to this node's entry ${first.index - 1}: the logs diverged`,
      );
    }
  }

  /** The log must have the cluster's entry at the new base. Otherwise it has diverged, and is not trimmed (rule E1). */
  async #assertHeld({ index, hash }: LogPosition, puts: readonly Entry[]): Promise<void> {
    const here = puts.find((entry) => entry.index === index)?.hash ?? (await this.#entryHashOnDisk(index));
    if (here !== null && here !== hash) {
      throw new InvariantError(
        `entry ${index} of this node is not the one that the cluster trims its log up to: the logs diverged`,
      );
    }
  }

  async #hashOnDisk(index: LogIndex): Promise<EntryHash | null> {
    return index === this.#durableBase.index ? this.#durableBase.hash : this.#entryHashOnDisk(index);
  }

  /** The hash of the entry at `index`. If it is damaged, the next entry names the hash; null when both are. */
  async #entryHashOnDisk(index: LogIndex): Promise<EntryHash | null> {
    try {
      return (await this.#entryOnDisk(index)).hash;
    } catch (error) {
      if (!(error instanceof DamagedEntryError)) throw error;
    }
    try {
      return (await this.#entryOnDisk(asIndex(index + 1))).previousHash;
    } catch (error) {
      if (!(error instanceof DamagedEntryError)) throw error;
      return null;
    }
  }

  #operationsOf({ puts, base, position }: Batch): KeyValueOperation[] {
    const operations: KeyValueOperation[] = [];
    if (base !== null) {
      const record = { clusterId: this.#assertFounded().clusterId, ...base };
      operations.push({ type: 'put', key: baseKey, value: encodeBaseRecord(record) });
    }
    for (let index = position.index + 1; index <= this.#durable.index; index += 1) {
      operations.push({ type: 'del', key: entryKey(index) });
    }
    for (const entry of puts) {
      operations.push({ type: 'put', key: entryKey(entry.index), value: recordOf(entry) });
      const kind = journalKindOf(entry);
      if (kind !== null) operations.push({ type: 'put', key: journalKey(entry.index, kind), value: recordOf(entry) });
    }
    return operations;
  }

  /** The note of the entries on disk that a batch replaces or deletes, if there are any. */
  #replacedBy({ puts, position, sequence }: Batch): KeyValueOperation[] {
    const first = puts[0]?.index ?? position.index + 1;
    const { index: last } = this.#durable;
    return first <= last ? [noteOfReplaced(first, last, sequence)] : [];
  }

  async #write(operations: readonly KeyValueOperation[]): Promise<void> {
    try {
      await this.#keyValue.batch(operations, { sync: true });
    } catch (error) {
      throw this.#failWrite(error);
    }
  }

  /**
   * Registers the listener for the first failed write. Background jobs write too, and they retry on errors, so without
   * it the node would keep running with an unusable log (rule A5).
   */
  onWriteFailure(listener: (error: Error) => void): void {
    this.#onWriteFailure = listener;
  }

  /** Makes the log unusable, and returns the error that every later call rejects with. */
  #failWrite(cause: unknown): Error {
    if (this.#failure === null) {
      this.#failure = writeFailure('the log', cause);
      this.#onWriteFailure(this.#failure);
    }
    return this.#failure;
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

  /** The entry at `index`. Rejects with `NotInLogError` or `DamagedEntryError`. */
  async read(index: LogIndex): Promise<Entry> {
    const [entry] = await this.readRange(index, index, 0);
    invariant(entry !== undefined, 'a range has at least one entry');
    return entry;
  }

  /**
   * Consecutive entries from `first` up to `last`: one in any case, more only within `bytesMax` of payload. The range
   * ends before a damaged entry. Rejects with `NotInLogError` when `first` is outside the log, and with
   * `DamagedEntryError` when the entry at `first` is damaged or the hash chain is broken.
   */
  async readRange(first: LogIndex, last: LogIndex, bytesMax: number): Promise<Entry[]> {
    for (;;) {
      this.#assertUsable();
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
      if (entries.length === 0 || !(error instanceof DamagedEntryError)) throw error;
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
          throw new DamagedEntryError(before.index, `entry ${index} does not follow it`);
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
    const record = await this.#recordOf(index);
    return truncations === this.#truncations ? entryIn(index, record) : null;
  }

  /**
   * The entry on disk, with its hashes checked, even if memory has a copy; null while the entry is not written yet.
   * Rejects with `NotInLogError` or `DamagedEntryError`.
   */
  async readStored(index: LogIndex): Promise<Entry | null> {
    this.#assertUsable();
    this.#assertInLog(index);
    if (index > this.#written) return null;
    const entry = await this.#readDisk(index);
    const fault = entry === null ? null : faultOf(entry);
    if (fault !== null) throw new DamagedEntryError(index, fault);
    return entry;
  }

  /**
   * What the next entry says of the entry at `index`: its hash, and the term of the next entry itself. For the last
   * entry of the log, its own hash and term as they were verified or written. Rejects with `NotInLogError`, or with the
   * `DamagedEntryError` of the next entry.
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
   * With `forgets`, `forgetReplaced` has the disk forget what stood there.
   */
  async repair(entry: Entry, { forgets = false }: { readonly forgets?: boolean } = {}): Promise<boolean> {
    this.#assertUsable();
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
      this.#assertUsable();
      const notes = forgets ? [noteOfReplaced(index, index)] : [];
      const written = this.#write([{ type: 'put', key: entryKey(index), value: encodeEntry(entry) }, ...notes]);
      this.#repairWritten = written.catch(() => undefined);
      await written;
      if (forgets) this.#hasReplaced = true;
      this.#cache.replace(entry);
      return true;
    } finally {
      this.#repairing = null;
    }
  }

  async #entryOnDisk(index: LogIndex): Promise<Entry> {
    return entryIn(index, await this.#recordOf(index));
  }

  async #recordOf(index: LogIndex): Promise<Uint8Array | undefined> {
    try {
      return await this.#keyValue.get(entryKey(index));
    } catch (error) {
      if (!(error instanceof DiskError) || error.code !== 'damaged') throw error;
      throw new DamagedEntryError(index, error.message, { cause: error });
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
      return positionOf(await this.read(index));
    } catch (error) {
      if (error instanceof NotInLogError) return null;
      throw error;
    }
  }

  /**
   * Where each term of the log begins, found by bisection: terms never fall. Rejects with `DamagedEntryError`. If that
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
      throw new DamagedEntryError(below.index, `entry ${first} does not follow it`);
    }
    return runs;
  }

  /**
   * Deletes, synced, an entry that is intact but not of this log: it was replaced once, and damage brought it back. The
   * right entry is missing then, and can be repaired. Only where no truncation can reach: for committed entries, or
   * before the start.
   */
  async removeStranger(index: LogIndex): Promise<void> {
    this.#assertUsable();
    this.#assertInLog(index);
    await this.#write([{ type: 'del', key: entryKey(index) }, noteOfReplaced(index, index)]);
    this.#hasReplaced = true;
  }

  /**
   * The `archive` or `erase` entry that once stood at `index`, also if it is trimmed; null if this disk has no intact copy. An entry that was
   * truncated may be here, too, so the caller compares the hash.
   */
  async readJournal(index: LogIndex, kind: JournalKind = 'archive'): Promise<Entry | null> {
    this.#assertUsable();
    try {
      const record = await this.#keyValue.get(journalKey(index, kind));
      return record === undefined ? null : decodeEntry(record, index);
    } catch (error) {
      if (error instanceof DamagedError || (error instanceof DiskError && error.code === 'damaged')) return null;
      throw error;
    }
  }

  /** The places of all `erase` entries up to `last` that were ever on this disk, ascending. Some may have been truncated. */
  async erasedPlaces(last: LogIndex): Promise<LogIndex[]> {
    this.#assertUsable();
    const keys = await this.#keyValue.keys({
      gte: journalKey(asIndex(0), 'erase'),
      lt: journalKey(asIndex(last + 1), 'erase'),
    });
    return keys.map(indexOfJournalKey);
  }

  /** The index of the newest copy of an `archive` entry before `end`, or null if there is none. It may have been truncated. */
  async newestInJournal(end: LogIndex): Promise<LogIndex | null> {
    this.#assertUsable();
    const keys = await this.#keyValue.keys({
      gte: journalKey(asIndex(0)),
      lt: journalKey(end),
      reverse: true,
      limit: 1,
    });
    return keys.map(indexOfJournalKey)[0] ?? null;
  }

  /** Keeps a copy that came from another node. */
  async keepInJournal(entry: Entry): Promise<void> {
    this.#assertUsable();
    const kind = journalKindOf(entry) ?? 'archive';
    await this.#write([{ type: 'put', key: journalKey(entry.index, kind), value: encodeEntry(entry) }]);
  }

  /** Deletes the copies of `archive` entries in [first, end), but for those in `kept`. */
  async forgetInJournal(first: LogIndex, end: LogIndex, kept: ReadonlySet<number>): Promise<void> {
    this.#assertUsable();
    const keys = await this.#keyValue.keys({ gte: journalKey(first), lt: journalKey(end) });
    const others = keys.filter((key) => !kept.has(indexOfJournalKey(key)));
    if (others.length > 0) await this.#write(others.map((key) => ({ type: 'del', key })));
  }

  /** Closes the store. No call may be under way. */
  async close(): Promise<void> {
    this.#failure ??= new QuorateError(
      'not-ready',
      'the log is closed because this node is stopping: use another node',
    );
    await this.#keyValue.close();
  }

  #assertUsable(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #assertFounded(): BaseRecord {
    invariant(this.#base !== null, 'the log must be founded first');
    return this.#base;
  }

  /**
   * Keeps the entries above the current base readable until the pin is released. If the whole log is replaced, only the
   * entries on disk stay: a read of any other is a `DamagedEntryError` then.
   */
  pin(): Pin {
    const pin: Pin = { base: this.#assertFounded().position.index, release: () => void this.#pins.delete(pin) };
    this.#pins.add(pin);
    return pin;
  }

  /** Whether entries below the base may still be on disk. Some reader may still need them. */
  get hasTrimmed(): boolean {
    return this.#deletedTo < this.#durableBase.index;
  }

  /** Whether the disk has nothing of the entries up to `index` any more. */
  hasDeletedTo(index: LogIndex): boolean {
    return this.#deletedTo >= index;
  }

  /** Entries up to here can be deleted: the base on disk is at or above them, and no pin is below. */
  get #garbageEnd(): LogIndex {
    return asIndex(Math.min(this.#durableBase.index, ...[...this.#pins].map((pin) => pin.base)));
  }

  /**
   * Deletes some of the trimmed entries, about `limits.trimStepBytes`, and gives their space back (rule E2). Resolves
   * with the number of entries deleted; 0: there are none to delete. Rejects with a `DiskError` when the entries cannot
   * be read; the log stays usable then. May run during `flush`, which touches other keys. Not synced: entries that a
   * crash brings back are below the base anyway.
   */
  async deleteTrimmed(): Promise<number> {
    this.#assertUsable();
    const end = this.#garbageEnd;
    const step = await nextStep(this.#keyValue, end);
    if (step.length === 0) this.#deletedTo = end;
    this.#assertUsable();
    try {
      await deleteStep(this.#keyValue, step);
    } catch (error) {
      throw this.#failWrite(error);
    }
    return step.length;
  }

  /** Whether the disk may have bytes of entries that were truncated; see `forgetReplaced`. */
  get hasReplaced(): boolean {
    return this.#hasReplaced;
  }

  /** Has the disk forget entries that were truncated. Rejects as `forgetBefore` does. May run during `flush`. */
  async forgetReplaced(): Promise<void> {
    this.#assertUsable();
    if (!this.#hasReplaced) return;
    this.#hasReplaced = false;
    try {
      for (const { key, first, last } of await replacedIn(this.#keyValue)) {
        await this.forgetBefore(first, last);
        await this.#write([{ type: 'del', key }]);
      }
    } catch (error) {
      this.#hasReplaced = true;
      throw error;
    }
  }

  /**
   * Has the disk forget what stood in place of these entries before some of them were rewritten. Rejects with a `DiskError` when they, or
   * the entries next to them, cannot be read; the log stays usable then. May run during `flush`.
   */
  async forgetBefore(first: LogIndex, last: LogIndex): Promise<void> {
    this.#assertUsable();
    const keys = await readableRange(this.#keyValue, first, last);
    this.#assertUsable();
    try {
      await this.#keyValue.compact(keys);
    } catch (error) {
      throw this.#failWrite(error);
    }
  }

  /** How far deleted traces were taken out of the files of this node; null: never, or the record is damaged. */
  async readCleaning(): Promise<CleaningRecord | null> {
    this.#assertUsable();
    try {
      const record = await this.#keyValue.get(cleaningKey);
      return record === undefined ? null : decodeCleaning(record);
    } catch (error) {
      if (error instanceof DamagedError || (error instanceof DiskError && error.code === 'damaged')) return null;
      throw error;
    }
  }

  async noteCleaning(record: CleaningRecord): Promise<void> {
    this.#assertUsable();
    await this.#write([{ type: 'put', key: cleaningKey, value: encodeCleaning(record) }]);
  }

  #assertInLog(index: LogIndex): void {
    const base = this.#assertFounded().position.index;
    if (index > base && index <= this.#last.index) return;
    if (index <= base && [...this.#pins].some((pin) => index > pin.base)) return;
    throw new NotInLogError(`entry ${index} is not in the log, which holds ${base + 1} to ${this.#last.index}`);
  }
}

/** The entry of a record that was read for `index`. Throws `DamagedEntryError`. */
function entryIn(index: LogIndex, record: Uint8Array | undefined): Entry {
  if (record === undefined) throw new DamagedEntryError(index, 'it is missing');
  try {
    return decodeEntry(record, index);
  } catch (error) {
    if (!(error instanceof DamagedError)) throw error;
    throw new DamagedEntryError(index, error.what, { cause: error });
  }
}

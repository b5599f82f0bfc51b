/**
 * The Raft log, stored in the key-value store `log`. It is the only authoritative copy of the data on a node.
 * Invariants:
 *
 *   base.index <= last.index,  writtenIndex <= last.index,  durableBase <= base.index
 *
 * - `last` is the end of the log that the Raft core has accepted, and `durable` is the end on disk. Staged writes make
 *   up the difference. The disk matches the accepted log through `writtenIndex`.
 * - The base is the position that precedes the first entry. A new base is staged like any other write, whether it trims
 *   the log or replaces it. Entries at or below the base are treated as gone as soon as it is staged. `LogCompactor`
 *   deletes them once the base is durable and no reader needs them (rules E1 and D3 in docs/protocol.md).
 * - A write error is permanent: every later call fails, and nothing is retried (rule A5).
 * - A missing or corrupt entry inside the log causes a `CorruptEntryError`, never an empty result. `repair` restores
 *   the entry.
 */
import { QuorateError, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { supportedFormatLevels } from '../../raft/format-level.ts';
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
import { baseKey, entriesEndKey, entryKey } from './log-keys.ts';
import { deleteEntriesAbove, type LogRecoveryResult, recoverLog } from './log-recovery.ts';
import { isBaseWrite, StagedWrites } from './staged-writes.ts';
import type { DurableTail } from './verified-tail.ts';
import { createReplacedMarker } from './replaced-entries.ts';
import { findTermRuns } from './term-runs.ts';
import { JournalStore } from './journal-store.ts';
import { assertBatchExtendsChain, encodeBatch, createBatchReplacedMarkers } from './log-batch.ts';
import { LogCompactor } from './log-compactor.ts';
import { decodeStoredEntry, LogStorage } from './log-storage.ts';
import type { PackedEntries, PackOutline } from './packed-entries.ts';

/** Keeps the entries above `base` readable, even if the log is trimmed while the pin is held (rule D3). */
export interface LogPin {
  readonly base: LogIndex;
  /** Idempotent. */
  release(): void;
}

export interface FlushResult {
  /** The last entry on disk after the flush. */
  readonly position: LogPosition;
  /**
   * The sequence number of the newest write that is at least partly on disk. Any truncation in that write is durable.
   */
  readonly sequence: number;
}

/** The index is outside the log: at or below the base, or after the last entry. */
export class NotInLogError extends Error {
  override readonly name = 'NotInLogError';
}

interface BlockLogOptions {
  readonly kvStore: KeyValueStore;
  /** The packs behind `kvStore`, if it has any. Without this option, packed entries are treated like all others. */
  readonly packs?: PackedEntries | null;
  /**
   * The tail and commit index from the hard state. If given, corrupt committed entries become holes (see
   * `VerifiedTail`).
   */
  readonly durableTail?: DurableTail | null;
  /** How many bytes at the end of the log are verified when it is opened. */
  readonly verifyBytes?: number;
  /** The highest format level that this binary can read. */
  readonly newestFormat?: number;
  readonly maxCacheBytes?: number;
  readonly maxBatchBytes?: number;
}

const emptyRecoveryResult: LogRecoveryResult = {
  verifiedEnd: emptyLog,
  timeMs: 0,
  droppedCount: 0,
  reason: null,
  holes: [],
  configurations: [],
  formatLevelEntries: [],
  trims: [],
  newestPolicy: null,
};

export class BlockLog {
  readonly journal: JournalStore;
  readonly compactor: LogCompactor;
  readonly #storage: LogStorage;
  readonly #options: Required<BlockLogOptions>;
  #base: BaseRecord | null = null;
  #recoveryResult = emptyRecoveryResult;
  #cache = new EntryCache(emptyLog.index, 0);
  #lastPosition: LogPosition = emptyLog;
  #lastTimeMs = 0;
  #durablePosition: LogPosition = emptyLog;
  /** The entries on disk match the accepted log up to this index. */
  #writtenIndex: LogIndex = emptyLog.index;
  readonly #stagedWrites = new StagedWrites();
  #isFlushing = false;
  /** The position in the base record on disk. */
  #durableBase: LogPosition = emptyLog;
  readonly #pins = new Set<LogPin>();
  /** The index that `repair` is currently writing. */
  #repairingIndex: LogIndex | null = null;
  /** Resolves when the repair write in flight, if any, has finished. */
  #pendingRepairWrite: Promise<void> = Promise.resolve();
  /** Incremented by every truncation. A disk read is retried if this value changed during the read. */
  #truncationCount = 0;

  private constructor(options: BlockLogOptions) {
    this.#storage = new LogStorage(options.kvStore);
    const { packs = null } = options;
    if (packs !== null) packs.onWriteFailure = (cause) => this.#storage.recordWriteFailure(cause);
    this.journal = new JournalStore(this.#storage);
    this.compactor = new LogCompactor({
      storage: this.#storage,
      durableBase: () => this.durableBase,
      pins: this.#pins,
      packs,
    });
    this.#options = {
      packs: null,
      durableTail: null,
      verifyBytes: limits.logVerifyBytes,
      newestFormat: supportedFormatLevels.newest,
      maxCacheBytes: limits.entryCacheBytesMax,
      maxBatchBytes: limits.logBatchBytesMax,
      ...options,
    };
  }

  /**
   * Opens the log and deletes any entries after its verified end; `recoveryResult` reports the outcome. Everything read
   * here is durable, because LevelDB syncs the data that it replays. `base` is null if the log was never bootstrapped,
   * or if its base record is corrupt or missing; in the latter case `recoveryResult.reason` is set and no entry is
   * modified. Throws `UnsupportedFormatError` if a newer version wrote the log.
   */
  static async open(options: BlockLogOptions): Promise<BlockLog> {
    const log = new BlockLog(options);
    await log.#open();
    return log;
  }

  async #open(): Promise<void> {
    const record = await this.#storage.kvStore.get(baseKey);
    if (record === undefined) {
      const [orphanKey] = await this.#storage.kvStore.keys({ gte: entryKey(0), lt: entriesEndKey, limit: 1 });
      this.#recoveryResult = {
        ...emptyRecoveryResult,
        reason: orphanKey === undefined ? null : 'log base record is missing',
      };
      return;
    }
    try {
      this.#base = decodeBaseRecord(record, this.#options.newestFormat);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.#recoveryResult = { ...emptyRecoveryResult, reason: error.message };
      return;
    }
    this.#recoveryResult = await recoverLog(this.#storage.kvStore, {
      ...this.#options,
      base: this.#base,
    });
    this.#lastPosition = this.#recoveryResult.verifiedEnd;
    this.#durablePosition = this.#lastPosition;
    this.#writtenIndex = this.#lastPosition.index;
    this.#durableBase = this.#base.position;
    this.#lastTimeMs = this.#recoveryResult.timeMs;
    this.#cache = new EntryCache(this.#lastPosition.index, this.#options.maxCacheBytes);
  }

  /**
   * Writes and syncs the base record of a new cluster (rule B1). If the disk still has entries whose base record was
   * lost, they are verified and kept. The caller must therefore have checked in the hard state that the directory does
   * not belong to another cluster.
   */
  async bootstrap(
    initialFields: Pick<BaseRecord, 'clusterId' | 'configuration' | 'formatLevel' | 'facts'>,
  ): Promise<void> {
    this.#storage.assertUsable();
    invariant(this.#base === null, 'the log is already initialized');
    const base: BaseRecord = { ...initialFields, position: emptyLog, timeMs: 0, configurationIndex: emptyLog.index };
    await this.#storage.write([{ type: 'put', key: baseKey, value: encodeBaseRecord(base) }]);
    await this.#open();
  }

  /**
   * Installs and syncs a base from a peer, before the log is used. This recovers from a corrupt entry that the peer has
   * already trimmed. The base replaces the whole log if the log ends before the base, or has a different entry at the
   * base index. An older base is ignored.
   */
  async adoptBase(base: LogBase): Promise<void> {
    this.#storage.assertUsable();
    const { index, hash } = base.position;
    if (index <= this.#requireBase().position.index) return;
    invariant(!this.#isFlushing && this.#stagedWrites.isEmpty, 'a base must be adopted before the log is used');
    // If the local hash is unreadable, assume that it matches.
    const replacesLog =
      index > this.#lastPosition.index || ((await this.#storage.readEntryHash(index)) ?? hash) !== hash;
    this.stage({ sequence: 1, base, replacesLog });
    await this.flush();
    await this.#open();
  }

  /** Moves the end of the log past a pack that was installed directly after it, before the log is used (rule P11). */
  extendOverPack({ previousHash, end, timeMs }: PackOutline & { readonly timeMs: number }): void {
    invariant(!this.#isFlushing && this.#stagedWrites.isEmpty, 'a pack must be appended before the log is used');
    invariant(previousHash === this.#lastPosition.hash, 'an appended pack must chain to the last entry');
    this.#lastPosition = end;
    this.#durablePosition = end;
    this.#writtenIndex = end.index;
    this.#lastTimeMs = timeMs;
    this.#cache = new EntryCache(end.index, this.#options.maxCacheBytes);
  }

  /** Deletes all entries from `index` on, syncs, and reopens the log. Must be called before anything is staged. */
  async deleteFrom(index: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    this.#assertInLog(index);
    invariant(
      !this.#isFlushing && this.#durablePosition.index === this.#lastPosition.index,
      'the log can be truncated only while no writes are pending',
    );
    await deleteEntriesAbove(this.#storage.kvStore, index - 1);
    await this.#open();
  }

  /** The result of verifying the log when it was last opened. */
  get recoveryResult(): LogRecoveryResult {
    return this.#recoveryResult;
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
  /** The last entry, including staged entries. */
  get last(): LogPosition {
    return this.#lastPosition;
  }
  /** The leader's timestamp in the last entry. */
  get lastTimeMs(): number {
    return this.#lastTimeMs;
  }
  /** The base index on disk, which lags behind `base` until the new base is flushed. */
  get durableBase(): LogIndex {
    return this.#durableBase.index;
  }
  /** Like `durableBase`, but it does not pass the base of any pin. */
  get pinnedBase(): LogIndex {
    return asIndex(this.#pins.values().reduce((lowest: number, { base }) => Math.min(lowest, base), this.durableBase));
  }
  /** The last entry on disk. */
  get durable(): LogPosition {
    return this.#durablePosition;
  }
  get hasStagedWrites(): boolean {
    return !this.#stagedWrites.isEmpty;
  }
  /** The total size of the entries that await `flush`. */
  get stagedBytes(): number {
    return this.#stagedWrites.bytes;
  }

  /** Stages a write from the Raft core. Its entries are readable immediately, and `flush` makes them durable. */
  stage(write: LogWrite): void {
    this.#storage.assertUsable();
    if (isBaseWrite(write)) this.#stageBase(write);
    else this.#stageEntries(write);
    this.#stagedWrites.push(write);
    this.#cache.evict(this.#durableBase.index, this.#writtenIndex);
  }

  #stageBase({ base, replacesLog }: BaseWrite): void {
    const previousBase = this.#requireBase();
    const { position, timeMs } = base;
    invariant(position.index > previousBase.position.index, 'the base index must increase');
    this.#base = { clusterId: previousBase.clusterId, ...base };
    if (!replacesLog) {
      invariant(position.index <= this.#lastPosition.index, `the log ends before the base at ${position.index}`);
      return;
    }
    this.#truncationCount += 1;
    this.#cache = new EntryCache(position.index, this.#options.maxCacheBytes);
    this.#writtenIndex = position.index;
    this.#lastPosition = position;
    this.#lastTimeMs = timeMs;
  }

  #stageEntries({ truncateFrom, entries }: AppendWrite): void {
    const base = this.#requireBase();
    const [firstEntry] = entries;
    invariant(firstEntry !== undefined, 'a write must contain entries');
    if (truncateFrom !== null) {
      invariant(
        truncateFrom > base.position.index && truncateFrom <= this.#lastPosition.index,
        `truncation index ${truncateFrom} is not in the log`,
      );
      invariant(firstEntry.index === truncateFrom, 'a truncation must include the conflicting entry');
      invariant(truncateFrom > (this.#repairingIndex ?? 0), 'cannot truncate a committed entry that is under repair');
      this.#truncate(truncateFrom, firstEntry);
    }
    for (const entry of entries) this.#appendEntry(entry);
  }

  #truncate(fromIndex: LogIndex, conflictingEntry: Entry): void {
    const previousIndex = asIndex(fromIndex - 1);
    const previousPosition =
      previousIndex === this.#base?.position.index ? this.#base.position : this.#cache.get(previousIndex);
    this.#truncationCount += 1;
    this.#cache.truncate(fromIndex);
    this.#writtenIndex = asIndex(Math.min(this.#writtenIndex, previousIndex));
    // If the previous entry is not cached, `flush` verifies its hash on disk before writing anything.
    this.#lastPosition = previousPosition ?? {
      index: previousIndex,
      term: conflictingEntry.term,
      hash: conflictingEntry.previousHash,
    };
  }

  #appendEntry(entry: Entry): void {
    invariant(
      entry.index === this.#lastPosition.index + 1,
      `entry ${entry.index} does not follow entry ${this.#lastPosition.index}`,
    );
    invariant(
      entry.previousHash === this.#lastPosition.hash,
      `entry ${entry.index} does not chain to entry ${this.#lastPosition.index}`,
    );
    invariant(
      entry.term >= this.#lastPosition.term,
      `term of entry ${entry.index} is lower than the previous entry's term`,
    );
    this.#cache.push(entry);
    this.#lastPosition = getPosition(entry);
    this.#lastTimeMs = entry.timeMs;
  }

  /**
   * Writes and syncs one batch of staged writes, and resolves with the new durable position. Calls must not overlap.
   * More writes can be staged during a flush, so call again while `hasStagedWrites` is true.
   */
  async flush(): Promise<FlushResult> {
    this.#storage.assertUsable();
    invariant(!this.#isFlushing, 'only one log write may be in flight');
    invariant(!this.#stagedWrites.isEmpty, 'no staged writes to flush');
    this.#isFlushing = true;
    try {
      const batch = this.#stagedWrites.dequeueBatch(this.#durablePosition, this.#options.maxBatchBytes);
      await assertBatchExtendsChain(batch, {
        storage: this.#storage,
        base: this.#durableBase,
        last: this.#durablePosition,
      });
      // Wait for a repair in flight, which could otherwise write an entry at or below the new base.
      if (batch.base !== null) await this.#pendingRepairWrite;
      const operations = encodeBatch(batch, this.#durablePosition.index, this.#requireBase().clusterId);
      const replacedMarkers = createBatchReplacedMarkers(batch, this.#durablePosition.index);
      await this.#storage.write([...operations, ...replacedMarkers]);
      if (replacedMarkers.length > 0) this.compactor.markEntriesReplaced();
      this.#durablePosition = batch.position;
      if (batch.base !== null) this.#durableBase = batch.base.position;
      // The accepted log may have been truncated below the batch's position during the write.
      this.#writtenIndex = this.#stagedWrites.getLastUnchangedIndex(batch.position.index);
      this.#cache.evict(this.#durableBase.index, this.#writtenIndex);
      return { position: batch.position, sequence: batch.sequence };
    } catch (error) {
      this.#storage.markUnusable(toError(error));
      throw error;
    } finally {
      this.#isFlushing = false;
    }
  }

  /** Registers the listener for the first failed write (rule A5). */
  onWriteFailure(listener: (error: Error) => void): void {
    this.#storage.onWriteFailure = listener;
  }

  /** Returns the entries [first, last] if all of them are in memory, and null otherwise. */
  getCachedEntries(first: LogIndex, last: LogIndex): Entry[] | null {
    const entries: Entry[] = [];
    for (let index = first; index <= last; index = asIndex(index + 1)) {
      const entry = this.#cache.get(index);
      if (entry === undefined) return null;
      entries.push(entry);
    }
    return entries;
  }

  /** Rejects with `NotInLogError` or `CorruptEntryError`. */
  async read(index: LogIndex): Promise<Entry> {
    const [entry] = await this.readRange(index, index, 0);
    invariant(entry !== undefined, 'a range read must return at least one entry');
    return entry;
  }

  /**
   * Reads consecutive entries from `first` up to `last`, limited to `maxBytes` of payload but always at least one
   * entry. Stops before a corrupt entry. Rejects with `NotInLogError` if `first` is outside the log, and with
   * `CorruptEntryError` if the entry at `first` is corrupt or the hash chain is broken.
   */
  async readRange(first: LogIndex, last: LogIndex, maxBytes: number): Promise<Entry[]> {
    for (;;) {
      this.#storage.assertUsable();
      this.#assertInLog(first);
      const truncationCount = this.#truncationCount;
      const entries = await this.#tryReadRange(first, Math.min(last, this.#lastPosition.index), maxBytes);
      if (truncationCount === this.#truncationCount) return entries;
    }
  }

  async #tryReadRange(first: number, last: number, maxBytes: number): Promise<Entry[]> {
    const truncationCount = this.#truncationCount;
    const entries: Entry[] = [];
    let bytes = 0;
    // Only a corrupt first entry fails the read. A later one just ends the range.
    const handleCorruption = (error: unknown): null => {
      if (entries.length === 0 || !(error instanceof CorruptEntryError)) throw error;
      return null;
    };
    for (let index = first; index <= last; index += 1) {
      const entry =
        this.#cache.get(asIndex(index)) ?? (await this.#readFromDisk(asIndex(index)).catch(handleCorruption));
      if (truncationCount !== this.#truncationCount || entry === null) return entries;
      const previousEntry = entries.at(-1);
      if (previousEntry !== undefined) {
        if (bytes + entry.payload.length > maxBytes) break;
        if (entry.previousHash !== previousEntry.hash) {
          throw new CorruptEntryError(previousEntry.index, `hash chain is broken at entry ${index}`);
        }
      }
      entries.push(entry);
      bytes += entry.payload.length;
    }
    return entries;
  }

  /** Returns null if the log was truncated during the read. */
  async #readFromDisk(index: LogIndex): Promise<Entry | null> {
    const truncationCount = this.#truncationCount;
    const record = await this.#storage.readEntryRecord(index);
    return truncationCount === this.#truncationCount ? decodeStoredEntry(index, record) : null;
  }

  /**
   * Reads an entry from disk, bypassing the cache, and verifies its hashes. Returns null if the entry is not written
   * yet. Rejects with `NotInLogError` or `CorruptEntryError`.
   */
  async readStoredEntry(index: LogIndex): Promise<Entry | null> {
    this.#storage.assertUsable();
    this.#assertInLog(index);
    if (index > this.#writtenIndex) return null;
    this.#options.packs?.evictPackStartingAt(index);
    const entry = await this.#readFromDisk(index);
    const reason = entry === null ? null : findHashError(entry);
    if (reason !== null) throw new CorruptEntryError(index, reason);
    return entry;
  }

  /**
   * Returns the hash that the entry at `index` must have according to its successor, and the successor's term. The last
   * entry has no successor, so its hash and term are taken from memory. Rejects with `NotInLogError`, or with
   * `CorruptEntryError` if the successor is corrupt.
   */
  async getExpectedHash(index: LogIndex): Promise<{ readonly hash: EntryHash; readonly sourceTerm: Term }> {
    this.#assertInLog(index);
    if (index === this.#lastPosition.index)
      return { hash: this.#lastPosition.hash, sourceTerm: this.#lastPosition.term };
    const nextEntry = await this.read(asIndex(index + 1));
    return { hash: nextEntry.previousHash, sourceTerm: nextEntry.term };
  }

  /**
   * Overwrites and syncs a committed entry, either to restore it after corruption (rule A4) or to purge deleted traces
   * from it. Calls must not overlap. No other locking is needed, because a committed entry cannot be truncated, and a
   * concurrent `flush` writes other keys.
   *
   * Resolves with false if the entry is at or below the base, where no reader needs it (rule E1). Rejects with
   * `InvariantError`, before writing anything, unless the index is in the durable log and the hash matches the one in
   * the next entry. With `needsCompaction`, the old bytes are marked for `LogCompactor.compactReplacedEntries`.
   */
  async repair(
    entry: Entry,
    { needsCompaction = false }: { readonly needsCompaction?: boolean } = {},
  ): Promise<boolean> {
    this.#storage.assertUsable();
    const { index } = entry;
    invariant(this.#repairingIndex === null, 'only one entry may be repaired at a time');
    const isTrimmed = (): boolean => index <= this.#requireBase().position.index;
    if (isTrimmed()) return false;
    invariant(index <= this.#writtenIndex, `entry ${index} is not in the durable log`);
    this.#repairingIndex = index;
    try {
      verifyEntry(entry);
      const expected = await this.getExpectedHash(index).catch((error: unknown) => {
        if (isTrimmed()) return null;
        throw error;
      });
      if (expected === null || isTrimmed()) return false;
      invariant(entry.hash === expected.hash, `replacement for entry ${index} does not have the expected hash`);
      this.#storage.assertUsable();
      const markers = needsCompaction ? [createReplacedMarker(index, index)] : [];
      const pendingWrite = this.#storage.write([
        { type: 'put', key: entryKey(index), value: encodeEntry(entry) },
        ...markers,
      ]);
      this.#pendingRepairWrite = pendingWrite.catch(() => undefined);
      await pendingWrite;
      if (needsCompaction) this.compactor.markEntriesReplaced();
      this.#cache.replace(entry);
      return true;
    } finally {
      this.#repairingIndex = null;
    }
  }

  /** Whether the position matches an intact entry of the log, or its base. */
  async contains({ index, term, hash }: LogPosition): Promise<boolean> {
    const position = await this.positionAt(index).catch(() => null);
    return position?.term === term && position.hash === hash;
  }

  /**
   * Returns the position of the entry or base at `index`, or null if the index is outside the log. Rejects with
   * `CorruptionError`.
   */
  async positionAt(index: LogIndex): Promise<LogPosition | null> {
    const base = this.#base;
    if (base === null || index < base.position.index || index > this.#lastPosition.index) return null;
    if (index === base.position.index) return base.position;
    try {
      return getPosition(await this.read(index));
    } catch (error) {
      if (error instanceof NotInLogError) return null;
      throw error;
    }
  }

  /**
   * Finds the first index of each term by binary search. Rejects with `CorruptEntryError`. If the cause is a stale
   * entry that corruption resurrected, the entry is deleted from disk first.
   */
  async readTermRuns(): Promise<TermRun[]> {
    const base = this.#requireBase();
    const { packs } = this.#options;
    const termAt = async (index: number): Promise<Term> =>
      packs?.findOutline(asIndex(index))?.termRuns.findLast(({ first }) => first <= index)?.term ??
      (await this.read(asIndex(index))).term;
    const runs = await findTermRuns(base.position.index + 1, this.#lastPosition.index, termAt);
    // Check the boundaries backward from the verified end. If a run does not chain to the previous one, the previous
    // run ends with a stale entry.
    for (const { first } of runs.slice(1).toReversed()) {
      const pack = packs?.findOutline(first) ?? null;
      // The chain inside a pack was checked when the pack was built.
      if (pack !== null && pack.first < first) continue;
      const previousEntry = packs?.findOutline(asIndex(first - 1))?.end ?? (await this.read(asIndex(first - 1)));
      if ((pack ?? (await this.read(first))).previousHash === previousEntry.hash) continue;
      await this.deleteStaleEntry(previousEntry.index);
      throw new CorruptEntryError(previousEntry.index, `hash chain is broken at entry ${first}`);
    }
    return runs;
  }

  /**
   * Deletes a stale entry and syncs. A stale entry is an overwritten entry that reappeared, intact, because the disk
   * lost the newer write. Afterward, the correct entry is missing and can be repaired. This is safe only if no
   * truncation can reach the index: for committed entries, or before the node starts.
   */
  async deleteStaleEntry(index: LogIndex): Promise<void> {
    this.#storage.assertUsable();
    this.#assertInLog(index);
    await this.#storage.write([{ type: 'del', key: entryKey(index) }, createReplacedMarker(index, index)]);
    this.compactor.markEntriesReplaced();
  }

  /** Closes the store. No other call may be in progress. */
  async close(): Promise<void> {
    this.#storage.markUnusable(
      new QuorateError('not-ready', 'the log is closed because this node is stopping: try another node'),
    );
    await this.#storage.kvStore.close();
  }

  #requireBase(): BaseRecord {
    invariant(this.#base !== null, 'the log is not initialized');
    return this.#base;
  }

  /**
   * Keeps the entries above the current base readable until the pin is released. If the whole log is replaced, only the
   * entries already on disk remain, and reading any other rejects with `CorruptEntryError`.
   */
  pin(): LogPin {
    const pin: LogPin = { base: this.#requireBase().position.index, release: () => void this.#pins.delete(pin) };
    this.#pins.add(pin);
    return pin;
  }

  #assertInLog(index: LogIndex): void {
    const base = this.#requireBase().position.index;
    if (index > base && index <= this.#lastPosition.index) return;
    if (index <= base && [...this.#pins].some((pin) => index > pin.base)) return;
    throw new NotInLogError(`entry ${index} is outside the log's range (${base + 1} to ${this.#lastPosition.index})`);
  }
}

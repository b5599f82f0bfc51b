/**
 * A node's local log in AP mode (rules H1, H4, H12 in docs/protocol.md), which holds the blocks that the node
 * acknowledges from its own disk. A block stays here until the Raft log on this disk also contains it. Invariant:
 *
 *   base <= replicated <= durable end
 *
 * - A block's ID consists of its origin (this disk), the node's start counter, and its entry index in this log.
 * - Entries are never replaced and all have term 0, so an intact entry is valid regardless of corruption around it. No
 *   other node has these blocks, so a corrupt one is lost and reported.
 * - Like the Raft log, this log has a trace index, which finds the blocks of a trace.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { BackgroundJob } from '../../platform/background-job.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { createVoterConfiguration } from '../../raft/configuration.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type LogPosition, zeroHash } from '../../raft/types.ts';
import {
  type LocalBlockId,
  readLocalBlockId,
  setLocalBlockId,
  readSpanCount,
} from '../../store/blocks/block-format.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import { CorruptEntryError, CorruptionError } from '../../store/storage-errors.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import { TraceIndexer } from '../../store/index/trace-indexer.ts';
import { BlockLog, type LogPin } from '../../store/log/block-log.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { decodeEntry, findHashError, hashPayload, getPosition, sealEntry } from '../../store/log/entry.ts';
import { entriesEndKey, entryKey, parseEntryKey } from '../../store/log/log-keys.ts';
import { TrimmedEntryDeleter } from '../maintenance/trimmed-entry-deleter.ts';

/** The directory names of the local log and its trace index, within the data directory. */
export const localStoreNames = { log: 'log-own', index: 'index-own' } as const;

export interface LocalLogOptions {
  readonly platform: Platform;
  readonly logger: Logger;
  /** Identifies this disk in block IDs. */
  readonly origin: string;
  /** A counter that increases with every start of this node. */
  readonly startCounter: number;
  /** The end of the local log as recorded in the hard state, or null if none is recorded. */
  readonly recordedEnd: LogPosition | null;
  /** Called if the log ends before `recordedEnd`. */
  readonly onBlockLost?: () => void;
  /** Whether disk space is low. */
  readonly isLowOnSpace: () => boolean;
  /** Stops the node after a failed write (rule A5). */
  readonly fatal: (error: Error) => void;
}

/** The number and size of a set of blocks. */
export interface BlockTotals {
  readonly blocks: number;
  /** Includes OTLP log records, so that a backlog of records is never reported as empty. */
  readonly spans: number;
  readonly bytes: number;
}

/** Stands in for the cluster ID and incarnation, because the local log belongs to its directory, not to a cluster. */
const placeholderId = 'own';
/** If the tail is corrupt, the maximum number of entries to scan for the newest intact one. */
const maxScannedEntries = 1_024;
/** The number of index windows per flush while a backlog is growing. */
const windowsPerFlush = 8;
/** Large enough that the index is flushed by window, not by entry count. */
const maxUnflushedEntries = 1 << 20;
const replayBatchBytes = 1024 * 1024;

export class LocalLog {
  readonly #options: LocalLogOptions;
  readonly #log: BlockLog;
  readonly #indexer: TraceIndexer;
  readonly #deleter: TrimmedEntryDeleter;
  /** The entries that are being written, oldest first. */
  #pendingWrites: { readonly entry: Entry; readonly onSynced: () => void }[] = [];
  /** The newest durable block of each origin. */
  readonly #newestBlockIds = new Map<string, LocalBlockId>();
  #flushing: Promise<void> | null = null;
  #sequence = 0;
  #stopped = false;

  private constructor(options: LocalLogOptions, log: BlockLog, index: TraceIndexer) {
    this.#options = options;
    this.#log = log;
    this.#indexer = index;
    this.#deleter = new TrimmedEntryDeleter({ ...options, clock: options.platform.clock, compactor: log.compactor });
    log.onWriteFailure((error) => this.#fail(error));
  }

  get jobs(): readonly BackgroundJob[] {
    return [this.#deleter.job, ...this.#indexer.jobs];
  }

  /** Nothing may be written after a failed write (rule A5). */
  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#options.fatal(toError(error));
  }

  /** Opens or creates the local log, and brings its trace index up to date. */
  static async open(options: LocalLogOptions): Promise<LocalLog> {
    const { platform, logger, recordedEnd } = options;
    const kvStore = await platform.disk.openKeyValue(localStoreNames.log).catch(rethrowWithRecoveryHint);
    const log = await openLocalBlockLog(kvStore);
    if (log.base === null)
      await log.bootstrap({ clusterId: placeholderId, configuration: createVoterConfiguration([]), formatLevel: 2 });
    const missingBlockCount = Math.max(0, (recordedEnd?.index ?? 0) - log.last.index);
    if (missingBlockCount > 0) {
      options.onBlockLost?.();
      logger.error(
        { blocks: missingBlockCount, end: log.last.index },
        'local log is missing its newest blocks; their spans, acknowledged in ap mode, are lost unless already replicated. Check the disk',
      );
    }
    const readRange: BlockLog['readRange'] = (...args) => readRangeSkippingCorrupt(log, ...args);
    const index = await TraceIndexer.open({
      platform,
      log,
      entries: { readRange },
      logger,
      store: localStoreNames.index,
      incarnation: placeholderId,
      expiredWindows: 0,
      flushWindows: windowsPerFlush,
      flushEntries: maxUnflushedEntries,
    });
    while (index.applied < log.last.index) {
      const entries = await readRange(asIndex(index.applied + 1), log.last.index, replayBatchBytes);
      for (const entry of entries) index.apply(entry);
      await index.maybeFlush();
      await platform.executor.nextTurn();
    }
    const localLog = new LocalLog(options, log, index);
    await localLog.#loadNewestBlockIds();
    localLog.#deleter.wake();
    return localLog;
  }

  /** The blocks of an origin are contiguous, so the whole log is read only if its ends differ or are corrupt. */
  async #loadNewestBlockIds(): Promise<void> {
    const [firstIndex, lastIndex] = [this.base + 1, this.end.index];
    if (firstIndex > lastIndex) return;
    this.#recordBlockId(await this.tryRead(asIndex(firstIndex)));
    const [firstOrigin] = this.#newestBlockIds.keys();
    const lastId = this.#recordBlockId(await this.tryRead(lastIndex));
    if (lastId !== null && lastId.origin === firstOrigin) return;
    for (let index = firstIndex; index <= lastIndex; index += 1)
      this.#recordBlockId(await this.tryRead(asIndex(index)));
  }

  #recordBlockId(entry: Entry | null): LocalBlockId | null {
    const id = entry && readLocalBlockId(entry.payload);
    if (id !== null) this.#newestBlockIds.set(id.origin, id);
    return id;
  }

  /**
   * The ID of the newest durable block of each origin. The log has several origins if the node got a new incarnation
   * but kept its data directory (rule A3). The blocks may have been trimmed since.
   */
  get newestBlockIds(): LocalBlockId[] {
    return [...this.#newestBlockIds.values()];
  }

  /** The last durable entry. */
  get end(): LogPosition {
    return this.#log.durable;
  }

  /** The last appended entry, which may still be on its way to disk. */
  get lastIndex(): LogIndex {
    return this.#log.last.index;
  }

  /** All entries up to this index have been trimmed. */
  get base(): LogIndex {
    return this.#log.base?.position.index ?? emptyLog.index;
  }

  /** Whether the files of the local log contain no data from the blocks up to `blockIndex`. */
  isPurgedThrough(blockIndex: LogIndex): boolean {
    return this.#log.compactor.hasDeletedThrough(blockIndex) && this.#indexer.hasDeletedThrough(blockIndex);
  }

  /**
   * Compacts the trimmed entries and their index windows, which a crash may have left deleted but still on disk.
   * Resolves with false while some windows are still being deleted.
   */
  async compactTrimmedEntries(): Promise<boolean> {
    if (this.base > emptyLog.index) await this.#log.compactor.compactRange(emptyLog.index, this.base);
    return this.#indexer.compactDroppedWindows();
  }

  /** Assigns the block its ID and appends it. Resolves with its log index once it is durable and visible to lookups. */
  async append(payload: Uint8Array): Promise<LogIndex> {
    const { platform, origin, startCounter } = this.#options;
    const { last, lastTimeMs } = this.#log;
    const index = asIndex(last.index + 1);
    setLocalBlockId(payload, { origin, start: startCounter, number: index });
    const entry = sealEntry({
      index,
      term: emptyLog.term,
      kind: 'block',
      timeMs: Math.max(lastTimeMs, Math.round(platform.clock.nowMs())),
      previousHash: last.hash,
      payloadHash: hashPayload(payload),
      payload,
    });
    this.#sequence += 1;
    this.#log.stage({ sequence: this.#sequence, truncateFrom: null, entries: [entry] });
    await new Promise<void>((onSynced) => {
      this.#pendingWrites.push({ entry, onSynced });
      this.#flush();
    });
    return index;
  }

  #flush(): void {
    this.#flushing ??= this.#writeStaged()
      .catch((error: unknown) => this.#fail(error))
      .finally(() => {
        this.#flushing = null;
        // An entry may have been staged while the last write was finishing.
        if (this.#log.hasStagedWrites && !this.#stopped) this.#flush();
      });
  }

  async #writeStaged(): Promise<void> {
    while (this.#log.hasStagedWrites && !this.#stopped) {
      const { position } = await this.#log.flush();
      while (this.#pendingWrites[0] !== undefined && this.#pendingWrites[0].entry.index <= position.index) {
        const { entry, onSynced } = this.#pendingWrites[0];
        this.#pendingWrites.shift();
        this.#indexer.apply(entry);
        this.#recordBlockId(entry);
        onSynced();
      }
      this.#indexer.trimTo(this.#log.pinnedBase);
    }
  }

  /** Returns null if the entry is corrupt, and therefore lost. */
  async tryRead(blockIndex: LogIndex): Promise<Entry | null> {
    try {
      return await this.#log.read(blockIndex);
    } catch (error) {
      if (error instanceof CorruptEntryError) return null;
      throw error;
    }
  }

  /** Whether the copy of a durable entry on disk is corrupt. False if the entry has been trimmed. */
  async isCorrupt(blockIndex: LogIndex): Promise<boolean> {
    try {
      await this.#log.readStoredEntry(blockIndex);
      return false;
    } catch (error) {
      if (blockIndex <= this.base) return false;
      if (error instanceof CorruptionError) return true;
      throw error;
    }
  }

  /** Reads an entry for a lookup. Rejects with `CorruptEntryError` if it is corrupt. */
  readBlock(blockIndex: LogIndex): Promise<Entry> {
    return this.#log.read(blockIndex);
  }

  /** Keeps the entries readable, even if they are trimmed, until the pin is released. */
  pin(): LogPin {
    return this.#log.pin();
  }

  /** Returns the entries that may contain a trace. See `TraceIndexer.lookup`. */
  lookup(fingerprint: Fingerprint, limiter: Limiter): Promise<LogIndex[]> {
    return this.#indexer.lookup(fingerprint, limiter);
  }

  /** Returns the index windows that cover the entries after `afterIndex`. */
  getSearchableWindowsAfter(afterIndex: LogIndex): readonly SearchableWindow[] {
    return this.#indexer.getSearchableWindowsAfter(afterIndex);
  }

  get isRebuilding(): boolean {
    return this.#indexer.isRebuilding;
  }

  /** Deletes the entries up to `blockIndex` in the background. This node's Raft log must hold them (rule H5). */
  async trimTo(blockIndex: LogIndex): Promise<void> {
    if (blockIndex <= this.base || this.#stopped) return;
    const expectedEntry = await this.#log.getExpectedHash(blockIndex).catch(() => null);
    // The hash is unknown if the following entry is corrupt. A later trim will then cover these entries.
    if (expectedEntry === null || blockIndex <= this.base || this.#stopped) return;
    const base = {
      position: { index: blockIndex, term: emptyLog.term, hash: expectedEntry.hash },
      timeMs: 0,
      configuration: createVoterConfiguration([]),
      configurationIndex: emptyLog.index,
      formatLevel: 2,
    };
    this.#sequence += 1;
    this.#log.stage({ sequence: this.#sequence, base, replacesLog: false });
    this.#flush();
  }

  /** Called a few times per second. */
  poll(): void {
    if (this.#log.compactor.hasTrimmedEntries) this.#deleter.wake();
    // A running query does not see these blocks in the Raft log, so it still needs their windows (rule H8).
    this.#indexer.trimTo(this.#log.pinnedBase);
    void this.#indexer.maybeFlush();
  }

  async close(): Promise<void> {
    this.#stopped = true;
    this.#deleter.job.stop();
    await this.#flushing;
    await this.#deleter.job.idle();
    await this.#indexer.close();
    await this.#log.close();
  }
}

/**
 * Rethrows a corruption error with instructions for starting without the local log. No other node may have its spans,
 * so only the operator can decide to discard them.
 */
function rethrowWithRecoveryHint(error: unknown): never {
  if (!(error instanceof DiskError) || error.code !== 'damaged') throw error;
  throw new Error(
    `failed to read the local log (${error.message}): move ${localStoreNames.log} out of the data directory and restart the node to continue without its unreplicated spans`,
    { cause: error },
  );
}

/** Opens a local log's entries, for a node or an offline tool. The result's `base` is null if the log is new. */
export async function openLocalBlockLog(kvStore: KeyValueStore): Promise<BlockLog> {
  const tail = await findNewestIntactEntry(kvStore);
  return BlockLog.open({ kvStore, durableTail: tail && { tail, commit: tail.index } });
}

/**
 * Finds the newest intact entry. Using it as the durable tail turns corrupt entries into holes instead of truncating
 * the log.
 */
async function findNewestIntactEntry(kvStore: KeyValueStore): Promise<LogPosition | null> {
  const keys = await kvStore.keys({ gte: entryKey(0), lt: entriesEndKey, reverse: true, limit: maxScannedEntries });
  for (const key of keys) {
    const index = parseEntryKey(key);
    const record = index === null ? undefined : await kvStore.get(key).catch(() => undefined);
    if (record === undefined || index === null) continue;
    try {
      const entry = decodeEntry(record, asIndex(index));
      if (findHashError(entry) === null) return getPosition(entry);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
    }
  }
  return null;
}

/** Like `BlockLog.readRange`, but substitutes an empty entry for a corrupt one. */
async function readRangeSkippingCorrupt(
  log: BlockLog,
  first: LogIndex,
  last: LogIndex,
  maxBytes: number,
): Promise<Entry[]> {
  try {
    return await log.readRange(first, last, maxBytes);
  } catch (error) {
    if (!(error instanceof CorruptEntryError)) throw error;
    const { hash } = await log.getExpectedHash(first).catch(() => emptyLog);
    const hashes = { hash, previousHash: zeroHash, payloadHash: zeroHash };
    return [{ index: first, term: emptyLog.term, kind: 'noop', timeMs: 0, payload: new Uint8Array(), ...hashes }];
  }
}

export const getBlockTotals = ({ payload }: Pick<Entry, 'payload'>): BlockTotals => ({
  blocks: 1,
  spans: readSpanCount(payload),
  bytes: payload.length,
});

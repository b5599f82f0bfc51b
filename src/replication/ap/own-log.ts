/**
 * The own log of a node in AP (rules H1, H4, H12): the blocks that this node acknowledges from its own disk. A block
 * stays here until the Raft log on this disk holds it, too. Must always hold:
 *
 *   base <= copied <= end on disk
 *
 * - A block is named by its place here: origin, start and number. The number is the index of its entry.
 * - Nothing here is ever replaced, and all entries have term 0. So an intact entry is right, whatever is damaged around
 *   it. No other node has these blocks: a damaged one is lost, and reported.
 * - The index of this log finds the blocks of a trace, as the index of the Raft log does.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { DiskError } from '../../platform/disk-error.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { Platform } from '../../platform/platform.ts';
import { createVoterConfiguration } from '../../raft/configuration.ts';
import { asIndex, emptyLog, type Entry, type LogIndex, type LogPosition, zeroHash } from '../../raft/types.ts';
import { setLocalBlockId, readSpanCount } from '../../store/blocks/block-format.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import { CorruptEntryError, CorruptionError } from '../../store/storage-errors.ts';
import type { RecentExports } from '../../store/index/recent-exports.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import { TraceIndexer } from '../../store/index/trace-indexer.ts';
import { BlockLog, type Pin } from '../../store/log/block-log.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { decodeEntry, findHashError, hashPayload, getPosition, sealEntry } from '../../store/log/entry.ts';
import { entriesEnd, entryKey, parseEntryKey } from '../../store/log/log-keys.ts';
import { TrimmedEntryDeleter } from '../maintenance/trimmed-entry-deleter.ts';

/** The names of the two stores in the data directory. */
export const localStores = { log: 'log-own', index: 'index-own' } as const;

export interface OwnLogOptions {
  readonly platform: Platform;
  readonly logger: Logger;
  /** Names the blocks of this disk: `getOrigin`. */
  readonly origin: string;
  /** Grows with every start of this node. */
  readonly start: number;
  /** The end that the hard state names; null: none. */
  readonly promised: LogPosition | null;
  /** Whether disk space is short. */
  readonly isLowOnSpace: () => boolean;
  /** The node must stop: a write failed (rule A5). */
  readonly fatal: (error: Error) => void;
}

/** Blocks, and what they weigh. */
export interface OwnBlocks {
  readonly blocks: number;
  readonly spans: number;
  readonly bytes: number;
}

/** The log belongs to this directory, whatever cluster that is in. */
const identity = 'own';
/** When the end of the log is damaged, the newest intact entry is searched among this many. */
const searchedMax = 1_024;
/** While a backlog grows, so many windows of the index are written at a time. */
const windowsAtOnce = 8;
/** The index is written by windows, not by entries. */
const entriesInMemory = 1 << 20;
const readBytes = 1024 * 1024;

export class LocalLog {
  readonly #options: OwnLogOptions;
  readonly #log: BlockLog;
  readonly #index: TraceIndexer;
  readonly #trimming: TrimmedEntryDeleter;
  /** Entries that are being written, oldest first. */
  #writing: { readonly entry: Entry; readonly synced: () => void }[] = [];
  #flushing: Promise<void> | null = null;
  #sequence = 0;
  #stopped = false;

  private constructor(options: OwnLogOptions, log: BlockLog, index: TraceIndexer) {
    this.#options = options;
    this.#log = log;
    this.#index = index;
    this.#trimming = new TrimmedEntryDeleter({ ...options, clock: options.platform.clock, compactor: log.compactor });
    log.onWriteFailure((error) => this.#fail(error));
  }

  /** Nothing is written after a failed write (rule A5). */
  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#options.fatal(toError(error));
  }

  /** Opens the own log, and creates it when it is absent. Then brings its index up to date. */
  static async open(options: OwnLogOptions): Promise<LocalLog> {
    const { platform, logger, promised } = options;
    const keyValue = await platform.disk.openKeyValue(localStores.log).catch(explain);
    const log = await openOwnLog(keyValue);
    if (log.base === null)
      await log.bootstrap({ clusterId: identity, configuration: createVoterConfiguration([]), formatLevel: 2 });
    const missing = Math.max(0, (promised?.index ?? 0) - log.last.index);
    if (missing > 0)
      logger.error(
        { blocks: missing, end: log.last.index },
        'the disk of this node lost the newest blocks of spans that it had acknowledged in mode ap. Those that were copied to other nodes are safe. Check the disk',
      );
    const index = await TraceIndexer.open({
      platform,
      log,
      entries: { readRange: (first, last, bytesMax) => readAll(log, first, last, bytesMax) },
      logger,
      store: localStores.index,
      incarnation: identity,
      expiredWindows: 0,
      flushWindows: windowsAtOnce,
      flushEntries: entriesInMemory,
    });
    while (index.applied < log.last.index) {
      for (const entry of await readAll(log, asIndex(index.applied + 1), log.last.index, readBytes)) index.apply(entry);
      await index.maybeFlush();
      await platform.executor.nextTurn();
    }
    const own = new LocalLog(options, log, index);
    own.#trimming.wake();
    return own;
  }

  /** The last entry on disk. */
  get end(): LogPosition {
    return this.#log.durable;
  }

  /** All entries up to here are gone from the own log. */
  get base(): LogIndex {
    return this.#log.base?.position.index ?? emptyLog.index;
  }

  /** Whether no file of the own log has anything of the blocks up to `number` any more. */
  hasForgotten(number: LogIndex): boolean {
    return this.#log.compactor.hasDeletedTo(number) && this.#index.hasDeletedTo(number);
  }

  /**
   * Compacts the trimmed entries and their index windows, which a crash may have left deleted but still on disk. Resolves with
   * false while some windows are still being deleted.
   */
  async compactTrimmed(): Promise<boolean> {
    if (this.base > emptyLog.index) await this.#log.compactor.compactRange(emptyLog.index, this.base);
    return this.#index.compactDropped();
  }

  /** Names a block by its place, and appends it. Resolves with its number once it is on disk and can be looked up. */
  async append(payload: Uint8Array): Promise<LogIndex> {
    const { platform, origin, start } = this.#options;
    const { last, lastTimeMs } = this.#log;
    const index = asIndex(last.index + 1);
    setLocalBlockId(payload, { origin, start, number: index });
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
    await new Promise<void>((synced) => {
      this.#writing.push({ entry, synced });
      this.#flush();
    });
    return index;
  }

  #flush(): void {
    this.#flushing ??= this.#writeStaged()
      .catch((error: unknown) => this.#fail(error))
      .finally(() => {
        this.#flushing = null;
        // An entry may have been staged while the last write was ending.
        if (this.#log.hasStaged && !this.#stopped) this.#flush();
      });
  }

  async #writeStaged(): Promise<void> {
    while (this.#log.hasStaged && !this.#stopped) {
      const { position } = await this.#log.flush();
      while (this.#writing[0] !== undefined && this.#writing[0].entry.index <= position.index) {
        const { entry, synced } = this.#writing[0];
        this.#writing.shift();
        this.#index.apply(entry);
        synced();
      }
      this.#index.trimTo(this.#log.durableBase);
    }
  }

  /** The entry with this number; null if it is damaged, and so lost. */
  async read(number: LogIndex): Promise<Entry | null> {
    try {
      return await this.#log.read(number);
    } catch (error) {
      if (error instanceof CorruptEntryError) return null;
      throw error;
    }
  }

  /** Reads an entry for a lookup. Rejects with `CorruptEntryError`. */
  readBlock(number: LogIndex): Promise<Entry> {
    return this.#log.read(number);
  }

  /** Keeps the entries readable; see `BlockLog.pin`. */
  pin(): Pin {
    return this.#log.pin();
  }

  /** The entries that may hold a trace; see `TraceIndexer.lookup`. */
  lookup(fingerprint: Fingerprint, limiter: Limiter): Promise<LogIndex[]> {
    return this.#index.lookup(fingerprint, limiter);
  }

  /** The windows of its index; see `TraceIndexer.searchableAbove`. */
  searchableAbove(above: LogIndex): readonly SearchableWindow[] {
    return this.#index.searchableAbove(above);
  }

  /** The exports of the last minutes. */
  get exports(): RecentExports {
    return this.#index.exports;
  }

  get rebuilding(): boolean {
    return this.#index.rebuilding;
  }

  /** Deletes the entries up to `number` in the background. The Raft log on this disk holds their blocks (rule H5). */
  async trimTo(number: LogIndex): Promise<void> {
    if (number <= this.base || this.#stopped) return;
    const name = await this.#log.getExpectedHash(number).catch(() => null);
    // If the entry above is damaged, a later trim goes past it.
    if (name === null || number <= this.base || this.#stopped) return;
    const base = {
      position: { index: number, term: emptyLog.term, hash: name.hash },
      timeMs: 0,
      configuration: createVoterConfiguration([]),
      configurationIndex: emptyLog.index,
      formatLevel: 2,
    };
    this.#sequence += 1;
    this.#log.stage({ sequence: this.#sequence, base, replacesLog: false });
    this.#flush();
  }

  /** Called a few times a second. */
  look(): void {
    if (this.#log.compactor.hasTrimmed) this.#trimming.wake();
    void this.#index.maybeFlush();
  }

  async close(): Promise<void> {
    this.#stopped = true;
    this.#trimming.stop();
    await this.#flushing;
    await this.#trimming.idle();
    await this.#index.close();
    await this.#log.close();
  }
}

/** The own log has no copy anywhere, so only the operator can decide to go on without it. */
function explain(error: unknown): never {
  if (!(error instanceof DiskError) || error.code !== 'damaged') throw error;
  throw new Error(
    `the spans that only this node may have cannot be read (${error.message}). Move the directory ${localStores.log} out of --data, and start the node again: it goes on without them`,
    { cause: error },
  );
}

/** Opens an own log for a node, or for a tool. Its `base` is null if there is none yet. */
export async function openOwnLog(keyValue: KeyValueStore): Promise<BlockLog> {
  const tail = await newestIntact(keyValue);
  return BlockLog.open({ keyValue, durableTail: tail && { tail, commit: tail.index } });
}

/** The newest intact entry. With it as a promise, no damage cuts the log: damaged entries become holes. */
async function newestIntact(keyValue: KeyValueStore): Promise<LogPosition | null> {
  const keys = await keyValue.keys({ gte: entryKey(0), lt: entriesEnd, reverse: true, limit: searchedMax });
  for (const key of keys) {
    const index = parseEntryKey(key);
    const record = index === null ? undefined : await keyValue.get(key).catch(() => undefined);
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

/** Like `BlockLog.readRange`, with an empty entry in the place of a damaged one. */
async function readAll(log: BlockLog, first: LogIndex, last: LogIndex, bytesMax: number): Promise<Entry[]> {
  try {
    return await log.readRange(first, last, bytesMax);
  } catch (error) {
    if (!(error instanceof CorruptEntryError)) throw error;
    const hash = await log.getExpectedHash(first).then(
      (name) => name.hash,
      () => zeroHash,
    );
    const payload = new Uint8Array();
    const header = {
      term: emptyLog.term,
      kind: 'noop',
      timeMs: 0,
      previousHash: zeroHash,
      payloadHash: zeroHash,
    } as const;
    return [{ ...header, index: first, payload, hash }];
  }
}

/** What a block weighs. */
export const weightOfBlock = ({ payload }: Pick<Entry, 'payload'>): OwnBlocks => ({
  blocks: 1,
  spans: readSpanCount(payload),
  bytes: payload.length,
});

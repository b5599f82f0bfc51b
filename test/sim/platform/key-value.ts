/**
 * One boot's handle to a simulated key-value store. Batches complete in the order in which they were issued. A read
 * observes the store at some point between its call and its completion.
 */
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { KeyValueStore, KeyValueOperation, KeyValueRange } from '../../../src/platform/key-value.ts';
import { packCatalogPrefix } from '../../../src/store/log/log-keys.ts';
import { copyBytes } from './copy-bytes.ts';
import type { CrashKind, DiskIo } from './disk-io.ts';
import { copyWrites, type BatchWrite, type KeyValueState, type ReadFault } from './key-value-state.ts';
import { fromByteKey, toByteKey, type ByteKey } from './sorted-byte-map.ts';

interface PendingBatch {
  /** Names the batch in crash points. */
  readonly description: string;
  readonly writes: readonly BatchWrite[];
  readonly sync: boolean;
  resolve(): void;
  reject(error: Error): void;
}

/**
 * Probability that a synced batch also makes earlier unsynced batches durable. It does not if LevelDB has just switched
 * to a new log file.
 */
const syncEarlierChance = 7 / 8;

export class SimKeyValue implements KeyValueStore {
  readonly #name: string;
  readonly #state: KeyValueState;
  readonly #io: DiskIo;
  readonly #onClosed: () => void;
  #pending: PendingBatch[] = [];
  /** Failed batches that may still turn out to be on disk when the store is reopened. */
  #indeterminate: PendingBatch[] = [];
  #failure: DiskError | null = null;
  #open = true;
  #onIdle: (() => void) | null = null;

  constructor(options: { name: string; state: KeyValueState; io: DiskIo; onClosed: () => void }) {
    this.#name = options.name;
    this.#state = options.state;
    this.#io = options.io;
    this.#onClosed = options.onClosed;
  }

  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    const byteKey = toByteKey(key);
    return this.#read(() => this.#readValue(byteKey));
  }

  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const byteKeys = keys.map(toByteKey);
    return this.#read(() => byteKeys.map((key) => this.#readValue(key)));
  }

  range(options: KeyValueRange): Promise<[key: Uint8Array, value: Uint8Array][]> {
    const scan = this.#createScan(options);
    return this.#read(() => scan().map(([key, value]) => [fromByteKey(key), copyBytes(value)]));
  }

  keys(options: KeyValueRange): Promise<Uint8Array[]> {
    const scan = this.#createScan(options);
    return this.#read(() => scan().map(([key]) => fromByteKey(key)));
  }

  batch(operations: readonly KeyValueOperation[], options: { readonly sync: boolean }): Promise<void> {
    const isCatalogBatch = this.#name === 'log' && operations[0]?.key[0] === packCatalogPrefix;
    const description = `a batch of ${isCatalogBatch ? 'the pack catalog' : this.#name}`;
    this.#io.crashPoint(`before ${description}`);
    if (!this.#io.alive) return new Promise(() => undefined);
    if (!this.#open) return Promise.reject(createClosedError());
    const writes = copyWrites(operations);
    return new Promise((resolve, reject) => {
      this.#pending.push({ description, writes, sync: options.sync, resolve, reject });
      this.#io.schedule(options.sync ? 'syncMs' : 'writeMs', () => this.#completeOldest());
    });
  }

  /**
   * Removes obsolete values, and does not change the contents. A failure poisons the handle, and LevelDB reports it
   * either here or on the next batch.
   */
  async compact(range: { readonly gte: Uint8Array; readonly lt: Uint8Array }): Promise<void> {
    this.#io.crashPoint(`before a compaction of ${this.#name}`);
    if (!this.#open) throw createClosedError();
    const state = this.#state;
    const [gte, lt] = [toByteKey(range.gte), toByteKey(range.lt)];
    const removed = new Set(state.obsoleteValues?.filter(({ key }) => gte <= key && key < lt));
    const delayMs = state.nextCompactionDelayMs;
    state.nextCompactionDelayMs = 0;
    if (delayMs > 0) await this.#io.sleep(delayMs);
    await this.#io.after('syncMs', () => {
      const failure = this.#failure ?? this.#io.admitWrite(this.#name);
      if (failure === null) {
        state.obsoleteValues &&= state.obsoleteValues.filter((value) => !removed.has(value));
        return;
      }
      this.#failure = failure;
      if (this.#io.random.chance(0.5)) throw failure;
    });
  }

  async close(): Promise<void> {
    if (!this.#open) return;
    this.#open = false;
    if (this.#pending.length > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
    await this.#io.after('writeMs', () => {
      this.#resolveIndeterminate();
      this.#onClosed();
    });
  }

  /** Decides which of the batches in flight are applied. Their promises never settle. */
  crash(kind: CrashKind): void {
    this.#open = false;
    this.#resolveIndeterminate();
    // A process crash loses a suffix: the batches not yet handed to the OS. After a power loss, `losePower` drops any
    // subset.
    const keptCount = kind === 'power' ? this.#pending.length : this.#io.random.below(this.#pending.length + 1);
    for (const batch of this.#pending.slice(0, keptCount)) this.#state.apply(batch.writes, false);
    this.#pending = [];
  }

  /** Each completion event finishes the oldest batch, so that random latencies cannot reorder batches. */
  #completeOldest(): void {
    const batch = this.#pending.shift();
    if (batch === undefined) return;
    const failure = this.#failure ?? this.#io.admitWrite(this.#name, sumWriteBytes(batch.writes));
    if (failure !== null) {
      if (this.#failure === null && failure.code === 'io') this.#indeterminate.push(batch);
      this.#failure = failure;
      batch.reject(failure);
    } else {
      if (batch.sync && this.#io.random.chance(syncEarlierChance)) this.#state.markDurable();
      this.#state.apply(batch.writes, batch.sync);
      this.#io.crashPoint(`after ${batch.description}`);
      if (!this.#io.alive) return;
      batch.resolve();
    }
    if (this.#pending.length === 0) this.#onIdle?.();
  }

  #resolveIndeterminate(): void {
    for (const batch of this.#indeterminate) if (this.#io.random.chance(0.5)) this.#state.apply(batch.writes, false);
    this.#indeterminate = [];
  }

  #read<Result>(read: () => Result): Promise<Result> {
    if (!this.#open) return Promise.reject(createClosedError());
    if (this.#io.random.chance(0.5)) return this.#io.after('readMs', read);
    const replay = captureOutcome(read);
    return this.#io.after('readMs', replay);
  }

  /**
   * Returns a function that scans the range. A scan that stops at its limit never reports an unreadable part, because
   * LevelDB skips such a table and reports the error only at the end of the scan.
   */
  #createScan(options: KeyValueRange): () => [ByteKey, Uint8Array][] {
    const [gte, lt, limit] = [toByteKey(options.gte), toByteKey(options.lt), options.limit ?? Infinity];
    const view = options.reverse === true ? 'reverse' : 'forward';
    return () => {
      const { contents, misplaced, readFaults, history } = this.#state;
      const faults = readFaults.filter((fault) => fault.view === view && fault.gte < lt && gte < fault.lt);
      const isIntact = faults.length === 0 && misplaced.size === 0;
      let keys = contents.keys(gte, lt, options.reverse, isIntact ? limit : Infinity);
      if (!isIntact) {
        // Include deleted keys, because a scan that misses a deletion still returns the key.
        const written = history.flatMap(({ writes }) => writes.map(({ key }) => key));
        keys = [...new Set([...keys, ...written.filter((key) => gte <= key && key < lt)])];
        keys.sort((a, b) => (getSortKey(a, misplaced) < getSortKey(b, misplaced) ? -1 : 1));
        if (options.reverse === true) keys.reverse();
      }
      const entries: [ByteKey, Uint8Array][] = [];
      for (const key of keys) {
        if (entries.length >= limit) return entries;
        const value = readWithFaults(this.#state, faults, key);
        if (value instanceof Uint8Array) entries.push([key, value]);
      }
      if (entries.length < limit && faults.some(({ misses }) => misses === 'unreadable'))
        throw createUnreadableError(this.#name);
      return entries;
    };
  }

  #readValue(key: ByteKey): Uint8Array | undefined {
    const faults = this.#state.readFaults.filter(({ view }) => view === 'get');
    const value = readWithFaults(this.#state, faults, key);
    if (value === 'unreadable') throw createUnreadableError(this.#name);
    return value === undefined ? undefined : copyBytes(value);
  }
}

/** Approximates the growth of LevelDB's log. Deletions also consume space before they free any. */
function sumWriteBytes(writes: readonly BatchWrite[]): number {
  return writes.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);
}

/** Reads a key with the given read faults applied. */
function readWithFaults(
  state: KeyValueState,
  faults: readonly ReadFault[],
  key: ByteKey,
): Uint8Array | undefined | 'unreadable' {
  if (faults.length === 0) return state.contents.get(key);
  const misses = faults.filter(({ gte, lt }) => gte <= key && key < lt).map((fault) => fault.misses);
  if (misses.includes('unreadable')) return 'unreadable';
  const corruptBytes = misses.find((miss) => miss instanceof Uint8Array);
  if (corruptBytes !== undefined) return corruptBytes;
  if (misses.includes('all')) return undefined;
  return state.getOlderValue(key, Math.max(0, ...misses.filter((count) => typeof count === 'number')));
}

function getSortKey(key: ByteKey, misplaced: ReadonlyMap<ByteKey, ByteKey>): ByteKey {
  return misplaced.get(key) ?? key;
}

/** Calls `read` now, and returns a function that replays its result or error. */
function captureOutcome<Result>(read: () => Result): () => Result {
  try {
    const result = read();
    return () => result;
  } catch (error) {
    return () => {
      throw error;
    };
  }
}

function createUnreadableError(name: string): DiskError {
  return new DiskError('damaged', `the simulated store ${name} is damaged; start this node with an empty --data`);
}

function createClosedError(): DiskError {
  return new DiskError('io', 'the simulated store is closed');
}

/**
 * The persistent state of one simulated key-value store, which outlives every boot. It keeps a history of recent
 * batches, so that a power loss can drop any subset of the unsynced ones, and damage can drop a synced one (rule I2 in
 * docs/protocol.md).
 *
 * Invariant: undoing the batches of the history in reverse yields the contents from before the oldest one, and redoing
 * them yields the current contents.
 */
import { copyBytes } from './copy-bytes.ts';
import { toByteKey, SortedByteMap, type ByteKey } from './sorted-byte-map.ts';
import type { DiskErrorCode } from '../../../src/platform/disk-error.ts';
import type { KeyValueOperation } from '../../../src/platform/key-value.ts';
import type { SimRandom } from './random.ts';

/** Maximum number of batches that can be undone. */
const maxHistoryBatches = 64;
/** Maximum total size of the batches in the history. */
const maxHistoryBytes = 16 * 1024 * 1024;

export interface BatchWrite {
  readonly key: ByteKey;
  /** Undefined deletes the key. */
  readonly value: Uint8Array | undefined;
}

export interface Batch {
  readonly number: number;
  readonly writes: readonly BatchWrite[];
  /** A durable batch survives a power loss, but can still be lost to damage. */
  durable: boolean;
  /** The previous value for each write. */
  undo: (Uint8Array | undefined)[];
  readonly bytes: number;
}

/** The ways to read a store. Damage to a table's filter or index affects one of them only. */
export const storeViews = ['get', 'forward', 'reverse'] as const;
export type StoreView = (typeof storeViews)[number];

/** Latent damage to one view: the keys in [gte, lt) are unreadable, miss their newest writes, or return other bytes. */
export interface ReadFault {
  readonly view: StoreView;
  readonly gte: ByteKey;
  readonly lt: ByteKey;
  /** The number of newest writes that each key misses, or the bytes that it returns instead. */
  readonly misses: number | 'all' | 'unreadable' | Uint8Array;
}

/** Copies the operations, so that later changes to the caller's buffers have no effect. */
export function copyWrites(operations: readonly KeyValueOperation[]): BatchWrite[] {
  return operations.map((operation) => ({
    key: toByteKey(operation.key),
    value: operation.type === 'put' ? copyBytes(operation.value) : undefined,
  }));
}

export class KeyValueState {
  readonly contents = new SortedByteMap();
  readonly readFaults: ReadFault[] = [];
  /** Maps each key that scans return out of order to the key whose position it takes. */
  readonly misplaced = new Map<ByteKey, ByteKey>();
  /** The error code with which opening fails, or null if the store opens. */
  openError: Extract<DiskErrorCode, 'damaged' | 'io'> | null = null;
  /** Increases when a stored value is modified in place, which invalidates whatever was decoded from it. */
  inPlaceChanges = 0;
  /** The overwritten and deleted values that no compaction has removed yet. Null unless a checker asks for them. */
  obsoleteValues: { readonly key: ByteKey; readonly value: Uint8Array }[] | null = null;
  /** Additional duration of the next compaction, in virtual milliseconds. */
  nextCompactionDelayMs = 0;
  #history: Batch[] = [];
  #historyBytes = 0;
  #nextNumber = 1;
  /** Called with each new batch, or with null after any other change to the contents. */
  onChange: (batch: Readonly<Batch> | null) => void = () => undefined;
  /** Called just before a new batch takes effect. */
  onBeforeBatch: (batch: Readonly<Batch>) => void = () => undefined;

  /** The most recent batches, oldest first. */
  get history(): readonly Readonly<Batch>[] {
    return this.#history;
  }

  apply(writes: readonly BatchWrite[], durable: boolean): void {
    const bytes = writes.reduce((sum, write) => sum + (write.value?.length ?? 0) + write.key.length, 0);
    const batch: Batch = { number: this.#nextNumber++, writes, durable, undo: [], bytes };
    this.onBeforeBatch(batch);
    this.#redo(batch);
    if (this.obsoleteValues !== null)
      for (const [position, { key }] of writes.entries()) {
        const value = batch.undo[position];
        if (value !== undefined) this.obsoleteValues.push({ key, value });
      }
    this.#history.push(batch);
    this.#historyBytes += bytes;
    this.onChange(batch);
    while (
      this.#history.length > maxHistoryBatches ||
      (this.#historyBytes > maxHistoryBytes && this.#history.length > 1)
    ) {
      this.#historyBytes -= this.#history.shift()?.bytes ?? 0;
    }
  }

  /** Returns the keys with a write that a power loss could still undo. */
  listUnsyncedKeys(): Set<ByteKey> {
    return new Set(
      this.#history.filter(({ durable }) => !durable).flatMap(({ writes }) => writes.map(({ key }) => key)),
    );
  }

  /** Marks all batches so far as durable. */
  markDurable(): void {
    if (this.#history.every((batch) => batch.durable)) return;
    for (const batch of this.#history) batch.durable = true;
    this.onChange(null);
  }

  /** Drops each unsynced batch at random. The survival rate itself is random, from none to all. */
  losePower(random: SimRandom): void {
    const survivalRate = random.pick([0, 0.1, 0.5, 0.9, 1]);
    this.retainBatches((batch) => batch.durable || random.chance(survivalRate));
    this.markDurable();
  }

  /** Undoes every batch in the history for which `keep` is false. Returns the keys whose values changed. */
  retainBatches(keep: (batch: Readonly<Batch>) => boolean): ByteKey[] {
    return this.#rewrite((batch) => (keep(batch) ? batch.writes : null));
  }

  /**
   * Drops the given number of newest writes of each key, which restores what they had replaced or deleted. If the
   * history has too few writes, the key is removed. Returns the keys whose values changed.
   */
  dropNewestWrites(countsByKey: ReadonlyMap<ByteKey, number>): ByteKey[] {
    const remaining = new Map(countsByKey);
    const lost = new Set<BatchWrite>();
    for (const { writes } of this.#history.toReversed()) {
      for (const write of writes.toReversed()) {
        const count = remaining.get(write.key) ?? 0;
        if (count === 0) continue;
        lost.add(write);
        remaining.set(write.key, count - 1);
      }
    }
    const removedKeys = [...remaining].filter(([, count]) => count > 0).map(([key]) => key);
    return this.#rewrite(({ writes }) => writes.filter((write) => !lost.has(write)), removedKeys);
  }

  /** Replaces the newest value of `key`, in the history too, so that a later loss of batches cannot undo the damage. */
  corruptValue(key: ByteKey, value: Uint8Array): void {
    for (const batch of this.#history.toReversed()) {
      const index = batch.writes.findLastIndex((write) => write.key === key);
      if (index < 0) continue;
      this.#rewrite((candidate) =>
        candidate === batch ? candidate.writes.with(index, { key, value }) : candidate.writes,
      );
      return;
    }
    this.contents.set(key, value);
    this.onChange(null);
  }

  /** Returns the value of `key` before its `count` newest writes, or undefined if the history is too short. */
  getOlderValue(key: ByteKey, count: number): Uint8Array | undefined {
    if (count === 0) return this.contents.get(key);
    let remaining = count;
    for (const { writes, undo } of this.#history.toReversed()) {
      for (let index = writes.length - 1; index >= 0; index--) {
        if (writes[index]?.key !== key) continue;
        remaining -= 1;
        if (remaining === 0) return undo[index];
      }
    }
    return undefined;
  }

  /**
   * Undoes the history, then redoes the writes that `getSurvivors` returns for each batch; null drops the batch.
   * `removedKeys` also lose the value that they had before the history.
   */
  #rewrite(
    getSurvivors: (batch: Readonly<Batch>) => readonly BatchWrite[] | null,
    removedKeys: readonly ByteKey[] = [],
  ): ByteKey[] {
    const touched = [...removedKeys, ...this.#history.flatMap(({ writes }) => writes.map(({ key }) => key))];
    const before = new Map(touched.map((key) => [key, this.contents.get(key)]));
    const survivors = this.#history.flatMap((batch) => {
      const writes = getSurvivors(batch);
      return writes === null ? [] : [{ ...batch, writes }];
    });
    for (const batch of this.#history.toReversed()) {
      for (let index = batch.writes.length - 1; index >= 0; index--) {
        const write = batch.writes[index];
        if (write !== undefined) this.contents.set(write.key, batch.undo[index]);
      }
    }
    for (const key of removedKeys) this.contents.set(key, undefined);
    for (const batch of survivors) this.#redo(batch);
    this.#history = survivors;
    this.onChange(null);
    this.#historyBytes = survivors.reduce((sum, batch) => sum + batch.bytes, 0);
    return [...before].filter(([key, value]) => this.contents.get(key) !== value).map(([key]) => key);
  }

  #redo(batch: Batch): void {
    batch.undo = batch.writes.map((write) => this.contents.set(write.key, write.value));
  }
}

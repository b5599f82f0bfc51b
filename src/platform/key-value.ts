/**
 * The interface to an ordered map from bytes to bytes on disk: LevelDB, for the log and the index (rule I1).
 *
 * An implementation may show these faults, because LevelDB shows them (rule I2):
 * - After a power loss, any of the unsynced batches may be gone, each completely or not at all.
 * - Damage can remove a synced batch or change a value, without an error on open, get or scan.
 * - Damage to a table can bring back an older value or a deleted key, garble or misplace a value, and make get and
 *   scans disagree.
 * - A scan that ends at its limit leaves out what it could not read.
 *
 * LevelDB checks the records of its write-ahead log, but not its tables. An assertion that fails at a damaged table ends
 * the process, so no caller can catch that. Callers sync what they promise and verify what they read.
 * test/platform/damage/possible.ts lists the faults by file.
 */
export interface KeyValueStore {
  /** The value under `key`, or undefined. */
  get(key: Uint8Array): Promise<Uint8Array | undefined>;
  /** The values under `keys`, in their order. */
  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]>;
  /**
   * Applies all operations atomically. With `sync` it resolves only once they are on the disk. A rejection means the
   * handle is unusable: stop the process, never retry (rule A5).
   */
  batch(operations: readonly KeyValueOperation[], options: { readonly sync: boolean }): Promise<void>;
  /** Pairs in [gte, lt), ascending unless `reverse`, at most `limit` of them. */
  range(options: KeyValueRange): Promise<[key: Uint8Array, value: Uint8Array][]>;
  /** The keys of the same range; reads no values. */
  keys(options: KeyValueRange): Promise<Uint8Array[]>;
  /**
   * Frees the space of deleted pairs in the range (rule E2). Then no file has a value that was deleted or replaced there before the call.
   * Changes no content. It is slow, and slows writes at the
   * same time, so compact in small steps. After a failure the handle is unusable, as after a failed batch, though
   * LevelDB may report the failure only to the next batch.
   */
  compact(range: { readonly gte: Uint8Array; readonly lt: Uint8Array }): Promise<void>;
  /** Releases the handle and its lock. Nothing may be called afterwards. */
  close(): Promise<void>;
}

export type KeyValueOperation =
  | { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: Uint8Array };

export interface KeyValueRange {
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
  readonly reverse?: boolean;
  readonly limit?: number;
}

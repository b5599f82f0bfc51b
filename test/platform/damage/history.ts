/**
 * The batches written to a key-value store. Keys and values are strings with one character per byte (`ByteKey`), so
 * that `===` compares them.
 */
import type { KeyValueStore, KeyValueOperation } from '../../../src/platform/key-value.ts';
import { toByteKey, type ByteKey } from '../../sim/platform/sorted-byte-map.ts';

export interface Write {
  readonly key: ByteKey;
  /** Undefined for a deletion. Values are unique within a history, so a value identifies its write. */
  readonly value: ByteKey | undefined;
}

/** Batches, oldest first. */
export type WriteHistory = readonly (readonly Write[])[];

export type StoreContents = ReadonlyMap<ByteKey, ByteKey>;

/** Returns the store's contents after replaying the batches for which `isRetained` is true. */
export function replayHistory(
  history: WriteHistory,
  isRetained: (batch: number) => boolean = () => true,
): Map<ByteKey, ByteKey> {
  const contents = new Map<ByteKey, ByteKey>();
  for (const [batchIndex, writes] of history.entries()) {
    if (!isRetained(batchIndex)) continue;
    for (const { key, value } of writes) {
      if (value === undefined) contents.delete(key);
      else contents.set(key, value);
    }
  }
  return contents;
}

/** Wraps `kvStore`, and appends each batch to `history`. */
export function recordBatches(kvStore: KeyValueStore, history: (readonly Write[])[]): KeyValueStore {
  return {
    get: (key) => kvStore.get(key),
    getMany: (keys) => kvStore.getMany(keys),
    range: (options) => kvStore.range(options),
    keys: (options) => kvStore.keys(options),
    compact: (range) => kvStore.compact(range),
    close: () => kvStore.close(),
    batch: (operations, options) => {
      history.push(operations.map(toWrite));
      return kvStore.batch(operations, options);
    },
  };
}

function toWrite(operation: KeyValueOperation): Write {
  return { key: toByteKey(operation.key), value: operation.type === 'put' ? toByteKey(operation.value) : undefined };
}

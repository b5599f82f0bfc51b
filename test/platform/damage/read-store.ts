/** Opens a store and reads all its contents with point lookups, a forward scan and a reverse scan. */
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import { fromByteKey, toByteKey, type ByteKey } from '../../sim/platform/sorted-byte-map.ts';
import type { ReadResults, ReadFailure, StoreOutcome, KeyValuePair } from './outcome.ts';

const fullRange = { gte: new Uint8Array(0), lt: Uint8Array.of(0xff, 0xff) };

export async function readStore(open: () => Promise<KeyValueStore>, keys: readonly ByteKey[]): Promise<StoreOutcome> {
  let store: KeyValueStore;
  try {
    store = await open();
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return { kind: 'refused', code: error.code, message: error.message };
  }
  const results = await readAllViews(store, keys);
  await store.close();
  return { kind: 'opened', results };
}

async function readAllViews(store: KeyValueStore, keys: readonly ByteKey[]): Promise<ReadResults> {
  const scan = (reverse: boolean): Promise<KeyValuePair[] | ReadFailure> =>
    catchDiskError(
      store
        .range({ ...fullRange, reverse })
        .then((pairs) => pairs.map(([key, value]): KeyValuePair => [toByteKey(key), toByteKey(value)])),
    );
  const get = new Map<ByteKey, ByteKey | undefined | ReadFailure>();
  for (const key of keys) {
    const value = store.get(fromByteKey(key)).then((stored) => (stored === undefined ? undefined : toByteKey(stored)));
    get.set(key, await catchDiskError(value));
  }
  return { get, forward: await scan(false), reverse: await scan(true) };
}

/** Converts a DiskError into a ReadFailure. Any other error is a bug, and is rethrown. */
async function catchDiskError<Result>(promise: Promise<Result>): Promise<Result | ReadFailure> {
  try {
    return await promise;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return { failed: error.code };
  }
}

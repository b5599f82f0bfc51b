/**
 * Copies index windows from one node to another (rule P12 in docs/protocol.md). The records keep their window numbers,
 * so their key-seeded checksums stay valid. The source keeps changing during the copy:
 *
 * - Each window is read atomically, and in ascending order. A rollup is stored under its last window, so it is never
 *   older than any window that it covers.
 * - The flush record and the expiry markers describe the whole index, and travel with the last window. Until then, the
 *   copy is not a valid index, and a node that opens it discards it.
 */
import type { KeyValueOperation, KeyValueStore } from '../../platform/key-value.ts';
import { CorruptionError } from '../storage-errors.ts';
import {
  bucketKey,
  decodeFlushRecord,
  encodeFlushRecord,
  endKey,
  expiryMarkersKey,
  firstKey,
  type FlushRecord,
  parseFlushKey,
  signaturesKey,
  type StoredWindow,
  verifyRecord,
  windowKey,
} from './index-records.ts';
import type { IndexStore } from './index-store.ts';

export type IndexRecord = readonly [key: Uint8Array, value: Uint8Array];

export interface WindowCursor {
  readonly nextWindow: number;
  /**
   * The first window that had no trace signatures when the copy began. Later signatures are not copied: they could lack
   * a deleted trace that an already copied window still has, and the purge would then never find that window.
   */
  readonly firstUnsignedWindow: number;
}

export interface WindowBatch {
  /** In the last batch, they end with the expiry markers and the flush record. */
  readonly records: readonly IndexRecord[];
  readonly cursor: WindowCursor;
  readonly windowCount: number;
  readonly remainingWindowCount: number;
}

/** Whether two keys differ at most in their last byte, which is a bucket number. */
const isSameKind = (a: Uint8Array, b: Uint8Array): boolean =>
  a.length === b.length && a.every((byte, i) => i === a.length - 1 || byte === b[i]);

/** Reads windows until they reach `maxBytes`. Rejects with `CorruptionError` if a record is corrupt or missing. */
export async function readWindowBatch(
  store: IndexStore,
  windows: readonly StoredWindow[],
  { nextWindow, firstUnsignedWindow }: WindowCursor,
  maxBytes: number,
): Promise<WindowBatch> {
  const pending = windows.filter(({ number }) => number >= nextWindow);
  const records: IndexRecord[] = [];
  let [bytes, windowCount] = [0, 0];
  for (const window of pending) {
    const { number } = window;
    const location = `index window ${number}`;
    const pairs = await store.read((kvStore) => kvStore.range({ gte: windowKey(number), lt: windowKey(number + 1) }));
    const [markers, signatures, bucket] = [expiryMarkersKey(number, 0), signaturesKey(number, 0), bucketKey(number, 0)];
    const missingBuckets = new Set(window.listBuckets());
    for (const [key, value] of pairs) {
      if (parseFlushKey(key) !== null || isSameKind(key, markers)) continue;
      if (number >= firstUnsignedWindow && isSameKind(key, signatures)) continue;
      verifyRecord(key, value, location);
      if (isSameKind(key, bucket)) missingBuckets.delete(key.at(-1) ?? 0);
      records.push([key, value]);
      bytes += key.length + value.length;
    }
    if (missingBuckets.size > 0 || Buffer.compare(pairs[0]?.[0] ?? firstKey, windowKey(number)) !== 0)
      throw new CorruptionError(location, 'record is missing');
    windowCount += 1;
    if (bytes >= maxBytes) break;
  }
  const cursor = { nextWindow: (pending[0]?.number ?? nextWindow) + windowCount, firstUnsignedWindow };
  return { records, cursor, windowCount, remainingWindowCount: pending.length - windowCount };
}

/** Verifies and syncs copied records. The flush record is rewritten for this node's incarnation. */
export async function writeCopiedRecords(
  store: KeyValueStore,
  records: readonly IndexRecord[],
  incarnation: string,
): Promise<void> {
  const operations = records.map(([key, value]): KeyValueOperation => {
    verifyRecord(key, value, 'copied index record');
    if (parseFlushKey(key) === null) return { type: 'put', key, value };
    return { type: 'put', key, value: encodeFlushRecord(key, { ...decodeFlushRecord(key, value), incarnation }) };
  });
  await store.batch(operations, { sync: true });
}

/** Returns the flush record that completes a copy, or null if there is none. Rejects with `CorruptionError`. */
export async function readFinalFlushRecord(store: KeyValueStore): Promise<FlushRecord | null> {
  const [pair] = await store.range({ gte: firstKey, lt: endKey, reverse: true, limit: 1 });
  return pair === undefined || parseFlushKey(pair[0]) === null ? null : decodeFlushRecord(...pair);
}

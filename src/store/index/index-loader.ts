/**
 * Loads the records that the trace index keeps in memory, at startup. Rejects with `CorruptionError` if a record is
 * missing or inconsistent.
 */
import { limits } from '../../common/limits.ts';
import { CorruptionError } from '../storage-errors.ts';
import {
  verifyRecord,
  legacyTimesKey,
  exportsKey,
  hasResentSpans,
  signaturesKey,
  resentSpansKey,
  StoredWindow,
  timesKey,
  windowKey,
} from './index-records.ts';
import { decodeBlockExports, decodeResentSpans } from './export-records.ts';
import type { RecentExportTracker, ResentSpans } from './recent-exports.ts';
import { getLastWindowInGroup } from './trace-signatures.ts';
import type { IndexStore } from './index-store.ts';

const windowsPerRead = 64;

/** Loads the windows numbered `firstWindow` through `lastWindow`. */
export async function loadWindows(store: IndexStore, firstWindow: number, lastWindow: number): Promise<StoredWindow[]> {
  const windows: StoredWindow[] = [];
  let signatureGroup = { last: -1, hasSignatures: false };
  while (firstWindow + windows.length <= lastWindow) {
    const batchStart = firstWindow + windows.length;
    const count = Math.min(windowsPerRead, lastWindow - batchStart + 1);
    const windowNumbers = Array.from({ length: count }, (_, offset) => batchStart + offset);
    const keys = [windowKey, timesKey, legacyTimesKey].flatMap((toKey) => windowNumbers.map(toKey));
    const records = await store.getMany(keys);
    for (const [offset, windowNumber] of windowNumbers.entries()) {
      const record = records[offset];
      if (record === undefined) throw new CorruptionError(`index window ${windowNumber}`, 'record is missing');
      const window = StoredWindow.decode(windowNumber, record, records[count + offset], records[2 * count + offset]);
      if (hasResentSpans(record)) window.resentSpans = await loadResentSpans(store, windowNumber);
      const groupEnd = getLastWindowInGroup(windowNumber);
      if (groupEnd !== signatureGroup.last)
        signatureGroup = { last: groupEnd, hasSignatures: await store.has(signaturesKey(groupEnd, 0)) };
      // Drop the Bloom filter immediately, because the filters of all windows together may not fit into memory.
      if (signatureGroup.hasSignatures) window.dropBloomFilter();
      const previous = windows.at(-1);
      if (previous !== undefined && window.first !== previous.last + 1) {
        throw new CorruptionError(`index window ${window.number}`, 'not contiguous with the previous window');
      }
      windows.push(window);
    }
  }
  return windows;
}

async function loadResentSpans(store: IndexStore, windowNumber: number): Promise<ResentSpans[]> {
  const [key, location] = [resentSpansKey(windowNumber), `resent span list of index window ${windowNumber}`];
  const record = await store.read((kvStore) => kvStore.get(key));
  return decodeResentSpans(verifyRecord(key, record, location));
}

/** Loads the recent exports, so that resends are still detected after a restart. */
export async function loadExports(
  store: IndexStore,
  windows: readonly StoredWindow[],
  recentExports: RecentExportTracker,
): Promise<void> {
  const sinceMs = (windows.at(-1)?.stats.timeMs ?? 0) - limits.resendWindowMs;
  for (const { number: windowNumber, stats } of windows) {
    if (stats.timeMs < sinceMs) continue;
    const key = exportsKey(windowNumber);
    const record = await store.read((kvStore) => kvStore.get(key));
    // Earlier versions did not write this record.
    if (record === undefined) continue;
    const exports = decodeBlockExports(verifyRecord(key, record, `export list of index window ${windowNumber}`));
    for (const { block, timeMs, exportList } of exports) recentExports.add(block, timeMs, exportList);
  }
}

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
import type { RecentExports, ResentSpans } from './recent-exports.ts';
import { getLastWindowInGroup } from './trace-signatures.ts';
import type { IndexStore } from './index-store.ts';

const windowsPerRead = 64;

/** Loads the windows numbered `first` to `last`. */
export async function loadWindows(store: IndexStore, first: number, last: number): Promise<StoredWindow[]> {
  const windows: StoredWindow[] = [];
  let signatureGroup = { last: -1, hasSignatures: false };
  while (first + windows.length <= last) {
    const batchStart = first + windows.length;
    const count = Math.min(windowsPerRead, last - batchStart + 1);
    const windowNumbers = Array.from({ length: count }, (_, offset) => batchStart + offset);
    const keys = [windowKey, timesKey, legacyTimesKey].flatMap((toKey) => windowNumbers.map(toKey));
    const records = await store.read((keyValue) => keyValue.getMany(keys));
    for (const [offset, number] of windowNumbers.entries()) {
      const record = records[offset];
      if (record === undefined) throw new CorruptionError(`window ${number} of the index`, 'it is missing');
      const window = StoredWindow.decode(number, record, records[count + offset], records[2 * count + offset]);
      if (hasResentSpans(record)) window.resentSpans = await loadResentSpans(store, number);
      const groupEnd = getLastWindowInGroup(number);
      if (groupEnd !== signatureGroup.last)
        signatureGroup = { last: groupEnd, hasSignatures: await store.has(signaturesKey(groupEnd, 0)) };
      // Drop the filter immediately, because the filters of all windows may not fit into memory.
      if (signatureGroup.hasSignatures) window.dropFilter();
      const previous = windows.at(-1);
      if (previous !== undefined && window.first !== previous.last + 1) {
        throw new CorruptionError(`window ${window.number} of the index`, 'it does not follow the one before');
      }
      windows.push(window);
    }
  }
  return windows;
}

async function loadResentSpans(store: IndexStore, number: number): Promise<ResentSpans[]> {
  const [key, location] = [resentSpansKey(number), `the repeated spans of window ${number} of the index`];
  const record = await store.read((keyValue) => keyValue.get(key));
  if (record === undefined) throw new CorruptionError(location, 'they are missing');
  return decodeResentSpans(verifyRecord(key, record, location));
}

/** Loads the recent exports, so that resends are still detected after a restart. */
export async function loadExports(
  store: IndexStore,
  windows: readonly StoredWindow[],
  recentExports: RecentExports,
): Promise<void> {
  const sinceMs = (windows.at(-1)?.stats.timeMs ?? 0) - limits.repeatedExportMs;
  for (const { number, stats } of windows) {
    if (stats.timeMs < sinceMs) continue;
    const key = exportsKey(number);
    const record = await store.read((keyValue) => keyValue.get(key));
    // Earlier versions did not write this record.
    if (record === undefined) continue;
    const exports = decodeBlockExports(verifyRecord(key, record, `the exports of window ${number} of the index`));
    for (const { block, timeMs, exportList } of exports) recentExports.add(block, timeMs, exportList);
  }
}

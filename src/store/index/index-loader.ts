/** Reads the records that the trace index keeps in memory, at startup. Missing or inconsistent records reject with `DamagedError`. */
import { limits } from '../../common/limits.ts';
import { CorruptionError } from '../storage-errors.ts';
import {
  openRecord,
  earlierTimesKey,
  exportsKey,
  hasRepeated,
  marksKey,
  repeatedKey,
  StoredWindow,
  timesKey,
  windowKey,
} from './index-records.ts';
import { decodeBlockExports, decodeRepeated } from './export-records.ts';
import type { RecentExports, RepeatedSpans } from './recent-exports.ts';
import { lastTogether } from './trace-marks.ts';
import type { IndexStore } from './index-store.ts';

const windowsPerRead = 64;

/** Loads the windows numbered `first` to `last`. */
export async function loadWindows(store: IndexStore, first: number, last: number): Promise<StoredWindow[]> {
  const windows: StoredWindow[] = [];
  let marked = { last: -1, areThere: false };
  while (first + windows.length <= last) {
    const from = first + windows.length;
    const count = Math.min(windowsPerRead, last - from + 1);
    const numbers = Array.from({ length: count }, (_, offset) => from + offset);
    const keys = [windowKey, timesKey, earlierTimesKey].flatMap((keyFor) => numbers.map(keyFor));
    const records = await store.read((keyValue) => keyValue.getMany(keys));
    for (const [offset, number] of numbers.entries()) {
      const record = records[offset];
      if (record === undefined) throw new CorruptionError(`window ${number} of the index`, 'it is missing');
      const window = StoredWindow.decode(number, record, records[count + offset], records[2 * count + offset]);
      if (hasRepeated(record)) window.repeated = await loadRepeatedSpans(store, number);
      const end = lastTogether(number);
      if (end !== marked.last) marked = { last: end, areThere: await store.has(marksKey(end, 0)) };
      // At once, because the filters of all windows need not fit into memory.
      if (marked.areThere) window.forgetFilter();
      const before = windows.at(-1);
      if (before !== undefined && window.first !== before.last + 1) {
        throw new CorruptionError(`window ${window.number} of the index`, 'it does not follow the one before');
      }
      windows.push(window);
    }
  }
  return windows;
}

async function loadRepeatedSpans(store: IndexStore, number: number): Promise<RepeatedSpans[]> {
  const [key, where] = [repeatedKey(number), `the repeated spans of window ${number} of the index`];
  const record = await store.read((keyValue) => keyValue.get(key));
  if (record === undefined) throw new CorruptionError(where, 'they are missing');
  return decodeRepeated(openRecord(key, record, where));
}

/** Exports that come next can repeat those of the last minutes. */
export async function loadExports(
  store: IndexStore,
  windows: readonly StoredWindow[],
  recent: RecentExports,
): Promise<void> {
  const sinceMs = (windows.at(-1)?.weight.timeMs ?? 0) - limits.repeatedExportMs;
  for (const { number, weight } of windows) {
    if (weight.timeMs < sinceMs) continue;
    const key = exportsKey(number);
    const record = await store.read((keyValue) => keyValue.get(key));
    // Earlier versions have none.
    if (record === undefined) continue;
    const exports = decodeBlockExports(openRecord(key, record, `the exports of window ${number} of the index`));
    for (const { block, timeMs, exportList } of exports) recent.add(block, timeMs, exportList);
  }
}

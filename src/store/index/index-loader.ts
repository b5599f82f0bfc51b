/**
 * Loads the records that the trace index keeps in memory, at startup. Rejects with `CorruptionError` if a record is
 * missing or inconsistent.
 */
import { CorruptionError } from '../storage-errors.ts';
import {
  verifyRecord,
  legacyTimesKey,
  duplicatesKey,
  edgeTableInfoKey,
  edgeTableKinds,
  hasReroutedSpans,
  signaturesKey,
  reroutedSpansKey,
  StoredWindow,
  timesKey,
  windowKey,
} from './index-records.ts';
import { type BlockMarks, decodeDuplicateMarks, linkCompletions, WindowDuplicates } from './duplicate-marks.ts';
import { loadEdgeTable } from './edge-table-store.ts';
import { decodeReroutedSpans, type ReroutedSpans } from './rerouted-spans.ts';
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
    const keys = [windowKey, timesKey, legacyTimesKey, duplicatesKey].flatMap((toKey) => windowNumbers.map(toKey));
    const records = await store.getMany(keys);
    const edgeTables = await store.getMany(
      edgeTableKinds.flatMap((kind) => windowNumbers.map((number) => edgeTableInfoKey(number, kind))),
    );
    for (const [offset, windowNumber] of windowNumbers.entries()) {
      const record = records[offset];
      if (record === undefined) throw new CorruptionError(`index window ${windowNumber}`, 'record is missing');
      const window = StoredWindow.decode(windowNumber, record, records[count + offset], records[2 * count + offset]);
      if (hasReroutedSpans(record)) window.reroutedSpans = await loadReroutedSpans(store, windowNumber);
      // The marks are written later than the window, and are computed again if they are missing.
      const marksRecord = records[3 * count + offset];
      const marks = marksRecord && decodeMarksRecord(windowNumber, marksRecord);
      if (marks !== undefined) window.duplicates = WindowDuplicates.fromStored(window.last, marks);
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
      for (const [position, kind] of edgeTableKinds.entries())
        loadEdgeTable(windows, kind, edgeTables[position * count + offset]);
      for (const blockMarks of marks ?? []) linkCompletions(windows, blockMarks);
    }
  }
  return windows;
}

async function loadReroutedSpans(store: IndexStore, windowNumber: number): Promise<ReroutedSpans[]> {
  const [key, location] = [reroutedSpansKey(windowNumber), `rerouted span list of index window ${windowNumber}`];
  const record = await store.read((kvStore) => kvStore.get(key));
  return decodeReroutedSpans(verifyRecord(key, record, location));
}

/** Throws `CorruptionError` if the record is missing or corrupt. */
export const decodeMarksRecord = (windowNumber: number, record: Uint8Array | undefined): BlockMarks[] =>
  decodeDuplicateMarks(
    verifyRecord(duplicatesKey(windowNumber), record, `duplicate marks of index window ${windowNumber}`),
  );

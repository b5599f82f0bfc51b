/**
 * Loads the pack catalog, and reconciles it with the pack store (rule P3 in docs/protocol.md). The store can have a
 * pack that the catalog does not list, for two reasons:
 *
 * - The node crashed before the pack replaced its entries. The log store then has all of them, and the pack is garbage.
 * - Corruption destroyed the pack's catalog record. The pack is then the only copy, and is listed again.
 *
 * Only the gaps between listed packs are searched, because listing all keys would read every pack.
 */
import { runSync } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { entryKey, packCatalogPrefix } from '../log/log-keys.ts';
import { successorKey } from '../record.ts';
import { ignoreCorruption } from '../storage-errors.ts';
import {
  createDroppedInfo,
  createPackInfo,
  decodePackInfo,
  isSameRange,
  PackCatalog,
  type PackInfo,
  parsePackKey,
  toPackKeyRange,
} from './pack-catalog.ts';
import type { EntryRange } from './pack-format.ts';
import { maxLogIndex, type PackStore } from './pack-store.ts';

export interface LoadedCatalog {
  readonly catalog: PackCatalog;
  /** The dropped packs, which may still be in the pack store. */
  readonly garbage: readonly PackInfo[];
  /** The records that reconciliation added or changed, which the caller must write. */
  readonly changedRecords: readonly PackInfo[];
  /** The ranges that no pack covers. Skipped ranges count as uncovered. */
  readonly gaps: readonly EntryRange[];
}

export async function loadCatalog(logStore: KeyValueStore, packStore: PackStore): Promise<LoadedCatalog> {
  const catalog = new PackCatalog();
  const garbage: PackInfo[] = [];
  const changedRecords: PackInfo[] = [];
  const drop = (info: PackInfo): void => {
    const dropped: PackInfo = { ...info, state: 'dropped' };
    garbage.push(dropped);
    changedRecords.push(dropped);
  };
  // Ranges overlap only if corruption has resurrected a deleted catalog record. Its pack has been erased, so keep the
  // record whose pack is still stored.
  const register = async (info: PackInfo): Promise<void> => {
    const overlapping = catalog.list(info.first, info.last);
    if (overlapping.length > 0 && !(await isStored(info, packStore))) return drop(info);
    for (const other of overlapping) if (await isStored(other, packStore)) return drop(info);
    catalog.remove(overlapping);
    for (const other of overlapping) drop(other);
    catalog.add(info);
  };
  const records = await readCatalogRecords(logStore).catch(ignoreCorruption([]));
  for (const info of records) if (info.state === 'dropped') garbage.push(info);
  for (const info of records) {
    if (info.state !== 'packed') continue;
    if (info.first > catalog.last) catalog.add(info);
    else await register(info);
  }
  for (const gap of catalog.listGaps(0, maxLogIndex))
    for (const range of await packStore.list(gap.first, gap.last).catch(ignoreCorruption([]))) {
      if (garbage.some((info) => isSameRange(info, range))) continue;
      const info = await classifyUnlistedPack(range, logStore, packStore);
      if (info.state === 'dropped') drop(info);
      else await register(info);
      if (catalog.find(info.first) === info) changedRecords.push(info);
    }
  const gaps = catalog.listGaps(0, maxLogIndex);
  // Skipped ranges come last, so that they never hide a pack.
  for (const info of records)
    if (info.state === 'skipped' && !changedRecords.some((changed) => isSameRange(changed, info))) await register(info);
  return { catalog, garbage, changedRecords, gaps };
}

/** A large node has a million records. Their buffers would take several times as much memory as the catalog. */
const recordsPerRead = 1_024;

/** Omits corrupt records. */
async function readCatalogRecords(logStore: KeyValueStore): Promise<PackInfo[]> {
  const infos: PackInfo[] = [];
  for (let range = toPackKeyRange(0, maxLogIndex); ;) {
    const pairs = await logStore.range({ ...range, limit: recordsPerRead });
    for (const [key, record] of pairs) {
      const info = tryDecode(record);
      if (info !== null && key[0] === packCatalogPrefix && isSameRange(info, parsePackKey(key))) infos.push(info);
    }
    const lastKey = pairs[recordsPerRead - 1]?.[0];
    // A corrupt table can return keys out of order. The packs of any unread records are then found in the gaps.
    if (lastKey === undefined || Buffer.compare(lastKey, range.gte) < 0) return infos;
    range = { ...range, gte: successorKey(lastKey) };
  }
}

const isStored = (range: EntryRange, packStore: PackStore): Promise<boolean> =>
  packStore.read(range).then(() => true, ignoreCorruption(false));

async function classifyUnlistedPack(
  range: EntryRange,
  logStore: KeyValueStore,
  packStore: PackStore,
): Promise<PackInfo> {
  const keys = await logStore
    .keys({ gte: entryKey(range.first), lt: entryKey(range.last + 1), limit: 1 })
    .catch(ignoreCorruption([]));
  if (keys.length > 0) return createDroppedInfo(range);
  const describe = async (): Promise<PackInfo> => {
    const pack = await packStore.read(range);
    return createPackInfo(runSync(pack.readEntryTable()), pack.sizes);
  };
  return describe().catch(ignoreCorruption(createDroppedInfo(range)));
}

function tryDecode(record: Uint8Array): PackInfo | null {
  try {
    return decodePackInfo(record);
  } catch (error) {
    return ignoreCorruption(null)(error);
  }
}

/**
 * Loads the pack catalog, and reconciles it with the pack store (rule P3 in docs/protocol.md). The store can have a pack
 * that the catalog does not list, for two reasons:
 *
 * - A crash came before the pack replaced its entries. The log store then has all of them, and the pack is garbage.
 * - Corruption destroyed the pack's catalog record. The pack is then the only copy, and is listed again.
 *
 * Only the gaps between listed packs are searched, because listing all keys would read every pack.
 */
import { DiskError } from '../../platform/disk-error.ts';
import { runSync } from '../../platform/executor.ts';
import type { KeyValueStore } from '../../platform/key-value.ts';
import { entryKey } from '../log/log-keys.ts';
import { CorruptionError } from '../storage-errors.ts';
import {
  createDroppedInfo,
  createPackInfo,
  decodePackInfo,
  PackCatalog,
  type PackInfo,
  packKey,
  toPackKeyRange,
} from './pack-catalog.ts';
import type { EntryRange } from './pack-format.ts';
import type { PackStore } from './pack-store.ts';

export interface LoadedCatalog {
  readonly catalog: PackCatalog;
  readonly garbage: readonly PackInfo[];
  /** The records that reconciliation added or changed, which the caller must write. */
  readonly changedRecords: readonly PackInfo[];
}

const maxIndex = Number.MAX_SAFE_INTEGER;

export async function loadCatalog(logStore: KeyValueStore, packStore: PackStore): Promise<LoadedCatalog> {
  const catalog = new PackCatalog();
  const garbage: PackInfo[] = [];
  const changedRecords: PackInfo[] = [];
  const register = (info: PackInfo): PackInfo => {
    // Ranges overlap only if corruption has resurrected a record.
    if (info.state !== 'dropped' && catalog.list(info.first, info.last).length === 0) {
      catalog.add(info);
      return info;
    }
    garbage.push({ ...info, state: 'dropped' });
    return { ...info, state: 'dropped' };
  };
  for (const [key, record] of await logStore.range(toPackKeyRange(0, maxIndex)).catch(ignoreCorruption([]))) {
    const info = tryDecode(record);
    if (info === null || Buffer.compare(packKey(info), key) !== 0) continue;
    const registered = register(info);
    if (registered.state !== info.state) changedRecords.push(registered);
  }
  for (const gap of catalog.listGaps(0, maxIndex))
    for (const range of await packStore.list(gap.first, gap.last).catch(ignoreCorruption([]))) {
      if (garbage.some(({ first, last }) => first === range.first && last === range.last)) continue;
      changedRecords.push(register(await describeUnlistedPack(range, logStore, packStore)));
    }
  return { catalog, garbage, changedRecords };
}

async function describeUnlistedPack(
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

/** Whether the error means that stored bytes are wrong, rather than that a read failed. */
export const isCorruption = (error: unknown): error is Error =>
  error instanceof CorruptionError || (error instanceof DiskError && error.code === 'damaged');

/** Returns an error handler that gives `fallback` for corruption, and rethrows any other error. */
export const ignoreCorruption =
  <Fallback>(fallback: Fallback) =>
  (error: unknown): Fallback => {
    if (isCorruption(error)) return fallback;
    throw error;
  };

/**
 * The packs on one simulated disk, unpacked for the checkers. A pack is a run of entries stored as columns, and the
 * *catalog* lists the packs. A pack's entries count as durable if the catalog lists the pack, or if its catalog record
 * is lost and it is their only copy (rule P3 in docs/protocol.md).
 */
import { runSync } from '../../src/platform/executor.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import { encodeEntry } from '../../src/store/log/entry.ts';
import { packCatalogPrefix } from '../../src/store/log/log-keys.ts';
import { EntryRebuilder } from '../../src/store/packs/entry-rebuilder.ts';
import { decodePackInfo, overlaps, type PackInfo, parsePackKey } from '../../src/store/packs/pack-catalog.ts';
import type { EntryRange } from '../../src/store/packs/pack-format.ts';
import { Pack } from '../../src/store/packs/pack.ts';
import { parseChunkKey } from '../../src/store/packs/run-records.ts';
import { type EntryOnDisk, tryDecodeEntry } from './entry-on-disk.ts';
import { simCodec } from './platform/codec.ts';
import type { KeyValueState } from './platform/key-value-state.ts';
import { type ByteKey, fromByteKey } from './platform/sorted-byte-map.ts';

export interface PackOnDisk extends EntryRange {
  /** Null if the pack is corrupt or missing. */
  readonly entries: readonly EntryOnDisk[] | null;
}

export const catalogKeyRange = { gte: Uint8Array.of(packCatalogPrefix), lt: Uint8Array.of(packCatalogPrefix + 1) };
const catalogKeyBounds = [String.fromCharCode(packCatalogPrefix), String.fromCharCode(packCatalogPrefix + 1)] as const;

export const listIndexes = ({ first, last }: EntryRange): LogIndex[] =>
  Array.from({ length: last - first + 1 }, (_, offset) => asIndex(first + offset));

/** Returns the range in the key of a pack or catalog record, or null for any other key. */
export const parseRange = (key: ByteKey): EntryRange | null =>
  key.charCodeAt(0) === packCatalogPrefix ? parsePackKey(fromByteKey(key)) : null;

/**
 * Unlisted packs that overlap an obsolete catalog record, which damage has brought back. A node cannot find such a pack
 * at startup, so its entries count as lost, even after the obsolete record is gone.
 */
const hiddenPacks = new WeakSet<Uint8Array>();

/** A snapshot. It is replaced whenever the catalog or the pack store changes. */
export class PackView {
  readonly packs: readonly PackOnDisk[];
  /** Whether every stored pack is listed, and every listed pack is intact. */
  readonly isConsistent: boolean;
  readonly #packsByIndex = new Map<LogIndex, PackOnDisk>();
  readonly #skipped: EntryRange[] = [];

  /** `isUnpacked` returns whether the log store has a durable record of an entry. */
  constructor(log: KeyValueState, packStore: KeyValueState | undefined, isUnpacked: (index: LogIndex) => boolean) {
    const records = readDurable(log);
    const stored = readDurable(packStore);
    const packs: PackOnDisk[] = [];
    let hasGarbage = false;
    for (const [key, record] of records) {
      const info = tryDecodeInfo(record, log.inPlaceChanges);
      if (info === null) continue;
      const pack = stored.get(key);
      if (info.state !== 'skipped') stored.delete(key);
      if (info.state === 'packed') packs.push(pack === undefined ? { ...info, entries: null } : unpack(info, pack));
      if (info.state === 'skipped') this.#skipped.push(info);
      hasGarbage ||= info.state === 'dropped';
    }
    this.isConsistent = !hasGarbage && stored.size === 0 && packs.every(({ entries }) => entries !== null);
    for (const [key, record] of stored) {
      const range = parseRange(key);
      if (range === null) continue;
      if (packs.some((pack) => overlaps(pack, range))) hiddenPacks.add(record);
      if (!hiddenPacks.has(record) && !listIndexes(range).some(isUnpacked)) packs.push(unpack(range, record));
    }
    this.packs = packs;
    for (const pack of packs)
      for (let index = pack.first; index <= pack.last; index = asIndex(index + 1))
        if (pack.entries !== null || !this.#packsByIndex.has(index)) this.#packsByIndex.set(index, pack);
  }

  find(index: LogIndex): PackOnDisk | null {
    return this.#packsByIndex.get(index) ?? null;
  }

  /** Returns whether the node has left this entry unpacked on purpose, because a pack would save too little space. */
  isSkipped(index: LogIndex): boolean {
    return this.#skipped.some(({ first, last }) => first <= index && index <= last);
  }
}

/** Returns every version of every pack in the store's files, even if it is unlisted, or deleted but not compacted. */
export function listPackVersions(packStore: KeyValueState | undefined): PackOnDisk[] {
  if (packStore === undefined) return [];
  const { contents, obsoleteValues } = packStore;
  const current = contents.all().map((key) => ({ key, value: contents.get(key) }));
  return [...current, ...(obsoleteValues ?? [])].flatMap(({ key, value }) => {
    const range = parseRange(key);
    return range === null || value === undefined ? [] : [unpack(range, value)];
  });
}

/** Whether a key is that of a chunk of a run index. */
export const isIndexPart = (key: ByteKey): boolean => parseChunkKey(fromByteKey(key)) !== null;

/** For each part of an index, the packs from which it was derived. */
const packsByIndexPart = new WeakMap<Uint8Array, readonly PackOnDisk[]>();

/** Call this before each write to the pack store. */
export function recordIndexPart({ contents }: KeyValueState, key: ByteKey, value: Uint8Array | undefined): void {
  const run = parseChunkKey(fromByteKey(key));
  if (value === undefined || run === null) return;
  const packs = contents.keys(...catalogKeyBounds).flatMap((packKey) => {
    const range = parseRange(packKey);
    const record = contents.get(packKey);
    return range === null || record === undefined || !overlaps(run, range) ? [] : unpack(range, record);
  });
  packsByIndexPart.set(value, packs);
}

/** Returns the packs of which an index is at least partly in the store's files, even if the pack itself is gone. */
export function listIndexedPacks(packStore: KeyValueState | undefined): PackOnDisk[] {
  if (packStore === undefined) return [];
  const { contents, obsoleteValues } = packStore;
  const values = [
    ...contents.all().map((key) => contents.get(key)),
    ...(obsoleteValues ?? []).map(({ value }) => value),
  ];
  return [...new Set(values.flatMap((value) => (value && packsByIndexPart.get(value)) ?? []))];
}

/** Returns the packs or catalog records that would survive a power loss. */
function readDurable(store: KeyValueState | undefined): Map<ByteKey, Uint8Array> {
  const values = new Map<ByteKey, Uint8Array>();
  if (store === undefined) return values;
  const unsyncedKeys = store.listUnsyncedKeys();
  for (const key of store.contents.keys(...catalogKeyBounds)) {
    const value = store.contents.get(key);
    if (value !== undefined && !unsyncedKeys.has(key) && !isIndexPart(key)) values.set(key, value);
  }
  return values;
}

const decodedInfos = new WeakMap<Uint8Array, { readonly inPlaceChanges: number; readonly info: PackInfo | null }>();

export function tryDecodeInfo(record: Uint8Array, inPlaceChanges: number): PackInfo | null {
  const cached = decodedInfos.get(record);
  if (cached?.inPlaceChanges === inPlaceChanges) return cached.info;
  let info: PackInfo | null = null;
  try {
    info = decodePackInfo(record);
  } catch {
    // The record is corrupt.
  }
  decodedInfos.set(record, { inPlaceChanges, info });
  return info;
}

/** A cache by stored buffer. That is safe, because faults replace a pack's buffer instead of modifying it. */
const unpackedPacks = new WeakMap<Uint8Array, PackOnDisk>();
const rebuilder = new EntryRebuilder(simCodec);

export function unpack({ first, last }: EntryRange, record: Uint8Array): PackOnDisk {
  const pack = unpackedPacks.get(record) ?? { first, last, entries: tryRebuild({ first, last }, record) };
  unpackedPacks.set(record, pack);
  return pack;
}

function tryRebuild({ first, last }: EntryRange, record: Uint8Array): EntryOnDisk[] | null {
  try {
    const rebuilt = runSync(rebuilder.rebuildRange(new Pack(record, simCodec), first, last));
    const entries = rebuilt.flatMap((entry) => tryDecodeEntry(entry.index, encodeEntry(entry)) ?? []);
    return entries.length === rebuilt.length ? entries : null;
  } catch {
    return null;
  }
}

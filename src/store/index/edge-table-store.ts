/**
 * Stores the edge tables of the service map with the index windows that they describe (rule S13 in docs/protocol.md).
 * Their contents are opaque here: see src/query/service-map/edge-table.ts. A table covers one window, or all windows of
 * a closed hour, and is stored under the last of them. It has two records: a small description, which is kept in
 * memory, and its contents.
 *
 * - A table describes only traces that its windows list, so the purge that replaces a window deletes it in that batch.
 * - A table is listed only if it was built from exactly the current windows. A damaged one is no longer listed.
 */
import { crc32 } from '../../platform/digest.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { encodeTimeRanges, readTimeRange } from '../blocks/block-summary.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import { isCorruption } from '../storage-errors.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { groupClosedHours } from './hourly-rollups.ts';
import {
  type EdgeTableInfo,
  type EdgeTableKind,
  edgeTableInfoKey,
  edgeTableKey,
  edgeTableKinds,
  type EdgeTableValidity,
  type StoredWindow,
  verifyRecord,
} from './index-records.ts';
import type { IndexStore } from './index-store.ts';
import { createPutRecord, type ReadGuard } from './searchable-window.ts';
import type { WindowList } from './window-list.ts';
import type { WindowUpdater } from './window-updater.ts';

export interface StoredEdgeTable extends EntryRange, Omit<EncodedEdgeTable, 'bytes'> {
  readonly kind: EdgeTableKind;
  /** Resolves with null if the table has been deleted, or is damaged. */
  readonly read: () => Promise<Uint8Array | null>;
}

export interface EncodedEdgeTable extends EdgeTableValidity, Pick<EdgeTableInfo, 'times'> {
  readonly bytes: Uint8Array;
}

/** Windows that lack a valid table. Their entries must be read after this object was created. */
export interface MissingEdgeTable extends EntryRange {
  readonly kind: EdgeTableKind;
  /** Does nothing if one of the windows has been replaced or dropped. Rejects if the write fails. */
  readonly write: (table: EncodedEdgeTable) => Promise<void>;
}

/**
 * A table of another format is not listed, and is built again. Raise this whenever the encoding, the labels of spans or
 * the rules of the join change.
 */
const edgeTableFormat = 1;

/** Whether a table is right for a log that starts after `base`. */
export const isValidAtBase = (table: EdgeTableValidity, base: number): boolean =>
  table.base <= base && base < table.oldestEntry;

export class EdgeTableStore {
  readonly #store: IndexStore;
  readonly #windows: WindowList;
  readonly #updater: WindowUpdater;

  constructor(store: IndexStore, windows: WindowList, updater: WindowUpdater) {
    this.#store = store;
    this.#windows = windows;
    this.#updater = updater;
  }

  /** Returns the tables that are right for a log that starts after `base`. */
  list(base: LogIndex, guard: ReadGuard): StoredEdgeTable[] {
    const tables: StoredEdgeTable[] = [];
    for (const window of this.#windows.stored)
      for (const kind of edgeTableKinds) {
        const info = window.edgeTables[kind];
        if (info === null || !isValidAtBase(info, base)) continue;
        const read = () => guard(() => this.#read(window, kind, info));
        const { first, oldestEntry, times } = info;
        tables.push({ kind, first, last: window.last, base: info.base, oldestEntry, times, read });
      }
    return tables;
  }

  #read(window: StoredWindow, kind: EdgeTableKind, info: EdgeTableInfo): Promise<Uint8Array | null> {
    return this.#store.protect(async () => {
      if (!this.#windows.isCurrent(window)) return null;
      const key = edgeTableKey(window.number, kind);
      const [record] = await this.#store.getMany([key]);
      if (window.edgeTables[kind] !== info) return null;
      const bytes = readIntactRecord(key, record);
      if (bytes !== null && crc32(bytes) === info.checksum) return bytes;
      window.edgeTables[kind] = null;
      return null;
    });
  }

  /**
   * Returns the tables to build: those of windows, newest first, and then those of the hours whose windows all have
   * one. Once entries have expired, the oldest window gets none, because each trim would require another one.
   */
  listMissing(base: LogIndex): MissingEdgeTable[] {
    const isValid = (info: EdgeTableInfo | null | undefined): boolean => info != null && isValidAtBase(info, base);
    const isRetained = ({ first }: StoredWindow): boolean => base === 0 || first > base + 1;
    const { stored } = this.#windows;
    const windows = stored.filter((window) => isRetained(window) && !isValid(window.edgeTables.window));
    const hours = groupClosedHours(stored).filter(
      (hour) =>
        hour.length > 1 &&
        !isValid(hour.at(-1)?.edgeTables.hour) &&
        hour.every(({ edgeTables }) => isValid(edgeTables.window)),
    );
    return [
      ...windows.toReversed().map((window) => this.#toMissing('window', [window])),
      ...hours.toReversed().map((hour) => this.#toMissing('hour', hour)),
    ];
  }

  #toMissing(kind: EdgeTableKind, windows: readonly StoredWindow[]): MissingEdgeTable {
    const { first } = windows[0] as StoredWindow;
    const lastWindow = windows.at(-1) as StoredWindow;
    const write = ({ bytes, ...table }: EncodedEdgeTable): Promise<void> => {
      const info = { ...table, first, checksum: crc32(bytes), windowsChecksum: checksumWindows(windows) };
      const records = [
        createPutRecord(edgeTableInfoKey(lastWindow.number, kind), encodeInfo(info)),
        createPutRecord(edgeTableKey(lastWindow.number, kind), bytes),
      ];
      return this.#updater.writeDerivedRecords(windows, records, () => (lastWindow.edgeTables[kind] = info));
    };
    return { kind, first, last: lastWindow.last, write };
  }
}

/** Damage can restore the records that a purge has deleted. This checksum then differs. */
const checksumWindows = (windows: readonly StoredWindow[]): number =>
  crc32(new Uint8Array(Uint32Array.from(windows, ({ contentChecksum }) => contentChecksum).buffer));

function readIntactRecord(key: Uint8Array, record: Uint8Array | undefined): Uint8Array | null {
  try {
    return record === undefined ? null : verifyRecord(key, record, 'edge table');
  } catch (error) {
    if (isCorruption(error)) return null;
    throw error;
  }
}

function encodeInfo({ first, base, oldestEntry, times, checksum, windowsChecksum }: EdgeTableInfo): Uint8Array {
  const writer = new ByteWriter();
  for (const value of [edgeTableFormat, first, base, oldestEntry, checksum, windowsChecksum]) writer.writeSigned(value);
  writer.writeBytes(encodeTimeRanges([times]));
  return writer.bytes;
}

/** Lists a table of the last of `windows`, if `record` is a valid description of one. */
export function loadEdgeTable(
  windows: readonly StoredWindow[],
  kind: EdgeTableKind,
  record: Uint8Array | undefined,
): void {
  const window = windows.at(-1) as StoredWindow;
  const bytes = record && readIntactRecord(edgeTableInfoKey(window.number, kind), record);
  if (bytes == null) return;
  const reader = new VarintReader(bytes);
  if (reader.readSigned() !== edgeTableFormat) return;
  const info = {
    first: asIndex(reader.readSigned()),
    base: reader.readSigned(),
    oldestEntry: reader.readSigned(),
    checksum: reader.readSigned(),
    windowsChecksum: reader.readSigned(),
    times: readTimeRange(reader),
  };
  const covered = windows.slice(windows.findLastIndex(({ first }) => first <= info.first));
  if (reader.isValid && covered[0]?.first === info.first && checksumWindows(covered) === info.windowsChecksum)
    window.edgeTables[kind] = info;
}

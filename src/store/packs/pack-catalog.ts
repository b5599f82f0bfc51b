/**
 * The list of a node's packs. Its records are in the `log` store, so one atomic batch can list a pack and delete its
 * entries. Each entry is therefore in exactly one place: in a listed pack, or in the log store.
 */
import type { KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../raft/types.ts';
import { packCatalogPrefix } from '../log/log-keys.ts';
import type { PackedEnd, PackOutline } from '../log/packed-entries.ts';
import { decodeJsonRecord, encodeJsonRecord, getUint64, setUint64, toDataView, validateFields } from '../record.ts';
import {
  list,
  logIndex,
  oneOf,
  optional,
  type Reader,
  type ReadersOf,
  shape,
  storedHash,
  storedPosition,
  term,
  wholeNumber,
} from '../shape.ts';
import { type EntryRange, findFirstEndingAtOrAfter, listOverlappingRanges } from './pack-format.ts';

/**
 * - `packed`: the pack holds the entries.
 * - `skipped`: the entries stay in the log store, because a pack would save too little.
 * - `dropped`: the pack is no longer needed, but its bytes may still be on disk.
 */
const packStates = ['packed', 'skipped', 'dropped'] as const;

/** Describes the index of the run that starts with a pack. */
export interface RunIndexInfo {
  /** The last entry of the run. */
  readonly last: LogIndex;
  /** Absent in format 1. */
  readonly format?: number | undefined;
  /** The index is valid only while its packs have this checksum. */
  readonly packsChecksum: number;
  /** The checksum of the whole index, which those of its chunks include. */
  readonly checksum: number;
  readonly chunkCount: number;
  readonly bytes: number;
}

/** A catalog record. It is stored as JSON, so the field names are part of the on-disk format. */
export interface PackInfo extends PackOutline {
  readonly state: (typeof packStates)[number];
  /** The size of the pack, and the size that its entries had in the log. */
  readonly bytes: number;
  readonly entryBytes: number;
  /** The time of the last entry. */
  readonly timeMs: number;
  /** The index of the newest trim entry, or 0 if there is none. */
  readonly trimIndex: LogIndex;
  /** Only `RunStore` changes it. */
  runIndex?: RunIndexInfo | undefined;
}

const packInfo: Reader<PackInfo> = shape({
  first: logIndex,
  last: logIndex,
  state: oneOf(packStates),
  bytes: wholeNumber,
  entryBytes: wholeNumber,
  termRuns: list(shape({ term, first: logIndex })),
  previousHash: storedHash,
  end: storedPosition,
  timeMs: wholeNumber,
  trimIndex: logIndex,
  runIndex: optional(
    shape({
      last: logIndex,
      format: optional(wholeNumber),
      packsChecksum: wholeNumber,
      checksum: wholeNumber,
      chunkCount: wholeNumber,
      bytes: wholeNumber,
    }),
  ),
} satisfies ReadersOf<PackInfo>);

/** `entries` must not be empty. */
export function createPackInfo(
  entries: readonly Omit<Entry, 'payload'>[],
  sizes: Pick<PackInfo, 'bytes' | 'entryBytes'>,
): PackInfo {
  const [firstEntry, lastEntry] = [entries[0], entries.at(-1)] as [Entry, Entry];
  return {
    first: firstEntry.index,
    last: lastEntry.index,
    state: 'packed',
    ...sizes,
    termRuns: entries
      .filter((entry, position) => entry.term !== entries[position - 1]?.term)
      .map((entry) => ({ term: entry.term, first: entry.index })),
    previousHash: firstEntry.previousHash,
    end: { index: lastEntry.index, term: lastEntry.term, hash: lastEntry.hash },
    timeMs: lastEntry.timeMs,
    trimIndex: entries.findLast(({ kind }) => kind === 'trim')?.index ?? emptyLog.index,
  };
}

/** Describes a pack of which only the key is known. */
export const createDroppedInfo = ({ first, last }: EntryRange): PackInfo => ({
  first,
  last,
  state: 'dropped',
  bytes: 0,
  entryBytes: 0,
  termRuns: [],
  previousHash: emptyLog.hash,
  end: emptyLog,
  timeMs: 0,
  trimIndex: emptyLog.index,
});

export const packKeyBytes = 17;

/** The key of a pack in the pack store, and of its catalog record in the log store. */
export function packKey({ first, last }: { readonly first: number; readonly last: number }): Uint8Array {
  const key = new Uint8Array(packKeyBytes);
  writePackKey(toDataView(key), 0, first, last);
  return key;
}

export function writePackKey(view: DataView, offset: number, first: number, last: number): void {
  view.setUint8(offset, packCatalogPrefix);
  setUint64(view, offset + 1, first);
  setUint64(view, offset + 9, last);
}

/** Returns the keys of the packs whose first entry is in [first, last]. */
export const toPackKeyRange = (first: number, last: number): { readonly gte: Uint8Array; readonly lt: Uint8Array } => ({
  gte: packKey({ first, last: 0 }),
  lt: packKey({ first: last, last: Number.MAX_SAFE_INTEGER }),
});

/** Returns null if the key is malformed. */
export function parsePackKey(key: Uint8Array): EntryRange | null {
  if (key.length !== packKeyBytes) return null;
  const [first, last] = [getUint64(toDataView(key), 1), getUint64(toDataView(key), 9)];
  return first <= last && Number.isSafeInteger(last) ? { first: asIndex(first), last: asIndex(last) } : null;
}

export const createCatalogPut = (info: PackInfo): KeyValueOperation => ({
  type: 'put',
  key: packKey(info),
  value: encodeJsonRecord(info),
});

/** Throws `CorruptionError`. */
export const decodePackInfo = (record: Uint8Array): PackInfo =>
  validateFields(packInfo, decodeJsonRecord(record, 'pack catalog'), 'pack catalog');

export const overlaps = (a: EntryRange, b: EntryRange): boolean => a.first <= b.last && b.first <= a.last;

export const isSameRange = (a: EntryRange, b: EntryRange | null): boolean => a.first === b?.first && a.last === b.last;

export interface PackTotals {
  readonly packCount: number;
  readonly bytes: number;
  readonly entryBytes: number;
}

/** Entries that are neither packed nor skipped. The last gap ends at infinity. */
interface Gap {
  readonly first: number;
  readonly last: number;
}

/** The packed and skipped ranges, which never overlap. */
export class PackCatalog {
  /** Increases whenever a range is added or removed. */
  version = 0;
  /** In log order. */
  readonly #ranges: PackInfo[] = [];
  readonly #totals = { packCount: 0, bytes: 0, entryBytes: 0 };
  /** Cached because the packer polls for gaps. Null after `#ranges` has changed. */
  #gaps: readonly Gap[] | null = null;

  get totals(): PackTotals {
    return { ...this.#totals };
  }

  /** The last entry that is packed or skipped, or 0. */
  get last(): LogIndex {
    return this.#ranges.at(-1)?.last ?? emptyLog.index;
  }

  get end(): PackedEnd | null {
    const info = this.#ranges.findLast(({ state }) => state === 'packed');
    if (info === undefined) return null;
    const trimIndex = this.#ranges.findLast((range) => range.last <= info.last && range.trimIndex > 0)?.trimIndex;
    return { position: info.end, timeMs: info.timeMs, trimIndex: trimIndex ?? emptyLog.index };
  }

  /** Returns the pack that holds an entry, or null. */
  find(index: number): PackInfo | null {
    const info = this.#ranges[findFirstEndingAtOrAfter(this.#ranges, index)];
    return info?.state === 'packed' && info.first <= index ? info : null;
  }

  /** Returns the packed and skipped ranges that overlap [first, last], in log order. */
  list(first: number, last: number): PackInfo[] {
    return listOverlappingRanges(this.#ranges, first, last);
  }

  /** Returns the parts of [first, last] that are neither packed nor skipped, in log order. */
  listGaps(first: number, last: number): EntryRange[] {
    this.#gaps ??= this.#findGaps();
    return this.#gaps
      .filter((gap) => Math.max(first, gap.first) <= Math.min(last, gap.last))
      .map((gap) => ({ first: asIndex(Math.max(first, gap.first)), last: asIndex(Math.min(last, gap.last)) }));
  }

  #findGaps(): Gap[] {
    const gaps: Gap[] = [];
    let nextIndex = 0;
    for (const info of this.#ranges) {
      if (info.first > nextIndex) gaps.push({ first: nextIndex, last: info.first - 1 });
      nextIndex = info.last + 1;
    }
    gaps.push({ first: nextIndex, last: Infinity });
    return gaps;
  }

  /**
   * Estimates how much less space the entries [first, last] take than they would without packs. Run indexes do not
   * count, so that building them never makes spans expire.
   */
  estimateSavedBytes({ first, last }: EntryRange): number {
    let savedBytes = 0;
    for (const info of this.list(first, last)) {
      const fraction = (Math.min(last, info.last) - Math.max(first, info.first) + 1) / (info.last - info.first + 1);
      if (info.state === 'packed') savedBytes += fraction * (info.entryBytes - info.bytes);
    }
    return Math.floor(savedBytes);
  }

  /** The range must not overlap a listed one. */
  add(info: PackInfo): void {
    this.#ranges.splice(findFirstEndingAtOrAfter(this.#ranges, info.first), 0, info);
    this.#gaps = null;
    this.version += 1;
    this.#addToTotals(info, 1);
  }

  /** Ignores unlisted ranges. Removes each run of neighbors at once, because a splice shifts all later ranges. */
  remove(infos: readonly PackInfo[]): void {
    for (let next = 0; next < infos.length;) {
      const position = findFirstEndingAtOrAfter(this.#ranges, (infos[next] as PackInfo).first);
      let count = 0;
      while (next + count < infos.length && this.#ranges[position + count] === infos[next + count]) count += 1;
      for (const info of this.#ranges.splice(position, count)) this.#addToTotals(info, -1);
      next += Math.max(1, count);
    }
    this.#gaps = null;
    this.version += 1;
  }

  /** Whether `range` is the catalog's object for a pack. A pack that replaces another can have the same entries. */
  has(range: EntryRange): range is PackInfo {
    return this.find(range.first) === range;
  }

  #addToTotals({ state, bytes, entryBytes }: PackInfo, sign: 1 | -1): void {
    if (state !== 'packed') return;
    this.#totals.packCount += sign;
    this.#totals.bytes += sign * bytes;
    this.#totals.entryBytes += sign * entryBytes;
  }
}

/**
 * The key layout of the `log` store. Entry keys increase monotonically, so LevelDB moves its files between levels
 * without merging them.
 */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { getUint32, getUint64, setUint32, setUint64, toDataView } from '../record.ts';

/** The prefix of the pack catalog's records. Sorts before all other keys. */
export const packCatalogPrefix = 0x61;
const replacedPrefix = 0x64;
const entryPrefix = 0x65;
const journalPrefixes = { archive: 0x6a, erase: 0x78 } as const;
export type JournalKind = keyof typeof journalPrefixes;

/** The key of the base record. Sorts before all entries. */
export const baseKey: Uint8Array = Uint8Array.of(0x62);
/** The key of the `PurgeRecord`. Sorts before all entries. */
export const purgeKey: Uint8Array = Uint8Array.of(0x63);
/** The key of a marker for replaced entries (see replaced-entries.ts). Sorts before all entries. */
export function replacedMarkerKey(first: number, last: number, sequence: number): Uint8Array {
  const key = new Uint8Array(25);
  key[0] = replacedPrefix;
  for (const [i, value] of [first, last, sequence].entries()) setUint64(toDataView(key), 1 + 8 * i, value);
  return key;
}
export const replacedMarkersEndKey: Uint8Array = Uint8Array.of(replacedPrefix + 1);
/** Sorts after all entries. */
export const entriesEndKey: Uint8Array = Uint8Array.of(entryPrefix + 1);

export const entryKey = (index: number): Uint8Array => encodeKey(entryPrefix, index);

/** The key of the copy of an `archive` or `erase` entry that survives trimming. */
export const journalKey = (index: LogIndex, kind: JournalKind = 'archive'): Uint8Array =>
  encodeKey(journalPrefixes[kind], index);

/** Sorts after all journal copies. */
export const journalEndKey: Uint8Array = Uint8Array.of(journalPrefixes.erase + 1);

export const parseJournalKey = (key: Uint8Array): LogIndex => asIndex(getUint64(toDataView(key), 1));

/** Returns null for entries that have no journal copy. An `erase` entry holds tombstones. */
export const getJournalKind = ({ kind }: Pick<Entry, 'kind'>): JournalKind | null =>
  kind === 'archive' || kind === 'erase' ? kind : null;

function encodeKey(prefix: number, index: number): Uint8Array {
  const key = new Uint8Array(9);
  key[0] = prefix;
  setUint32(key, 1, Math.floor(index / 2 ** 32));
  setUint32(key, 5, index);
  return key;
}

/** Returns the index in an entry key, or null if the key is malformed. */
export function parseEntryKey(key: Uint8Array): LogIndex | null {
  if (key.length !== 9 || key[0] !== entryPrefix) return null;
  const index = getUint32(key, 1) * 2 ** 32 + getUint32(key, 5);
  return Number.isSafeInteger(index) ? asIndex(index) : null;
}

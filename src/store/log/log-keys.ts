/** Keys of the `log` store. Entry keys only grow, so LevelDB moves its files between levels and never merges them. */
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { getUint32, getUint64, setUint32, setUint64, toDataView } from '../record.ts';

const replacedPrefix = 0x64;
const entryPrefix = 0x65;
/** By the kind of entry. */
const journalPrefixes = { archive: 0x6a, erase: 0x78 } as const;
export type JournalKind = keyof typeof journalPrefixes;

/** Sorts before every entry. */
export const baseKey: Uint8Array = Uint8Array.of(0x62);
/** See cleaning-record.ts. Sorts before every entry, too. */
export const cleaningKey: Uint8Array = Uint8Array.of(0x63);
/** See replaced-entries.ts. These keys sort before every entry, too. */
export function replacedKey(first: number, last: number, sequence: number): Uint8Array {
  const key = new Uint8Array(25);
  key[0] = replacedPrefix;
  for (const [at, number] of [first, last, sequence].entries()) setUint64(toDataView(key), 1 + 8 * at, number);
  return key;
}
export const replacedEnd: Uint8Array = Uint8Array.of(replacedPrefix + 1);
/** Sorts behind every entry. */
export const entriesEnd: Uint8Array = Uint8Array.of(entryPrefix + 1);

export const entryKey = (index: LogIndex | number): Uint8Array => keyOf(entryPrefix, index);

/** The copy of an `archive` entry that stays when the log is trimmed, or that of an `erase` entry. */
export const journalKey = (index: LogIndex, kind: JournalKind = 'archive'): Uint8Array =>
  keyOf(journalPrefixes[kind], index);

/** Sorts behind the copies of all `erase` entries. */
export const journalEnd: Uint8Array = Uint8Array.of(journalPrefixes.erase + 1);

export const indexOfJournalKey = (key: Uint8Array): LogIndex => asIndex(getUint64(toDataView(key), 1));

/** null: no copy of the entry stays. */
export const journalKindOf = ({ kind }: Pick<Entry, 'kind'>): JournalKind | null =>
  kind === 'archive' || kind === 'erase' ? kind : null;

function keyOf(prefix: number, index: number): Uint8Array {
  const key = new Uint8Array(9);
  key[0] = prefix;
  setUint32(key, 1, Math.floor(index / 2 ** 32));
  setUint32(key, 5, index);
  return key;
}

/** The index in an entry's key; null for a key that no version writes. */
export function parseEntryKey(key: Uint8Array): number | null {
  if (key.length !== 9 || key[0] !== entryPrefix) return null;
  const index = getUint32(key, 1) * 2 ** 32 + getUint32(key, 5);
  return Number.isSafeInteger(index) ? index : null;
}

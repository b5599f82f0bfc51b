/**
 * The stored entries of an archive journal, read backward from the newest one. Unlike `Journal`, this tolerates missing entries, because a
 * backup or a surviving disk may have only a part of them. Also the format of the file `archive` in a backup: the records of these
 * entries, concatenated.
 */
import type { Entry, EntryRef } from '../../raft/types.ts';
import { CorruptionError } from '../damaged.ts';
import { decodeArchive, type Hold } from './archive-record.ts';
import { decodeEntry, encodeEntry, entryHeadBytes, entryLengthAt, faultOf, verifyEntry } from './entry.ts';
import { walkHashChain } from './hash-chain.ts';
import { holdsOf } from './hold-list.ts';

export interface JournalChain {
  readonly newest: Entry;
  /** The entries that are not about holds, in log order. */
  readonly entries: readonly Entry[];
  /** False if older entries are missing. */
  readonly isComplete: boolean;
  /** The newest list of all holds and the changes after it, in log order. */
  readonly holdsEntries: readonly Entry[];
  readonly holds: readonly Hold[];
  /** False if there may be more holds than `holds`. */
  readonly hasAllHolds: boolean;
}

/** Returns a copy of the entry, or null. The caller checks its hash. */
export type FindEntry = (named: EntryRef) => Promise<Entry | null>;

export async function readJournalChain(newest: Entry, find: FindEntry): Promise<JournalChain> {
  const read = async (at: EntryRef): Promise<Entry | null> => {
    const entry = at.hash === newest.hash ? newest : await find(at);
    return entry?.hash === at.hash && faultOf(entry) === null ? entry : null;
  };
  const record = decodeArchive(newest.payload);
  const files = await walkHashChain(record.what === 'holds' ? record.previous : newest, {
    read,
    previous: ({ payload }) => decodeArchive(payload).previous,
  });
  const holds = await walkHashChain(record.what === 'holds' ? newest : record.holds, {
    read,
    previous: ({ payload }) => decodeArchive(payload).holds,
  });
  const changes = holds.links.map(({ payload }) => decodeArchive(payload)).filter((one) => one.what === 'holds');
  return {
    newest,
    entries: files.links,
    isComplete: files.stoppedAt === null,
    holdsEntries: holds.links,
    holds: holdsOf(changes),
    hasAllHolds: holds.stoppedAt === null,
  };
}

export const encodeJournal = (chain: JournalChain | null): Uint8Array =>
  Buffer.concat([...(chain?.entries ?? []), ...(chain?.holdsEntries ?? [])].map((entry) => encodeEntry(entry)));

/** Throws `DamagedError`, or `UnsupportedFormatError` for the entries of a newer version. */
export function decodeJournal(bytes: Uint8Array, where: string): readonly Entry[] {
  const entries: Entry[] = [];
  for (let rest = bytes; rest.length > 0;) {
    const length = rest.length < entryHeadBytes ? Infinity : entryLengthAt(rest);
    if (length > rest.length) throw new CorruptionError(where, 'it is truncated');
    try {
      const entry = decodeEntry(rest.subarray(0, length));
      verifyEntry(entry);
      entries.push(entry);
    } catch (error) {
      throw error instanceof CorruptionError ? new CorruptionError(where, error.what, { cause: error }) : error;
    }
    rest = rest.subarray(length);
  }
  return entries;
}

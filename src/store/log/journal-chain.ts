/**
 * The stored entries of an archive journal, read backward from the newest one. Unlike `ArchiveJournal`, this tolerates
 * missing entries, because a backup or a surviving disk may have only some of them. This file also defines the format
 * of a backup's `archive` file: the concatenated records of those entries.
 */
import type { Entry, EntryRef } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeArchiveRecord, type Hold } from './archive-record.ts';
import { decodeVerifiedEntry, encodeEntry, entryPrefixBytes, readEntryLength, findHashError } from './entry.ts';
import { type ChainWalk, walkHashChain } from './hash-chain.ts';
import { replayHolds } from './hold-list.ts';
import { isLastSnapshotPart, walkMainChain } from './journal-snapshot.ts';

export interface JournalChain {
  readonly newest: Entry;
  /** The main chain in log order, without the entries that its newest snapshot replaces. */
  readonly entries: readonly Entry[];
  /** False if older entries are missing. */
  readonly isComplete: boolean;
  /** The newest snapshot of the holds and the deltas after it, in log order. */
  readonly holdsEntries: readonly Entry[];
  readonly holds: readonly Hold[];
  /** False if `holds` may be incomplete. */
  readonly hasAllHolds: boolean;
}

/** Returns a stored copy of the entry, or null. The caller verifies its hash. */
export type EntryFinder = (ref: EntryRef) => Promise<Entry | null>;

export async function readJournalChain(newest: Entry, findEntry: EntryFinder): Promise<JournalChain> {
  const readVerifiedEntry = async (ref: EntryRef): Promise<Entry | null> => {
    const entry = ref.hash === newest.hash ? newest : await findEntry(ref);
    return entry?.hash === ref.hash && findHashError(entry) === null ? entry : null;
  };
  const record = decodeArchiveRecord(newest.payload);
  const fileChain = await readMainChain(record.what === 'holds' ? record.previous : newest, readVerifiedEntry);
  const holdsChain = await walkHashChain(record.what === 'holds' ? newest : record.holds, {
    read: readVerifiedEntry,
    getPrevious: ({ payload }) => decodeArchiveRecord(payload).holds,
  });
  const changes = holdsChain.links
    .map(({ payload }) => decodeArchiveRecord(payload))
    .filter((link) => link.what === 'holds');
  return {
    newest,
    entries: fileChain.links,
    isComplete: fileChain.stoppedAt === null,
    holdsEntries: holdsChain.links,
    holds: replayHolds(changes),
    hasAllHolds: holdsChain.stoppedAt === null,
  };
}

/** Reads back to the newest snapshot that was complete at `asOfIndex`. */
export async function readMainChain(
  head: EntryRef,
  read: EntryFinder,
  asOfIndex = Infinity,
): Promise<ChainWalk<Entry>> {
  const { links, stoppedAt } = await walkMainChain(head, {
    asOfIndex,
    read: async (ref) => {
      const entry = await read(ref);
      return entry && { entry, record: { ...decodeArchiveRecord(entry.payload), index: ref.index } };
    },
  });
  return { links: links.map(({ entry }) => entry), stoppedAt };
}

export const encodeJournal = (entries: readonly Entry[]): Uint8Array =>
  Buffer.concat(entries.map((entry) => encodeEntry(entry)));

/**
 * Encodes the new journal of a backup whose log starts after `baseIndex`. A backup can reach further back than the
 * node's log, so it keeps the stored entries that a restore to any of its points needs (rule J13 in docs/protocol.md).
 */
export function mergeJournals(stored: readonly Entry[], downloaded: readonly Entry[], baseIndex: number): Uint8Array {
  const downloadedIndexes = new Set(downloaded.map(({ index }) => index));
  const olderEntries = stored.filter(
    ({ index, payload }) => !downloadedIndexes.has(index) && decodeArchiveRecord(payload).what !== 'holds',
  );
  if (olderEntries.length === 0) return encodeJournal(downloaded);
  let replacedThrough = 0;
  for (const { index, payload } of [...olderEntries, ...downloaded]) {
    const record = index <= baseIndex ? decodeArchiveRecord(payload) : null;
    if (record !== null && isLastSnapshotPart(record)) replacedThrough = Math.max(replacedThrough, record.through);
  }
  // The stored journal can be ahead of the backup's log. A restored cluster never has those entries, and in the next
  // restore they would outrank its own. The unbroken end of the downloaded chain therefore replaces all that it overlaps.
  const chainStart = downloaded
    .toSorted((a, b) => b.index - a.index)
    .find(({ payload }) => {
      const { what, previous } = decodeArchiveRecord(payload);
      return what !== 'holds' && !downloadedIndexes.has(previous.index);
    });
  const keptEntries = olderEntries.filter(
    ({ index }) => index > replacedThrough && index < (chainStart?.index ?? Infinity),
  );
  return encodeJournal([...keptEntries, ...downloaded]);
}

/** Throws `CorruptionError`, or `UnsupportedFormatError` if a newer version wrote an entry. */
export function decodeJournal(bytes: Uint8Array, location: string): readonly Entry[] {
  const entries: Entry[] = [];
  for (let remainder = bytes; remainder.length > 0;) {
    const length = remainder.length < entryPrefixBytes ? Infinity : readEntryLength(remainder);
    if (length > remainder.length) throw new CorruptionError(location, 'data is truncated');
    entries.push(decodeVerifiedEntry(remainder.subarray(0, length), location));
    remainder = remainder.subarray(length);
  }
  return entries;
}

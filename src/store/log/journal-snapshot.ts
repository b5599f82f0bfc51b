/**
 * Reads the main chain of the archive journal from its newest complete snapshot onward (rule J12 in docs/protocol.md).
 *
 * A snapshot consists of the `snapshot` entries with the same `through`. Other entries can lie between them, and a
 * leader change abandons the snapshot. Snapshot entries are links of the chain, but are not part of the history that
 * checkpoints cover.
 */
import { invariant } from '../../raft/invariant.ts';
import type { Entry, EntryRef, LogIndex } from '../../raft/types.ts';
import { type ArchiveRecord, decodeArchiveRecord, type DigestRun } from './archive-record.ts';
import { type ChainWalk, walkHashChain } from './hash-chain.ts';

export type JournalEntry = ArchiveRecord & { readonly index: LogIndex };

/** Where the original payload of a journal entry is stored: in the entry itself, or in a part of a snapshot. */
export interface EntrySource {
  readonly ref: EntryRef;
  /** The entry's position in the checkpoint hash chain. */
  readonly position: number;
}

export interface JournalSnapshot {
  readonly through: LogIndex;
  readonly lastPart: EntryRef;
  /** The snapshot supplies this many of the journal's first entries. */
  readonly retainedCount: number;
  readonly runs: readonly DigestRun[];
}

/** One immutable version of the journal, without its holds. */
export interface JournalHistory {
  /** In log order. */
  readonly entries: readonly JournalEntry[];
  /** One for each entry. Null if a snapshot has dropped the original payload. */
  readonly sources: readonly (EntrySource | null)[];
  /** The number of entries that were ever added, including those that snapshots have dropped. */
  readonly length: number;
  readonly snapshot: JournalSnapshot | null;
  /** The log indexes of all links after `snapshot.through`, and what each snapshot part among them replaces. */
  readonly chain: readonly { readonly index: LogIndex; readonly through?: LogIndex }[];
}

export const emptyHistory: JournalHistory = { entries: [], sources: [], length: 0, snapshot: null, chain: [] };

export interface ChainLink {
  readonly ref: EntryRef;
  readonly record: JournalEntry;
  /** The decoded contents of a snapshot part. They replace `record.retained`, whose payloads are read on demand. */
  readonly retained: readonly { readonly entry: JournalEntry; readonly source: EntrySource | null }[];
}

export function decodeChainLink({ index, hash, payload }: Pick<Entry, 'index' | 'hash' | 'payload'>): ChainLink {
  const [ref, record] = [
    { index, hash },
    { ...decodeArchiveRecord(payload), index },
  ];
  if (record.what !== 'snapshot') return { ref, record, retained: [] };
  const retained = record.retained.map(({ position, ...item }) => ({
    entry: { ...decodeArchiveRecord(Buffer.from(item.record)), index: item.index },
    source: position === undefined ? null : { ref, position },
  }));
  return { ref, record: { ...record, retained: [] }, retained };
}

export const isLastSnapshotPart = (record: ArchiveRecord): record is ArchiveRecord & { readonly what: 'snapshot' } =>
  record.what === 'snapshot' && record.isLast;

export interface MainChain<Link> {
  /** Resolves with null if the entry is missing. */
  readonly read: (ref: EntryRef) => Promise<Link | null>;
  /** The walk ends at this entry, unless a snapshot was completed after it. */
  readonly knownIndex?: number;
  /** Snapshots that were completed after this index do not end the walk. */
  readonly asOfIndex?: number;
}

/** `stoppedAt` is null if the links make up a whole journal. */
export function walkMainChain<Link extends Pick<ChainLink, 'record'>>(
  head: EntryRef,
  { read, knownIndex, asOfIndex = Infinity }: MainChain<Link>,
): Promise<ChainWalk<Link>> {
  let through: LogIndex | null = null;
  return walkHashChain(head, {
    read,
    getPrevious: ({ record }) => {
      if (record.index <= asOfIndex && isLastSnapshotPart(record)) through ??= record.through;
      return record.previous.index === through ? undefined : record.previous;
    },
    isKnown: ({ index }) => through === null && index === knownIndex,
  });
}

/** Returns the number of entries up to the end of the runs. */
export function countDigestedEntries(runs: readonly DigestRun[]): number {
  const { position = 0, digests = '' } = runs.at(-1) ?? {};
  return position + Buffer.byteLength(digests, 'base64') / digestBytes;
}

export const digestBytes = 32;

/** Adds the result of `walkMainChain`. If it has a complete snapshot, that replaces `history`. */
export function extendHistory(history: JournalHistory, links: readonly ChainLink[]): JournalHistory {
  if (links.length === 0) return history;
  const { entries, sources, length, snapshot, chain } = expandSnapshot(links) ?? history;
  const added = links.filter(({ record }) => record.what !== 'snapshot');
  return {
    // An unchanged array keeps the values that are memoized from it.
    entries: added.length === 0 ? entries : entries.concat(added.map(({ record }) => record)),
    sources: sources.concat(added.map(({ ref }, offset) => ({ ref, position: length + offset }))),
    length: length + added.length,
    snapshot,
    chain: chain.concat(
      links.map(({ record }) => ({
        index: record.index,
        ...(record.what === 'snapshot' && { through: record.through }),
      })),
    ),
  };
}

function expandSnapshot(links: readonly ChainLink[]): JournalHistory | null {
  const lastPart = links.findLast(({ record }) => isLastSnapshotPart(record));
  if (lastPart?.record.what !== 'snapshot') return null;
  const { through } = lastPart.record;
  const parts = links.flatMap(({ record, retained }) =>
    record.what === 'snapshot' && record.through === through ? [{ runs: record.runs, retained }] : [],
  );
  const [retained, runs] = [parts.flatMap((part) => part.retained), parts.flatMap((part) => part.runs)];
  return {
    entries: retained.map(({ entry }) => entry),
    sources: retained.map(({ source }) => source),
    length: countDigestedEntries(runs),
    snapshot: { through, lastPart: lastPart.ref, retainedCount: retained.length, runs },
    chain: [],
  };
}

export type PayloadReader = (source: EntrySource) => Promise<Uint8Array>;

/** Returns a reader of original payloads, which decodes a snapshot part only once for consecutive calls. */
export function createPayloadReader(fetchEntry: (ref: EntryRef) => Promise<Pick<Entry, 'payload'>>): PayloadReader {
  let cached: { readonly ref: EntryRef; readonly payload: Uint8Array; readonly record: ArchiveRecord } | null = null;
  return async ({ ref, position }) => {
    if (cached?.ref !== ref) {
      const { payload } = await fetchEntry(ref);
      cached = { ref, payload, record: decodeArchiveRecord(payload) };
    }
    if (cached.record.what !== 'snapshot') return cached.payload;
    const entry = cached.record.retained.find((item) => item.position === position);
    invariant(entry !== undefined, 'a snapshot part must contain the entries that were loaded from it');
    return Buffer.from(entry.payload ?? entry.record);
  };
}

/**
 * The archive's journal consists of this cluster's `archive` entries, including trimmed ones, except those that a
 * snapshot has dropped (rule J12 in docs/protocol.md).
 */
import { type ArchiveState, asIndex, emptyLog, type Entry, type LogIndex, type EntryRef } from '../../raft/types.ts';
import { type ArchiveRecord, type ArchiveSettings, decodeArchiveRecord, type Hold } from './archive-record.ts';
import { JournalEntryFetcher, type JournalEntryFetcherOptions } from './journal-entry-fetcher.ts';
import { walkHashChain } from './hash-chain.ts';
import { replayHolds, type HoldsEntry } from './hold-list.ts';
import { type JournalChain, readJournalChain, readMainChain } from './journal-chain.ts';
import {
  createPayloadReader,
  decodeChainLink,
  emptyHistory,
  extendHistory,
  type JournalEntry,
  type JournalHistory,
  type PayloadReader,
  walkMainChain,
} from './journal-snapshot.ts';

export type { JournalEntry };

/** The heads of the journal's two hash chains: `previous` for files, and `holds` for legal holds. */
export type JournalLinks = Pick<ArchiveRecord, 'previous' | 'holds'>;

const noEntry: EntryRef = { index: emptyLog.index, hash: emptyLog.hash };

export class ArchiveJournal {
  readonly #log: JournalEntryFetcherOptions['log'];
  readonly #fetcher: JournalEntryFetcher;
  #history = emptyHistory;
  /** The newest snapshot of the holds and the deltas after it. */
  #holdsEntries: readonly HoldsEntry[] = [];
  #holds: readonly Hold[] = [];
  #links: JournalLinks = { previous: noEntry };
  #newestRef: ArchiveState['newest'] | null = null;
  #activeLoad: Promise<void> | null = null;

  constructor(options: JournalEntryFetcherOptions) {
    this.#log = options.log;
    this.#fetcher = new JournalEntryFetcher('archive', options);
  }

  /** The entries loaded so far, except `holds` and `snapshot` entries. */
  get entries(): readonly JournalEntry[] {
    return this.#history.entries;
  }
  get history(): JournalHistory {
    return this.#history;
  }
  /** The active holds as of the loaded entries, oldest first. */
  get holds(): readonly Hold[] {
    return this.#holds;
  }
  /** The entries from which `holds` was computed. */
  get holdsEntries(): readonly HoldsEntry[] {
    return this.#holdsEntries;
  }
  /** The predecessors that the next entry must link to. */
  get links(): JournalLinks {
    return this.#links;
  }

  hasLoaded({ newest }: ArchiveState): boolean {
    return this.#newestRef?.index === newest.index;
  }

  /**
   * Loads and returns the entries through at least `target`. Rejects with `unavailable` if an entry is missing locally
   * and no connected node has it.
   */
  async loadThrough(target: ArchiveState): Promise<readonly JournalEntry[]> {
    while (!this.hasLoaded(target) && (this.#newestRef?.index ?? 0) < target.newest.index) {
      this.#activeLoad ??= this.#load(target).finally(() => (this.#activeLoad = null));
      await this.#activeLoad;
    }
    return this.entries;
  }

  async #load({ newest }: ArchiveState): Promise<void> {
    const record = await this.#readRecord(newest);
    const isHoldsEntry = record.what === 'holds';
    const previous = isHoldsEntry ? record.previous : newest;
    const holdsHead = isHoldsEntry ? newest : record.holds;
    const { links, stoppedAt } = await walkMainChain(previous, {
      read: async (ref) => decodeChainLink(await this.#fetcher.fetch(ref)),
      knownIndex: this.#links.previous.index,
    });
    // A new chain also starts if a previous cluster's journal could not be inherited.
    const history = extendHistory(stoppedAt === null ? emptyHistory : this.#history, links);
    const holdsEntries = await this.#readHolds(holdsHead);
    await this.#deleteObsoleteHolds(history, holdsEntries);
    if (history.snapshot !== this.#history.snapshot) await this.#deleteCompactedEntries(history, holdsEntries);
    this.#history = history;
    if (holdsEntries !== this.#holdsEntries) this.#holds = replayHolds(holdsEntries);
    this.#holdsEntries = holdsEntries;
    this.#links = { previous, ...(holdsHead === undefined ? {} : { holds: holdsHead }) };
    this.#newestRef = newest;
  }

  async #readRecord(ref: EntryRef): Promise<JournalEntry> {
    return { ...decodeArchiveRecord((await this.#fetcher.fetch(ref)).payload), index: ref.index };
  }

  /** Returns the entries from the newest snapshot of the holds through `last`. */
  async #readHolds(last: EntryRef | undefined): Promise<readonly HoldsEntry[]> {
    const loadedLinks = this.#holdsEntries;
    const { links, stoppedAt } = await walkHashChain(last, {
      read: (ref) => this.#readRecord(ref) as Promise<HoldsEntry>,
      getPrevious: ({ holds }) => holds,
      isKnown: ({ index }) => index === loadedLinks.at(-1)?.index,
    });
    if (stoppedAt === null) return links;
    return links.length === 0 ? loadedLinks : [...loadedLinks, ...links];
  }

  /** Deletes the copies of `holds` entries that the newest snapshot of the holds has superseded. */
  async #deleteObsoleteHolds({ chain }: JournalHistory, [snapshot]: readonly HoldsEntry[]): Promise<void> {
    const [previousSnapshot] = this.#holdsEntries;
    if (snapshot === undefined || snapshot.index === previousSnapshot?.index) return;
    // Before the start of the chain, the indexes of `holds` entries are unknown.
    const first = asIndex(Math.max(previousSnapshot?.index ?? 0, chain[0]?.index ?? 0));
    await this.#log.journal.deleteArchiveRange(first, snapshot.index, new Set(chain.map(({ index }) => index)));
  }

  /**
   * Deletes the copies that the newest trimmed snapshot has replaced. A later snapshot is not sufficient, because a
   * restart, a new node and a restore can all start at the log's base (rule J13).
   */
  async #deleteCompactedEntries({ snapshot, entries }: JournalHistory, holds: readonly HoldsEntry[]): Promise<void> {
    for (let ref = snapshot?.lastPart; ref !== undefined;) {
      const copy = await this.#log.journal.read(ref.index);
      const record = copy?.hash === ref.hash ? decodeArchiveRecord(copy.payload) : null;
      if (record?.what !== 'snapshot') return;
      if (ref.index <= this.#log.durableBase) {
        // Copies that precede the journal belong to a previous cluster, and `findAbandonedJournal` needs them.
        const [first, end] = [entries[0]?.index ?? emptyLog.index, asIndex(record.through + 1)];
        return this.#log.journal.deleteArchiveRange(first, end, new Set(holds.map(({ index }) => index)));
      }
      ref = record.previousSnapshot;
    }
  }

  createPayloadReader(): PayloadReader {
    return createPayloadReader((ref) => this.#fetcher.fetch(ref));
  }

  /**
   * Returns the stored entries through `target` for a backup, including `holds` entries, and the trimmed entries that a
   * restore to an earlier point needs. Rejects with `unavailable` if part of the current journal cannot be fetched.
   */
  async readStoredEntries(target: ArchiveState): Promise<readonly Entry[]> {
    await this.loadThrough(target);
    const fetchEntry = (ref: EntryRef): Promise<Entry> => this.#fetcher.fetch(ref);
    // Loading a newer snapshot of the holds deletes the older copies, so start from the newest loaded entry.
    const [newestRef, { snapshot }] = [this.#newestRef ?? target.newest, this.#history];
    const { entries, holdsEntries } = await readJournalChain(await fetchEntry(newestRef), fetchEntry);
    const baseIndex = this.#log.durableBase;
    if (snapshot === null || snapshot.lastPart.index <= baseIndex) return [...entries, ...holdsEntries];
    // If some of these are unavailable, only such a restore is affected, and it reports the loss.
    const { links } = await readMainChain(snapshot.lastPart, (ref) => fetchEntry(ref).catch(() => null), baseIndex);
    const lastIndex = Math.min(snapshot.through, this.#log.base?.position.index ?? 0);
    return [...links.filter(({ index }) => index <= lastIndex), ...entries, ...holdsEntries];
  }

  /**
   * Returns a previous cluster's journal that is still on this disk but that the current journal does not continue, as
   * after a recovery by Quorate 0.6.0 or older. Returns null if there is none.
   */
  async findAbandonedJournal(): Promise<JournalChain | null> {
    const [firstEntry] = this.entries;
    if (firstEntry?.what !== 'begin' || this.entries.some(({ what }) => what === 'taken-over')) return null;
    const index = await this.#log.journal.findNewestArchiveIndex(firstEntry.index);
    const newestEntry = index === null ? null : await this.#log.journal.read(index);
    if (newestEntry === null || decodeArchiveRecord(newestEntry.payload).epoch === firstEntry.epoch) return null;
    return readJournalChain(newestEntry, (ref) => this.#log.journal.read(ref.index));
  }

  /** Handles an entry from a peer. */
  receive(entry: Entry): void {
    this.#fetcher.receive(entry);
  }
}

/**
 * Returns the settings for a file that starts at the entry `firstIndex`, taken from the newest `archive` entry before
 * it. Every node that has applied `firstIndex` therefore has the settings, and no later entry changes them (rule J1 in
 * docs/protocol.md).
 */
export function findArchiveSettings(entries: readonly JournalEntry[], firstIndex: LogIndex): ArchiveSettings | null {
  return (entries.findLast(({ index }) => index < firstIndex) ?? entries[0])?.settings ?? null;
}

/** The archive's journal consists of all `archive` entries of this cluster, including trimmed ones. */
import { type ArchiveState, emptyLog, type Entry, type LogIndex, type EntryRef } from '../../raft/types.ts';
import { type ArchiveRecord, type ArchiveSettings, decodeArchiveRecord, type Hold } from './archive-record.ts';
import { JournalEntryFetcher, type JournalEntryFetcherOptions } from './journal-entry-fetcher.ts';
import { walkHashChain } from './hash-chain.ts';
import { replayHolds, type HoldsEntry } from './hold-list.ts';
import { type JournalChain, readJournalChain } from './journal-chain.ts';

export type JournalEntry = ArchiveRecord & { readonly index: LogIndex };

/** The heads of the journal's two hash chains: `previous` for files, and `holds` for legal holds. */
export type JournalLinks = Pick<ArchiveRecord, 'previous' | 'holds'>;

const noEntry: EntryRef = { index: emptyLog.index, hash: emptyLog.hash };

export class ArchiveJournal {
  readonly #log: JournalEntryFetcherOptions['log'];
  readonly #fetcher: JournalEntryFetcher;
  /** In log order and without gaps. `holds` entries are kept separately. */
  #entries: readonly JournalEntry[] = [];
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

  /** The entries loaded so far, except `holds` entries. */
  get entries(): readonly JournalEntry[] {
    return this.#entries;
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
    return this.#entries;
  }

  async #load({ newest }: ArchiveState): Promise<void> {
    const record = await this.#readRecord(newest);
    const isHoldsEntry = record.what === 'holds';
    const previous = isHoldsEntry ? record.previous : newest;
    const holdsHead = isHoldsEntry ? newest : record.holds;
    const entries = await this.#readChain(previous, this.#entries, (entry) => entry.previous);
    const holdsEntries = await this.#readChain(holdsHead, this.#holdsEntries, (entry) => entry.holds);
    await this.#deleteObsoleteCopies(entries, holdsEntries);
    this.#entries = entries;
    if (holdsEntries !== this.#holdsEntries) this.#holds = replayHolds(holdsEntries);
    this.#holdsEntries = holdsEntries;
    this.#links = { previous, ...(holdsHead === undefined ? {} : { holds: holdsHead }) };
    this.#newestRef = newest;
  }

  async #readRecord(ref: EntryRef): Promise<JournalEntry> {
    return { ...decodeArchiveRecord((await this.#fetcher.fetch(ref)).payload), index: ref.index };
  }

  /**
   * Returns a hash chain from its start through `last`. A new chain starts at each snapshot of the holds, and when a
   * previous cluster's journal could not be inherited.
   */
  async #readChain<Link extends JournalEntry>(
    last: EntryRef | undefined,
    loadedLinks: readonly Link[],
    getPrevious: (entry: Link) => EntryRef | undefined,
  ): Promise<readonly Link[]> {
    const { links, stoppedAt } = await walkHashChain(last, {
      read: (ref) => this.#readRecord(ref) as Promise<Link>,
      getPrevious,
      isKnown: ({ index }) => index === loadedLinks.at(-1)?.index,
    });
    if (stoppedAt === null) return links;
    return links.length === 0 ? loadedLinks : [...loadedLinks, ...links];
  }

  /** Deletes the copies of `holds` entries that the newest snapshot has superseded. */
  async #deleteObsoleteCopies(entries: readonly JournalEntry[], [snapshot]: readonly HoldsEntry[]): Promise<void> {
    const [previousSnapshot] = this.#holdsEntries;
    if (snapshot === undefined || snapshot.index === previousSnapshot?.index) return;
    const retainedIndexes = new Set(entries.map(({ index }) => index));
    // Copies that precede the journal belong to a previous cluster, and `findAbandonedJournal` needs them.
    await this.#log.journal.deleteArchiveRange(
      previousSnapshot?.index ?? entries[0]?.index ?? emptyLog.index,
      snapshot.index,
      retainedIndexes,
    );
  }

  /** Returns the exact payload bytes of `entries`. */
  async readPayloads(): Promise<readonly Uint8Array[]> {
    const { links } = await walkHashChain(this.#links.previous, {
      read: (ref) => this.#fetcher.fetch(ref),
      getPrevious: ({ payload }) => decodeArchiveRecord(payload).previous,
    });
    return links.map(({ payload }) => payload);
  }

  /**
   * Returns the stored entries through `target`, including `holds` entries. Rejects with `unavailable` if an entry
   * cannot be fetched.
   */
  async readChain(target: ArchiveState): Promise<JournalChain> {
    await this.loadThrough(target);
    // Loading a newer snapshot of the holds deletes the older copies, so start from the newest loaded entry.
    return readJournalChain(await this.#fetcher.fetch(this.#newestRef ?? target.newest), (ref) =>
      this.#fetcher.fetch(ref),
    );
  }

  /**
   * Returns a previous cluster's journal that is still on this disk but that the current journal does not continue, as
   * after a recovery by Quorate 0.6.0 or older. Returns null if there is none.
   */
  async findAbandonedJournal(): Promise<JournalChain | null> {
    const [firstEntry] = this.#entries;
    if (firstEntry?.what !== 'begin' || this.#entries.some(({ what }) => what === 'taken-over')) return null;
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

/** The journal of the archive: every `archive` entry of this cluster, also those that the log has trimmed. */
import { type ArchiveState, emptyLog, type Entry, type LogIndex, type EntryRef } from '../../raft/types.ts';
import { type ArchiveRecord, type ArchiveSettings, decodeArchive, type Hold } from './archive-record.ts';
import { EntryCopies, type EntryCopiesOptions } from './entry-copies.ts';
import { walkHashChain } from './hash-chain.ts';
import { holdsOf, type HoldsEntry } from './hold-list.ts';
import { type JournalChain, readJournalChain } from './journal-chain.ts';

export type JournalEntry = ArchiveRecord & { readonly index: LogIndex };

/** The newest `archive` entries of both chains. */
export type JournalLinks = Pick<ArchiveRecord, 'previous' | 'holds'>;

const nothing: EntryRef = { index: emptyLog.index, hash: emptyLog.hash };

export class Journal {
  readonly #log: EntryCopiesOptions['log'];
  readonly #copies: EntryCopies;
  /** Ascending, without a gap. Those of holds are apart. */
  #entries: readonly JournalEntry[] = [];
  /** The newest one with all holds, and the changes after it. */
  #holdsEntries: readonly HoldsEntry[] = [];
  #holds: readonly Hold[] = [];
  #links: JournalLinks = { previous: nothing };
  #newest: ArchiveState['newest'] | null = null;
  #reading: Promise<void> | null = null;

  constructor(options: EntryCopiesOptions) {
    this.#log = options.log;
    this.#copies = new EntryCopies('archive', options);
  }

  /** All entries up to the one that `upTo` read last, without those of holds. */
  get entries(): readonly JournalEntry[] {
    return this.#entries;
  }
  /** What is held by then, the oldest hold first. */
  get holds(): readonly Hold[] {
    return this.#holds;
  }
  /** The entries that these holds come from. */
  get holdsEntries(): readonly HoldsEntry[] {
    return this.#holdsEntries;
  }
  /** What the next entry names. */
  get links(): JournalLinks {
    return this.#links;
  }

  has({ newest }: ArchiveState): boolean {
    return this.#newest?.index === newest.index;
  }

  /** The entries up to this fact. Rejects with `unavailable` while no node that is connected has a part that is missing here. */
  async upTo(fact: ArchiveState): Promise<readonly JournalEntry[]> {
    while (!this.has(fact) && (this.#newest?.index ?? 0) < fact.newest.index) {
      this.#reading ??= this.#read(fact).finally(() => (this.#reading = null));
      await this.#reading;
    }
    return this.#entries;
  }

  async #read({ newest }: ArchiveState): Promise<void> {
    const record = await this.#recordAt(newest);
    const isOfHolds = record.what === 'holds';
    const previous = isOfHolds ? record.previous : newest;
    const holds = isOfHolds ? newest : record.holds;
    const entries = await this.#follow(previous, this.#entries, (entry) => entry.previous);
    const holdsEntries = await this.#follow(holds, this.#holdsEntries, (entry) => entry.holds);
    await this.#forget(entries, holdsEntries);
    this.#entries = entries;
    if (holdsEntries !== this.#holdsEntries) this.#holds = holdsOf(holdsEntries);
    this.#holdsEntries = holdsEntries;
    this.#links = { previous, ...(holds === undefined ? {} : { holds }) };
    this.#newest = newest;
  }

  async #recordAt(at: EntryRef): Promise<JournalEntry> {
    return { ...decodeArchive((await this.#copies.find(at)).payload), index: at.index };
  }

  /** The entries from the beginning of a chain up to `last`. A list of all holds begins a new chain, as does a journal that could not be inherited. */
  async #follow<One extends JournalEntry>(
    last: EntryRef | undefined,
    known: readonly One[],
    before: (entry: One) => EntryRef | undefined,
  ): Promise<readonly One[]> {
    const { links, stoppedAt } = await walkHashChain(last, {
      read: (at) => this.#recordAt(at) as Promise<One>,
      previous: before,
      isKnown: ({ index }) => index === known.at(-1)?.index,
    });
    if (stoppedAt === null) return links;
    return links.length === 0 ? known : [...known, ...links];
  }

  /** Deletes the copies of what stands before the newest list of all holds, and is no part of the journal any more. */
  async #forget(entries: readonly JournalEntry[], [first]: readonly HoldsEntry[]): Promise<void> {
    const [before] = this.#holdsEntries;
    if (first === undefined || first.index === before?.index) return;
    const kept = new Set(entries.map(({ index }) => index));
    // Copies before the journal are those of a previous cluster, which `abandoned` needs.
    await this.#log.journal.deleteArchiveRange(before?.index ?? entries[0]?.index ?? emptyLog.index, first.index, kept);
  }

  /** The payloads of `entries`, byte for byte. */
  async payloads(): Promise<readonly Uint8Array[]> {
    const { links } = await walkHashChain(this.#links.previous, {
      read: (at) => this.#copies.find(at),
      previous: ({ payload }) => decodeArchive(payload).previous,
    });
    return links.map(({ payload }) => payload);
  }

  /** The stored entries of the journal up to this fact, including those of holds. Rejects as `upTo` does. */
  async chain(fact: ArchiveState): Promise<JournalChain> {
    await this.upTo(fact);
    // A newer list of holds deletes the copies of older ones, so use the newest entry that was read.
    return readJournalChain(await this.#copies.find(this.#newest ?? fact.newest), (named) => this.#copies.find(named));
  }

  /**
   * The journal of a previous cluster that this disk still has and that the current journal does not continue, as after a recovery by
   * Quorate 0.6.0 or older. Returns null if there is none.
   */
  async abandoned(): Promise<JournalChain | null> {
    const [first] = this.#entries;
    if (first?.what !== 'begin' || this.#entries.some(({ what }) => what === 'taken-over')) return null;
    const index = await this.#log.journal.findNewestArchiveIndex(first.index);
    const newest = index === null ? null : await this.#log.journal.read(index);
    if (newest === null || decodeArchive(newest.payload).epoch === first.epoch) return null;
    return readJournalChain(newest, (named) => this.#log.journal.read(named.index));
  }

  /** An entry from another node. */
  receive(entry: Entry): void {
    this.#copies.receive(entry);
  }
}

/**
 * The settings for a file that begins with the entry `first`: those of the newest `archive` entry before it. So every node that has
 * applied the file's first entry knows them, and no later entry changes them (rule J1).
 */
export function settingsAt(entries: readonly JournalEntry[], first: LogIndex): ArchiveSettings | null {
  return (entries.findLast(({ index }) => index < first) ?? entries[0])?.settings ?? null;
}

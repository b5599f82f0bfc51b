/**
 * All tombstone entries (kind `erase`) of this cluster, including trimmed ones. They form a hash chain whose head is
 * recorded in the log metadata.
 */
import { emptyLog, type Entry, type TombstoneState } from '../../raft/types.ts';
import type { BlockLog } from './block-log.ts';
import { JournalEntryFetcher, type JournalEntryFetcherOptions } from './journal-entry-fetcher.ts';
import { decodeTombstoneRecord, toTombstoneState, type TombstonePart } from './tombstone-record.ts';
import type { HardState } from './hard-state.ts';
import { walkHashChain } from './hash-chain.ts';

export class TombstoneJournal {
  readonly #fetcher: JournalEntryFetcher;
  #parts: readonly TombstonePart[] = [];
  #activeLoad: Promise<void> | null = null;

  constructor(options: JournalEntryFetcherOptions) {
    this.#fetcher = new JournalEntryFetcher('erase', options);
  }

  /** The entries loaded so far, in log order and without gaps. */
  get entries(): readonly TombstonePart[] {
    return this.#parts;
  }

  hasLoaded({ newest }: TombstoneState): boolean {
    return (this.#parts.at(-1)?.index ?? emptyLog.index) >= newest.index;
  }

  /**
   * Loads and returns the entries through at least `target`. Rejects with `unavailable` if an entry is missing locally
   * and no connected node has it.
   */
  async loadThrough(target: TombstoneState): Promise<readonly TombstonePart[]> {
    while (!this.hasLoaded(target)) {
      this.#activeLoad ??= this.#load(target).finally(() => (this.#activeLoad = null));
      await this.#activeLoad;
    }
    return this.#parts;
  }

  async #load({ newest }: TombstoneState): Promise<void> {
    const lastLoadedIndex = this.#parts.at(-1)?.index ?? emptyLog.index;
    const { links, stoppedAt } = await walkHashChain<TombstonePart>(newest, {
      read: async (ref) => ({ ...decodeTombstoneRecord((await this.#fetcher.fetch(ref)).payload), ...ref }),
      getPrevious: (part) => part.previous,
      isKnown: ({ index }) => index <= lastLoadedIndex,
    });
    // A restored cluster starts a new chain, which repeats all deletions of the old cluster.
    this.#parts = stoppedAt === null ? links : [...this.#parts, ...links];
  }

  receive(entry: Entry): void {
    this.#fetcher.receive(entry);
  }
}

/**
 * Returns the newest `erase` entry above the base that the hard state shows to be committed, or null. After a restart,
 * this lets the node hide the deleted traces before it has reapplied the entry.
 */
export async function findNewestTombstone(log: BlockLog, state: HardState | null): Promise<TombstoneState | null> {
  // A log that has lost its durable tail may contain different entries at the committed indexes.
  if (state === null || log.base === null || !(await log.contains(state.promised))) return null;
  for (const index of (await log.journal.listTombstoneIndexes(state.commit)).toReversed()) {
    if (index <= log.base.position.index) return null;
    const entry = index > log.last.index ? null : await log.readStoredEntry(index).catch(() => null);
    if (entry?.kind === 'erase') return toTombstoneState(entry);
  }
  return null;
}

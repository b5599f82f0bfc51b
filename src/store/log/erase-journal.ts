/**
 * Every `erase` entry of this cluster, also those that the log has trimmed. The newest one is a fact of the log, and each names the one before
 * it by its hash.
 */
import { emptyLog, type Entry, type TombstoneState } from '../../raft/types.ts';
import type { BlockLog } from './block-log.ts';
import { EntryCopies, type EntryCopiesOptions } from './entry-copies.ts';
import { decodeErase, erasedFactOf, type ErasePart } from './erase-record.ts';
import type { HardState } from './hard-state.ts';
import { walkHashChain } from './hash-chain.ts';

export class EraseJournal {
  readonly #copies: EntryCopies;
  #parts: readonly ErasePart[] = [];
  #reading: Promise<void> | null = null;

  constructor(options: EntryCopiesOptions) {
    this.#copies = new EntryCopies('erase', options);
  }

  /** Those up to the one that `upTo` read last, ascending, without a gap. */
  get entries(): readonly ErasePart[] {
    return this.#parts;
  }

  has({ newest }: TombstoneState): boolean {
    return (this.#parts.at(-1)?.index ?? emptyLog.index) >= newest.index;
  }

  /** The entries up to this fact, or more. Rejects with `unavailable` while no node that is connected has a part that is missing here. */
  async upTo(fact: TombstoneState): Promise<readonly ErasePart[]> {
    while (!this.has(fact)) {
      this.#reading ??= this.#read(fact).finally(() => (this.#reading = null));
      await this.#reading;
    }
    return this.#parts;
  }

  async #read({ newest }: TombstoneState): Promise<void> {
    const known = this.#parts.at(-1)?.index ?? emptyLog.index;
    const { links, stoppedAt } = await walkHashChain<ErasePart>(newest, {
      read: async (at) => ({ ...decodeErase((await this.#copies.find(at)).payload), ...at }),
      previous: (part) => part.previous,
      isKnown: ({ index }) => index <= known,
    });
    // The journal of a restored cluster begins anew, with all deletions of the old one.
    this.#parts = stoppedAt === null ? links : [...this.#parts, ...links];
  }

  receive(entry: Entry): void {
    this.#copies.receive(entry);
  }
}

/**
 * The newest `erase` entry above the base that this disk knows to be committed; null: none. The node may have to apply it again after a start, and
 * hides its traces already.
 */
export async function newestErased(log: BlockLog, state: HardState | null): Promise<TombstoneState | null> {
  // A log that has lost what it promised may have other entries in their places.
  if (state === null || log.base === null || !(await log.holds(state.promised))) return null;
  for (const index of (await log.journal.listEraseIndexes(state.commit)).toReversed()) {
    if (index <= log.base.position.index) return null;
    const entry = index > log.last.index ? null : await log.readStored(index).catch(() => null);
    if (entry?.kind === 'erase') return erasedFactOf(entry);
  }
  return null;
}

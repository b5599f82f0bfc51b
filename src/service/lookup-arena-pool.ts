/**
 * Opens packs for lookups. A lookup decodes about a megabyte of data, which is rarely needed again. On the heap, that
 * would cause a full garbage collection every few lookups, so lookups borrow arenas from a pool, and fall back to the
 * heap when it is empty.
 */
import type { LogIndex } from '../raft/types.ts';
import { Arena } from '../store/packs/arena.ts';
import type { Pack } from '../store/packs/pack.ts';

type OpenPack = (index: LogIndex, arena?: Arena) => Promise<Pack | null>;

const arenaCount = 4;

export class LookupArenaPool {
  readonly #idleArenas = Array.from({ length: arenaCount }, () => new Arena());

  /** Runs one lookup, which must open its blocks in log order. Its packs are valid until `lookUp` settles. */
  async run<Result>(openPack: OpenPack, lookUp: (open: OpenPack) => Promise<Result>): Promise<Result> {
    const borrowedArenas: Arena[] = [];
    const openNext = async (index: LogIndex, previous: Pack | null): Promise<Pack | null> => {
      // Packs in an arena are not cached, and the blocks of a trace are usually in the same pack.
      if (previous !== null && index >= previous.first && index <= previous.last) return previous;
      const arena = this.#idleArenas.pop();
      if (arena !== undefined) borrowedArenas.push(arena);
      const pack = await openPack(index, arena);
      if (pack === null && arena !== undefined) this.#idleArenas.push(...borrowedArenas.splice(-1));
      return pack;
    };
    let lastOpened: Promise<Pack | null> = Promise.resolve(null);
    try {
      return await lookUp((index) => (lastOpened = lastOpened.then((previous) => openNext(index, previous))));
    } finally {
      // A failed lookup can leave reads in progress that still use their arenas, so wait for those reads.
      const release = (): void => void this.#idleArenas.push(...borrowedArenas);
      void lastOpened.then(release, release);
    }
  }
}

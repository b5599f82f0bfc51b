/**
 * The open packs of a node, managed with the 2Q algorithm (Johnson and Shasha, 1994). A pack enters the main LRU
 * only if it is requested again after it has left a short probationary queue. A scan therefore does not evict hot
 * packs, and its own packs are collected in V8's young generation instead of causing full garbage collections.
 */
import { limits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { EntryRange } from './pack-format.ts';
import type { Pack } from './pack.ts';

const maxProbationaryPacks = 4;
/** The size of 2Q's ghost queue: about as many keys as the cache holds packs. */
const maxRecentKeys = 24;
/** Bounds the number of cached packs, because each one also has objects that `memoryBytes` does not count. */
const minPackBytes = 256 * KiB;

const getWeight = ({ memoryBytes }: Pack): number => Math.max(minPackBytes, memoryBytes);

/** Keys are compared by identity. */
export class PackCache {
  readonly #probationaryPacks = new BoundedCache<EntryRange, Pack>(maxProbationaryPacks);
  readonly #recentKeys = new BoundedCache<EntryRange, true>(maxRecentKeys);
  /** The main LRU, ordered from least to most recently used. */
  readonly #reusedPacks = new Map<EntryRange, Pack>();

  get(key: EntryRange): Pack | undefined {
    const pack = this.#reusedPacks.get(key);
    if (pack === undefined) return this.#probationaryPacks.get(key);
    this.#reusedPacks.delete(key);
    this.#reusedPacks.set(key, pack);
    return pack;
  }

  add(key: EntryRange, pack: Pack): void {
    if (!this.#recentKeys.has(key)) {
      this.#recentKeys.set(key, true);
      this.#probationaryPacks.set(key, pack);
      return;
    }
    // Packs grow while they are read, so their sizes are summed again before each insertion.
    let bytes = 0;
    for (const cachedPack of this.#reusedPacks.values()) bytes += getWeight(cachedPack);
    for (const [cachedKey, cachedPack] of this.#reusedPacks) {
      if (bytes <= limits.packCacheBytesMax) break;
      this.#reusedPacks.delete(cachedKey);
      bytes -= getWeight(cachedPack);
    }
    this.#reusedPacks.set(key, pack);
  }

  delete(key: EntryRange): void {
    this.#probationaryPacks.delete(key);
    this.#reusedPacks.delete(key);
  }
}

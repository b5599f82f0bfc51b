/**
 * The open packs of a node, managed with the 2Q algorithm (Johnson and Shasha, 1994). A pack is kept for long only if it is
 * needed again after it has left a short queue of new packs. A scan therefore does not evict the packs in frequent use,
 * and its own packs die in the young generation. Otherwise their buffers would cause full garbage collections.
 */
import { limits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { EntryRange } from './pack-format.ts';
import type { Pack } from './pack.ts';

const newPackCount = 4;
/** About as many packs as the cache holds. */
const rememberedKeyCount = 24;
/** Bounds the number of cached packs, because each one also has objects that `memoryBytes` does not count. */
const minPackBytes = 256 * KiB;

const getWeight = ({ memoryBytes }: Pack): number => Math.max(minPackBytes, memoryBytes);

/** Keys are compared by identity. */
export class PackCache {
  readonly #newPacks = new BoundedCache<EntryRange, Pack>(newPackCount);
  readonly #recentKeys = new BoundedCache<EntryRange, true>(rememberedKeyCount);
  /** Ordered from least to most recently used. */
  readonly #reusedPacks = new Map<EntryRange, Pack>();

  get(key: EntryRange): Pack | undefined {
    const pack = this.#reusedPacks.get(key);
    if (pack === undefined) return this.#newPacks.get(key);
    this.#reusedPacks.delete(key);
    this.#reusedPacks.set(key, pack);
    return pack;
  }

  add(key: EntryRange, pack: Pack): void {
    if (!this.#recentKeys.has(key)) {
      this.#recentKeys.set(key, true);
      this.#newPacks.set(key, pack);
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
    this.#newPacks.delete(key);
    this.#reusedPacks.delete(key);
  }
}

/**
 * An LRU cache that is bounded by the total weight of its entries. Each entry weighs 1 by default, which bounds their
 * number. `peek` and `has` do not count as a use, so a cache that is read only through them evicts in FIFO order.
 */
export class BoundedCache<Key, Value> {
  readonly #capacity: number;
  /** A `Map` iterates in insertion order, so the least recently used entry comes first. */
  readonly #entries = new Map<Key, { readonly value: Value; readonly weight: number }>();
  #totalWeight = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  has(key: Key): boolean {
    return this.#entries.has(key);
  }

  peek(key: Key): Value | undefined {
    return this.#entries.get(key)?.value;
  }

  get(key: Key): Value | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return entry.value;
  }

  getOrCreate(key: Key, create: () => Value): Value {
    if (this.has(key)) return this.get(key) as Value;
    const value = create();
    this.set(key, value);
    return value;
  }

  /** Evicts older entries to make room. Keeps the new entry even if it alone exceeds the capacity. */
  set(key: Key, value: Value, weight = 1): void {
    this.delete(key);
    this.#totalWeight += weight;
    for (const oldest of this.#entries.keys()) {
      if (this.#totalWeight <= this.#capacity) break;
      this.delete(oldest);
    }
    this.#entries.set(key, { value, weight });
  }

  delete(key: Key): void {
    this.#totalWeight -= this.#entries.get(key)?.weight ?? 0;
    this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
    this.#totalWeight = 0;
  }
}

/** The priority queue of a best-first search. The highest `boundNs` comes first, then the lowest `tieBreaker`. */

export interface BoundedItem {
  /** An upper bound on the item's start times, in ns since the Unix epoch. */
  readonly boundNs: bigint;
  readonly tieBreaker: string;
}

export class BestFirstQueue<Item extends BoundedItem> {
  /** A binary heap. The children of item n are at 2n + 1 and 2n + 2. */
  readonly #items: Item[] = [];

  get first(): Item | undefined {
    return this.#items[0];
  }

  get items(): readonly Item[] {
    return this.#items;
  }

  push(item: Item): void {
    const items = this.#items;
    let position = items.push(item) - 1;
    while (position > 0) {
      const parent = (position - 1) >>> 1;
      if (!isBefore(item, items[parent] as Item)) break;
      items[position] = items[parent] as Item;
      position = parent;
    }
    items[position] = item;
  }

  pop(): Item | undefined {
    const items = this.#items;
    const first = items[0];
    const last = items.pop();
    if (last === undefined || items.length === 0) return first;
    let position = 0;
    for (;;) {
      let child = 2 * position + 1;
      if (child >= items.length) break;
      if (child + 1 < items.length && isBefore(items[child + 1] as Item, items[child] as Item)) child += 1;
      if (!isBefore(items[child] as Item, last)) break;
      items[position] = items[child] as Item;
      position = child;
    }
    items[position] = last;
    return first;
  }
}

function isBefore(a: BoundedItem, b: BoundedItem): boolean {
  return a.boundNs === b.boundNs ? a.tieBreaker < b.tieBreaker : a.boundNs > b.boundNs;
}

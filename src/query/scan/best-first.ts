/** A queue that gives the item with the highest bound first; of equal bounds, the one with the lowest order. */

export interface Bounded {
  /** ns since the Unix epoch. */
  readonly boundNs: bigint;
  readonly order: string;
}

export class BestFirst<Item extends Bounded> {
  /** A binary heap: no item comes after its children, which stand at 2n + 1 and 2n + 2. */
  readonly #items: Item[] = [];

  get first(): Item | undefined {
    return this.#items[0];
  }

  get items(): readonly Item[] {
    return this.#items;
  }

  push(item: Item): void {
    const items = this.#items;
    let at = items.push(item) - 1;
    while (at > 0) {
      const parent = (at - 1) >>> 1;
      if (!isBefore(item, items[parent] as Item)) break;
      items[at] = items[parent] as Item;
      at = parent;
    }
    items[at] = item;
  }

  pop(): Item | undefined {
    const items = this.#items;
    const first = items[0];
    const last = items.pop();
    if (last === undefined || items.length === 0) return first;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= items.length) break;
      if (child + 1 < items.length && isBefore(items[child + 1] as Item, items[child] as Item)) child += 1;
      if (!isBefore(items[child] as Item, last)) break;
      items[at] = items[child] as Item;
      at = child;
    }
    items[at] = last;
    return first;
  }
}

function isBefore(one: Bounded, other: Bounded): boolean {
  return one.boundNs === other.boundNs ? one.order < other.order : one.boundNs > other.boundNs;
}

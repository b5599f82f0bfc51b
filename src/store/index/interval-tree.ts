/** Finds the closed intervals that contain a point, in time logarithmic in their number. */

export interface Interval {
  readonly min: number;
  readonly max: number;
}

/** An augmented search tree, stored implicitly: the root of a range of the sorted intervals is its middle element. */
export class IntervalTree<Item extends Interval> {
  readonly #items: readonly Item[];
  /** Per node: the highest `max` in its subtree. */
  readonly #subtreeMax: Float64Array;

  constructor(items: readonly Item[]) {
    this.#items = items.toSorted((a, b) => a.min - b.min);
    this.#subtreeMax = new Float64Array(items.length);
    this.#build(0, items.length);
  }

  #build(start: number, end: number): number {
    if (start >= end) return -Infinity;
    const node = (start + end) >>> 1;
    const { max } = this.#items[node] as Item;
    return (this.#subtreeMax[node] = Math.max(max, this.#build(start, node), this.#build(node + 1, end)));
  }

  /** Calls `predicate` for the intervals that contain the point, until it returns true. */
  some(point: number, predicate: (item: Item) => boolean, start = 0, end = this.#items.length): boolean {
    const node = (start + end) >>> 1;
    if (start >= end || (this.#subtreeMax[node] as number) < point) return false;
    const item = this.#items[node] as Item;
    if (item.min <= point && ((item.max >= point && predicate(item)) || this.some(point, predicate, node + 1, end)))
      return true;
    return this.some(point, predicate, start, node);
  }
}

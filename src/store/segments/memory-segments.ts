/** The segments of one log whose packs exist only in memory. They never overlap. */
import { overlaps } from '../packs/pack-catalog.ts';
import { type EntryRange, findFirstEndingAtOrAfter } from '../packs/pack-format.ts';
import type { Segment } from './segment.ts';

export class MemorySegments {
  /** In log order. */
  readonly #segments: Segment[] = [];

  /** Returns the first segment that ends at or after an entry, or null. */
  findNext(index: number): Segment | null {
    return this.#segments[findFirstEndingAtOrAfter(this.#segments, index)] ?? null;
  }

  listOverlapping(range: EntryRange): Segment[] {
    const start = findFirstEndingAtOrAfter(this.#segments, range.first);
    let end = start;
    while (end < this.#segments.length && overlaps(range, this.#segments[end] as Segment)) end += 1;
    return this.#segments.slice(start, end);
  }

  /** The segment must not overlap a listed one. */
  add(segment: Segment): void {
    this.#segments.splice(findFirstEndingAtOrAfter(this.#segments, segment.first), 0, segment);
  }

  /** The segment must be listed. */
  remove(segment: Segment): void {
    this.#segments.splice(findFirstEndingAtOrAfter(this.#segments, segment.first), 1);
  }
}

/**
 * Numbered sets of byte strings, for exact distinct counts. A value is stored once, with a linked list of the sets that
 * contain it, so one pass over the values counts any number of unions.
 */
import { ByteKeys } from '../../store/byte-keys.ts';
import { PagedArray } from '../../store/paged-array.ts';

/** The concatenated values of one set, and the length of each. */
export type ValueList = readonly [bytes: Uint8Array, lengths: readonly number[]];

const membershipsPerYield = 2_048;
const pair = new Uint32Array(2);
const pairBytes = new Uint8Array(pair.buffer);

export class DistinctValues {
  readonly #values = new ByteKeys();
  /** Per value. Many values are in only one set, and need nothing else. */
  readonly #firstSets = new PagedArray(Uint32Array);
  /** The further memberships, as pairs of a value and a set. */
  readonly #pairs = new ByteKeys();
  readonly #pairSets = new PagedArray(Uint32Array);
  /** The links, per value and per pair: the number of a pair plus one, or 0 at the end. */
  readonly #heads = new PagedArray(Uint32Array);
  readonly #nextPairs = new PagedArray(Uint32Array);

  get memoryBytes(): number {
    const valueBytes = this.#values.memoryBytes + this.#firstSets.memoryBytes + this.#heads.memoryBytes;
    return valueBytes + this.#pairs.memoryBytes + this.#pairSets.memoryBytes + this.#nextPairs.memoryBytes;
  }

  /** Returns false if the set already had the value. */
  add(set: number, bytes: Uint8Array, start: number, end: number): boolean {
    const valueCount = this.#values.size;
    const value = this.#values.add(bytes, start, end);
    if (value === valueCount) this.#firstSets.set(value, set);
    if (this.#firstSets.get(value) === set) return value === valueCount;
    pair[0] = value;
    pair[1] = set;
    const pairCount = this.#pairs.size;
    if (this.#pairs.add(pairBytes) < pairCount) return false;
    this.#pairSets.set(pairCount, set);
    this.#nextPairs.set(pairCount, this.#heads.get(value));
    this.#heads.set(value, pairCount + 1);
    return true;
  }

  /** Visits all sets of a value consecutively. Yields after each batch, including the last. */
  *#visit(visit: (value: number, set: number) => void): Generator<void, void, void> {
    for (let value = 0, count = 0; value < this.#values.size; value += 1)
      for (
        let set = this.#firstSets.get(value), link = this.#heads.get(value);
        ;
        link = this.#nextPairs.get(link - 1)
      ) {
        visit(value, set);
        if ((count += 1) % membershipsPerYield === 0) yield;
        if (link === 0) break;
        set = this.#pairSets.get(link - 1);
      }
    yield;
  }

  /** Returns the size of each union. `unionsBySet` lists the unions that include each set. */
  *countUnions(
    unionsBySet: ReadonlyMap<number, readonly number[]>,
    unionCount: number,
  ): Generator<void, Uint32Array, void> {
    const [counts, lastValues] = [new Uint32Array(unionCount), new Int32Array(unionCount).fill(-1)];
    yield* this.#visit((value, set) => {
      for (const union of unionsBySet.get(set) ?? []) {
        if (lastValues[union] !== value) counts[union] = (counts[union] as number) + 1;
        lastValues[union] = value;
      }
    });
    return counts;
  }

  /** Yields the contents in small batches. A set can occur in many of them. */
  *listBatches(): Generator<[set: number, values: ValueList][], void, void> {
    const batch = new Map<number, Buffer[]>();
    const visits = this.#visit((value, set) => {
      if (!batch.has(set)) batch.set(set, []);
      batch.get(set)?.push(this.#values.get(value));
    });
    while (visits.next().done !== true) {
      yield Array.from(batch, ([set, values]) => [set, [Buffer.concat(values), values.map(({ length }) => length)]]);
      batch.clear();
    }
  }
}

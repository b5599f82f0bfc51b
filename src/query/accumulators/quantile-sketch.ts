/**
 * A mergeable distribution of finite doubles. It keeps the values themselves while they are few, and then a log-linear
 * histogram with 64 buckets per power of two, whose quantiles are within 1% of the true value.
 *
 * A bucket includes its upper bound. Its number is the sign, exponent and first mantissa bits of that bound, so buckets
 * are integers in the order of their values, and 0 is the bucket of zero. Cells send them to gateways.
 */
import { limits } from '../../common/limits.ts';

const pageBits = 6;
const pageSize = 1 << pageBits;
/** The mantissa bits in the high word of a double that do not select the bucket. */
const droppedBits = 20 - pageBits;
const droppedMask = (1 << droppedBits) - 1;
const scratch = new DataView(new ArrayBuffer(8));

function toSketchBucket(value: number): number {
  scratch.setFloat64(0, value);
  const high = scratch.getInt32(0);
  if (high < 0) return -((high & 0x7fff_ffff) >> droppedBits) | 0;
  return (high >> droppedBits) + (((high & droppedMask) | scratch.getInt32(4)) === 0 ? 0 : 1);
}

export function getSketchBucketBound(bucket: number): number {
  scratch.setInt32(0, Math.min(0x7ff << pageBits, Math.abs(bucket)) << droppedBits);
  scratch.setInt32(4, 0);
  return Math.sign(bucket) * Math.min(Number.MAX_VALUE, scratch.getFloat64(0));
}

export type QuantileState = readonly [
  values: readonly number[],
  pages: readonly (readonly [page: number, counts: readonly number[]])[],
];

export class QuantileSketch {
  #values: number[] = [];
  /** The counts of the buckets, by power of two. Null while `#values` holds all values. */
  #pages: Map<number, number[]> | null = null;

  get isExact(): boolean {
    return this.#pages === null;
  }

  get retainedCount(): number {
    return this.#values.length + pageSize * (this.#pages?.size ?? 0);
  }

  add(value: number): void {
    if (this.#pages === null && this.#values.length < limits.exactPercentileValuesMax) this.#values.push(value);
    else this.#addEstimate(value, 1);
  }

  /** Makes the sketch inexact. */
  #addEstimate(value: number, count: number): void {
    const bucket = toSketchBucket(value);
    const counts = this.#getPage(bucket >> pageBits);
    counts[bucket & (pageSize - 1)] = (counts[bucket & (pageSize - 1)] as number) + count;
  }

  #getPage(page: number): number[] {
    if (this.#pages === null) {
      this.#pages = new Map();
      for (const value of this.#values) this.#addEstimate(value, 1);
      this.#values = [];
    }
    let counts = this.#pages.get(page);
    if (counts === undefined) this.#pages.set(page, (counts = emptyPage.slice()));
    return counts;
  }

  /** Shares its arrays with the sketch. */
  get state(): QuantileState {
    return [this.#values, [...(this.#pages ?? [])]];
  }

  merge([values, pages]: QuantileState): void {
    for (let i = 0; i < values.length; i += 1) this.add(values[i] as number);
    for (const [page, counts] of pages) {
      const sums = this.#getPage(page);
      for (let i = 0; i < pageSize; i += 1) sums[i] = (sums[i] as number) + (counts[i] as number);
    }
  }

  /** Visits the buckets in no particular order, and possibly more than once. */
  visitBuckets(visit: (bucket: number, count: number) => void): void {
    for (const value of this.#values) visit(toSketchBucket(value), 1);
    for (const [page, counts] of this.#pages ?? [])
      for (let i = 0; i < pageSize; i += 1) if (counts[i] !== 0) visit(page * pageSize + i, counts[i] as number);
  }

  /** Returns the value with a rank from 1 to the number of values, or the middle of its bucket. */
  select(rank: number): number {
    if (this.#pages === null) return new Float64Array(this.#values).toSorted()[rank - 1] as number;
    let remainingRank = rank;
    for (const [page, counts] of [...this.#pages].toSorted(([a], [b]) => a - b))
      for (let i = 0; i < pageSize; i += 1) {
        remainingRank -= counts[i] as number;
        if (remainingRank > 0) continue;
        const bucket = page * pageSize + i;
        return bucket === 0 ? 0 : getSketchBucketBound(bucket - 1) / 2 + getSketchBucketBound(bucket) / 2;
      }
    throw new RangeError(`rank ${rank} exceeds the number of values`);
  }
}

const emptyPage: readonly number[] = Array.from({ length: pageSize }, () => 0);

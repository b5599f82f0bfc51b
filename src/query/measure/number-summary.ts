/** The count, sum, extremes and distribution of some finite numbers. Sums and extremes of integers are exact. */
import { getBucketUpperBoundNs } from '../../common/duration-buckets.ts';
import type { DurationHistogram } from '../../common/duration-histogram.ts';
import { FloatSum } from '../traceql/float-sum.ts';
import { QuantileSketch, type QuantileState } from './quantile-sketch.ts';

/** A bigint is an integer that a double may round. */
export type ExactNumber = number | bigint;

/** A string is the decimal form of a bigint. */
export type NumberState = readonly [
  spanCount: number,
  count: number,
  integerSum: number | string,
  floatSum: readonly number[] | null,
  min: number | string,
  max: number | string,
  distribution: QuantileState | null,
];

const encodeNumber = (value: ExactNumber): number | string => (typeof value === 'bigint' ? String(value) : value);
const decodeNumber = (value: number | string): ExactNumber => (typeof value === 'string' ? BigInt(value) : value);

export class NumberSummary {
  /** The number of spans that have a value. A span can have several. */
  spanCount = 0;
  count = 0;
  min: ExactNumber = Infinity;
  max: ExactNumber = -Infinity;
  readonly distribution: QuantileSketch | null;
  /** Always a safe integer. `#carry` takes over whatever would exceed that. */
  #integerSum = 0;
  #carry = 0n;
  /** Null while all values are integers. */
  #floatSum: FloatSum | null = null;

  constructor(hasDistribution: boolean) {
    this.distribution = hasDistribution ? new QuantileSketch() : null;
  }

  /** Adds the only value of a span. */
  add(value: number): void {
    this.spanCount += 1;
    this.count += 1;
    if (value < this.min) this.min = value;
    if (value > this.max) this.max = value;
    this.#addToSum(value);
    this.distribution?.add(value);
  }

  /** Adds the values of one span. */
  addAll(values: readonly ExactNumber[]): void {
    if (values.length > 0) this.spanCount += 1;
    this.count += values.length;
    for (const value of values) {
      this.#extend(value, value);
      this.#addToSum(value);
      this.distribution?.add(Number(value));
    }
  }

  /** Adds durations from rollups. Afterward, only the percentiles are meaningful. */
  addHistogram({ buckets, counts, longestNs }: DurationHistogram): void {
    this.#extend(0, longestNs);
    for (let i = 0; i < buckets.length; i += 1) {
      const [bucket, count] = [buckets[i] as number, counts[i] as number];
      const middleNs = bucket === 0 ? 0 : (getBucketUpperBoundNs(bucket - 1) + getBucketUpperBoundNs(bucket)) / 2;
      this.distribution?.addEstimate(middleNs, count);
      this.spanCount += count;
      this.count += count;
    }
  }

  #extend(min: ExactNumber, max: ExactNumber): void {
    if (min < this.min) this.min = min;
    if (max > this.max) this.max = max;
  }

  #addToSum(value: ExactNumber): void {
    if (typeof value === 'bigint') this.#carry += value;
    else if (!Number.isSafeInteger(value)) (this.#floatSum ??= new FloatSum()).add(value);
    else if (Math.abs(this.#integerSum + value) <= Number.MAX_SAFE_INTEGER) this.#integerSum += value;
    else {
      this.#carry += BigInt(this.#integerSum);
      this.#integerSum = value;
    }
  }

  get #integerTotal(): ExactNumber {
    return this.#carry === 0n ? this.#integerSum : this.#carry + BigInt(this.#integerSum);
  }

  get state(): NumberState {
    return [
      this.spanCount,
      this.count,
      encodeNumber(this.#integerTotal),
      this.#floatSum?.parts ?? null,
      encodeNumber(this.min),
      encodeNumber(this.max),
      this.distribution?.state ?? null,
    ];
  }

  merge([spanCount, count, integerSum, floatSum, min, max, distribution]: NumberState): void {
    this.spanCount += spanCount;
    this.count += count;
    this.#addToSum(decodeNumber(integerSum));
    if (floatSum !== null) (this.#floatSum ??= new FloatSum()).merge(floatSum);
    this.#extend(decodeNumber(min), decodeNumber(max));
    if (distribution !== null) this.distribution?.merge(distribution);
  }

  get sum(): ExactNumber {
    return this.#floatSum === null ? this.#integerTotal : this.#floatSum.total + Number(this.#integerTotal);
  }

  get mean(): number {
    return (this.#floatSum?.getMean(this.count) ?? 0) + Number(this.#integerTotal) / this.count;
  }

  /** The distribution holds doubles, so it rounds larger integers. */
  get hasExactPercentiles(): boolean {
    return this.distribution?.isExact === true && typeof this.min === 'number' && typeof this.max === 'number';
  }

  /** Uses the nearest-rank method. The summary must have a distribution and a value. */
  computePercentile(percent: number): number {
    // A percentage has at most four decimals, so this avoids a rounding error in the rank.
    const rank = Math.max(1, Math.ceil((Math.round(percent * 1e4) * this.count) / 1e6));
    const value = (this.distribution as QuantileSketch).select(rank);
    // A bucket of small integers holds only its upper bound.
    const estimate = this.#floatSum === null ? Math.round(value) : value;
    return Math.min(Number(this.max), Math.max(Number(this.min), estimate));
  }
}

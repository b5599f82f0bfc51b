/** The count, sum, extremes and distribution of some finite numbers. Sums of integers and decimals are exact. */
import {
  addDecimals,
  type Decimal,
  divideDecimal,
  fitsDouble,
  formatDecimal,
  parseDecimalText,
  toNearestDouble,
} from '../../common/decimal.ts';
import { FloatSum } from '../traceql/float-sum.ts';
import { DecimalSum } from './decimal-sum.ts';
import { QuantileSketch, type QuantileState } from './quantile-sketch.ts';

/** A bigint is an integer that a double may round. */
export type ExactNumber = number | bigint;

/** A `Decimal` has too many digits for a double, and `rounded` replaces one that has too many even for that. */
export type Amount = ExactNumber | Decimal | { readonly rounded: number };

/**
 * A string is the decimal form of a bigint. `floatSum` is the sum of all values that are not integers. If there
 * are any, the optional fields follow: the same sum if it is exact, and whether an extreme may be rounded.
 */
export type NumberState = readonly [
  spanCount: number,
  count: number,
  integerSum: number | string,
  floatSum: readonly number[] | null,
  min: number | string,
  max: number | string,
  distribution: QuantileState | null,
  decimalSum?: string | null,
  hasRoundedValues?: boolean,
];

const encodeNumber = (value: ExactNumber): number | string => (typeof value === 'bigint' ? String(value) : value);
const decodeNumber = (value: number | string): ExactNumber => (typeof value === 'string' ? BigInt(value) : value);

export class NumberSummary {
  /** The number of spans that have a value. A span can have several. */
  spanCount = 0;
  count = 0;
  min: ExactNumber = Infinity;
  max: ExactNumber = -Infinity;
  /** Whether the extremes and the distribution have lost digits of a value. */
  hasRoundedValues = false;
  readonly distribution: QuantileSketch | null;
  /** Always a safe integer. `#carry` takes over whatever would exceed that. */
  #integerSum = 0;
  #carry = 0n;
  /** Null while all values are integers. */
  #decimalSum: DecimalSum | null = null;
  /** Null while the sum is exact. */
  #floatSum: FloatSum | null = null;

  constructor(hasDistribution: boolean) {
    this.distribution = hasDistribution ? new QuantileSketch() : null;
  }

  /** Adds the values of one span or, without `isNewSpan`, values that count toward no further span. */
  addAll(amounts: readonly Amount[], isNewSpan = true): void {
    if (amounts.length > 0 && isNewSpan) this.spanCount += 1;
    this.count += amounts.length;
    for (const amount of amounts) {
      const value = typeof amount === 'object' ? this.#addLongDecimal(amount) : amount;
      if (typeof amount !== 'object') this.#addToSum(value);
      this.#extend(value, value);
      this.distribution?.add(Number(value));
    }
  }

  /** Adds an amount to the sum, and returns the nearest double. */
  #addLongDecimal(amount: Exclude<Amount, ExactNumber>): number {
    this.#decimalSum ??= new DecimalSum();
    if ('rounded' in amount) (this.#floatSum ??= new FloatSum()).add(amount.rounded);
    else this.#decimalSum.add(amount);
    this.hasRoundedValues ||= 'rounded' in amount || !fitsDouble(amount);
    return 'rounded' in amount ? amount.rounded : toNearestDouble(amount);
  }

  #extend(min: ExactNumber, max: ExactNumber): void {
    if (min < this.min) this.min = min;
    if (max > this.max) this.max = max;
  }

  #addToSum(value: ExactNumber): void {
    if (typeof value === 'bigint') this.#carry += value;
    else if (!Number.isSafeInteger(value)) this.#addFraction(value);
    else if (Math.abs(this.#integerSum + value) <= Number.MAX_SAFE_INTEGER) this.#integerSum += value;
    else {
      this.#carry += BigInt(this.#integerSum);
      this.#integerSum = value;
    }
  }

  #addFraction(value: number): void {
    if (!(this.#decimalSum ??= new DecimalSum()).tryAdd(value)) (this.#floatSum ??= new FloatSum()).add(value);
  }

  get #integerTotal(): ExactNumber {
    return this.#carry === 0n ? this.#integerSum : this.#carry + BigInt(this.#integerSum);
  }

  /** The sum of all values that are not in `#floatSum`. */
  get #decimalTotal(): Decimal {
    const integers = { units: BigInt(this.#integerTotal), scale: 0 };
    return this.#decimalSum === null ? integers : addDecimals(this.#decimalSum.total, integers);
  }

  get state(): NumberState {
    const { spanCount, count } = this;
    const [sum, min, max] = [encodeNumber(this.#integerTotal), encodeNumber(this.min), encodeNumber(this.max)];
    const distribution = this.distribution?.state ?? null;
    if (this.#decimalSum === null) return [spanCount, count, sum, null, min, max, distribution];
    const [fractions, { total }] = [new FloatSum(), this.#decimalSum];
    fractions.merge(this.#floatSum?.parts ?? []);
    fractions.add(toNearestDouble(total));
    const exactSum = this.#floatSum === null ? formatDecimal(total) : null;
    return [spanCount, count, sum, fractions.parts, min, max, distribution, exactSum, this.hasRoundedValues];
  }

  merge([spanCount, count, integerSum, floatSum, min, max, distribution, decimalSum, hasRounded]: NumberState): void {
    this.spanCount += spanCount;
    this.count += count;
    this.#addToSum(decodeNumber(integerSum));
    if (floatSum !== null) {
      const exactSum = typeof decimalSum === 'string' ? parseDecimalText(decimalSum) : null;
      this.#decimalSum ??= new DecimalSum();
      if (exactSum === null) (this.#floatSum ??= new FloatSum()).merge(floatSum);
      else this.#decimalSum.add(exactSum);
      this.hasRoundedValues ||= hasRounded === true;
    }
    this.#extend(decodeNumber(min), decodeNumber(max));
    if (distribution !== null) this.distribution?.merge(distribution);
  }

  get sum(): ExactNumber {
    if (this.#decimalSum === null) return this.#integerTotal;
    return (this.#floatSum?.total ?? 0) + toNearestDouble(this.#decimalTotal);
  }

  /** Whether `sum` has all digits. */
  get hasExactSum(): boolean {
    return this.#decimalSum === null || (this.#floatSum === null && fitsDouble(this.#decimalTotal));
  }

  get mean(): number {
    if (this.#decimalSum === null) return Number(this.#integerTotal) / this.count;
    return (this.#floatSum?.getMean(this.count) ?? 0) + divideDecimal(this.#decimalTotal, this.count);
  }

  /** Whether doubles hold all values without rounding. */
  get #fitsDoubles(): boolean {
    return !this.hasRoundedValues && typeof this.min === 'number' && typeof this.max === 'number';
  }

  /** Whether `mean` is the rounded quotient of an exact sum, and as precise as the values. */
  get hasExactMean(): boolean {
    return this.#floatSum === null && this.#fitsDoubles;
  }

  get hasExactPercentiles(): boolean {
    return this.distribution?.isExact === true && this.#fitsDoubles;
  }

  /** Uses the nearest-rank method. The summary must have a distribution and a value. */
  computePercentile(percent: number): number {
    // A percentage has at most four decimals, so this avoids a rounding error in the rank.
    const rank = Math.max(1, Math.ceil((Math.round(percent * 1e4) * this.count) / 1e6));
    const value = (this.distribution as QuantileSketch).select(rank);
    // A bucket of small integers holds only its upper bound.
    const estimate = this.#decimalSum === null ? Math.round(value) : value;
    return Math.min(Number(this.max), Math.max(Number(this.min), estimate));
  }
}

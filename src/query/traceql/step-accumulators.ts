/**
 * Accumulators for the spans of one series in one step. A query can hold a million of them, so each keeps only what
 * its metric function needs. As in PromQL, NaN makes a sum or mean NaN, and is a minimum or maximum only if there is no
 * other value. It has no bucket, so histograms and quantiles skip it.
 */
import { toCoarseBucket } from '../../common/duration-buckets.ts';
import { findScale, getPowerOfTen } from '../accumulators/decimal-sum.ts';
import type { Metric } from './ast.ts';
import { FloatSum } from './float-sum.ts';
import { infiniteBucket, toValueBucket, unitBucket, zeroBucket } from './value-buckets.ts';

/**
 * The durations of one or more spans, or their amounts (see `SummarizedAmount`). An accumulator reads only the properties
 * that its metric function needs.
 */
export interface DurationStats {
  readonly count: number;
  readonly sumNs: number;
  readonly shortestNs: number;
  readonly longestNs: number;
  /** Fine buckets (see `toFineBucket`) in any order, and the number of spans in each. */
  readonly buckets: ArrayLike<number>;
  readonly counts: ArrayLike<number>;
}

/**
 * The serialized form: [step index, count, sum, min, max], followed by pairs of an exponent k
 * and the number of values in (2^(k-1), 2^k].
 */
export type EncodedStep = readonly number[];
const encodedHeaderLength = 5;
const floatSumPartCount = 3;

/** Counts spans. Subclasses also measure them. */
export class StepAccumulator {
  count = 0;

  /** The number of histogram buckets in use. */
  get bucketCount(): number {
    return 0;
  }

  addValue(_value: number, weight: number): void {
    this.count += weight;
  }

  addDurations({ count }: DurationStats, weight: number): void {
    this.count += count * weight;
  }

  encode(stepIndex: number): EncodedStep {
    return [stepIndex, this.count, 0, 0, 0];
  }

  /** Returns the state that `encode` cannot express, or null if there is none for this metric function. */
  encodeDetails(): number[] | null {
    return null;
  }

  /** `details` is undefined if the sender is too old to provide them. */
  merge([, count = 0]: EncodedStep, _details: readonly number[]): void {
    this.count += count;
  }
}

export class ExtremesAccumulator extends StepAccumulator {
  min = Number.NaN;
  max = Number.NaN;

  override addValue(value: number, weight: number): void {
    super.addValue(value, weight);
    this.#extend(value, value);
  }

  override addDurations(stats: DurationStats, weight: number): void {
    super.addDurations(stats, weight);
    this.#extend(stats.shortestNs, stats.longestNs);
  }

  override encode(stepIndex: number): EncodedStep {
    return [stepIndex, this.count, 0, this.min, this.max];
  }

  override merge([, count = 0, , min = 0, max = 0]: EncodedStep): void {
    this.count += count;
    this.#extend(min, max);
  }

  #extend(min: number, max: number): void {
    if (min < this.min || Number.isNaN(this.min)) this.min = min;
    if (max > this.max || Number.isNaN(this.max)) this.max = max;
  }
}

/** Also sums the values as decimals (see decimal-sum.ts), for as long as a safe integer can count their smallest unit. */
export class SumAccumulator extends StepAccumulator {
  readonly #sum = new FloatSum();
  /** The decimal sum as a multiple of 10^-`#scale`, or NaN if it is unknown. */
  #units = 0;
  #scale = 0;
  readonly #isDuration: boolean;

  constructor(isDuration: boolean) {
    super();
    this.#isDuration = isDuration;
  }

  get total(): number {
    return this.#divideBy(1);
  }

  get mean(): number {
    return this.#divideBy(this.count);
  }

  #divideBy(count: number): number {
    return Number.isNaN(this.#units) ? this.#sum.getMean(count) : this.#units / (getPowerOfTen(this.#scale) * count);
  }

  override addValue(value: number, weight: number): void {
    super.addValue(value, weight);
    this.#sum.add(value, weight);
    if (Number.isNaN(this.#units)) return;
    const scale = Number.isInteger(value) ? 0 : findScale(value);
    if (scale < 0 || !Number.isInteger(weight)) this.#units = Number.NaN;
    else this.#addUnits(Math.round(value * getPowerOfTen(scale)) * weight, scale);
  }

  #addUnits(units: number, scale: number): void {
    const commonScale = Math.max(this.#scale, scale);
    const left = this.#units * getPowerOfTen(commonScale - this.#scale);
    const right = units * getPowerOfTen(commonScale - scale);
    const isExact = Number.isSafeInteger(left) && Number.isSafeInteger(right) && Number.isSafeInteger(left + right);
    this.#units = isExact ? left + right : Number.NaN;
    this.#scale = commonScale;
  }

  override addDurations(stats: DurationStats, weight: number): void {
    super.addDurations(stats, weight);
    this.#sum.add(stats.sumNs, weight);
    if (this.#isDuration) this.#units = Number.NaN;
    else this.#addUnits(stats.sumNs * weight, 0);
  }

  override encode(stepIndex: number): EncodedStep {
    return [stepIndex, this.count, this.total, 0, 0];
  }

  override encodeDetails(): number[] {
    return Number.isNaN(this.#units) ? this.#sum.parts : [...this.#sum.parts, this.#units, this.#scale];
  }

  override merge([, count = 0]: EncodedStep, details: readonly number[]): void {
    this.count += count;
    this.#sum.merge(details);
    const [units = Number.NaN, scale = 0] = details.slice(floatSumPartCount);
    this.#addUnits(units, scale);
  }
}

export class HistogramAccumulator extends StepAccumulator {
  /** The non-empty buckets (see value-buckets.ts) in ascending order, and the number of spans in each. */
  buckets: number[] = [];
  counts: number[] = [];
  readonly #isDuration: boolean;

  constructor(isDuration: boolean) {
    super();
    this.#isDuration = isDuration;
  }

  override get bucketCount(): number {
    return this.buckets.length;
  }

  override addValue(value: number, weight: number): void {
    super.addValue(value, weight);
    if (!Number.isNaN(value)) this.#addToBucket(toValueBucket(value), weight);
  }

  override addDurations(stats: DurationStats, weight: number): void {
    super.addDurations(stats, weight);
    if (this.buckets.length === 0 && this.#tryInitialize(stats, weight)) return;
    const { buckets, counts } = stats;
    // An indexed loop, because `entries` would allocate for each of the millions of buckets in a week.
    for (let i = 0; i < buckets.length; i += 1)
      this.#addToBucket(unitBucket + toCoarseBucket(buckets[i] as number), (counts[i] as number) * weight);
  }

  /**
   * Most steps get all their spans in one summary, which has ascending coarse buckets. Copying it saves reallocating both
   * arrays for each bucket. Returns false for any other summary.
   */
  #tryInitialize({ buckets, counts }: DurationStats, weight: number): boolean {
    const { length } = buckets;
    for (let i = 0, previous = 0; i < length; i += 1) {
      const bucket = toCoarseBucket(buckets[i] as number);
      if (bucket <= previous || counts[i] === 0) return false;
      previous = bucket;
    }
    // oxlint-disable-next-line unicorn/no-new-array -- `push` would allocate spare capacity.
    const ownBuckets = (this.buckets = new Array<number>(length));
    const ownCounts = (this.counts = ownBuckets.slice());
    for (let i = 0; i < length; i += 1) {
      ownBuckets[i] = unitBucket + toCoarseBucket(buckets[i] as number);
      ownCounts[i] = (counts[i] as number) * weight;
    }
    return true;
  }

  override encode(stepIndex: number): EncodedStep {
    const pairs = this.buckets.flatMap((bucket, position) =>
      hasExponent(bucket) ? [bucket - unitBucket, this.counts[position] as number] : [],
    );
    return [...super.encode(stepIndex), ...pairs];
  }

  /** Returns pairs of a bucket and its count, for the buckets that `encode` omits. */
  override encodeDetails(): number[] {
    return this.buckets.flatMap((bucket, position) =>
      hasExponent(bucket) ? [] : [bucket, this.counts[position] as number],
    );
  }

  override merge(step: EncodedStep, details: readonly number[]): void {
    super.merge(step, details);
    for (let i = encodedHeaderLength; i < step.length; i += 2)
      this.#addToBucket(unitBucket + (step[i] as number), step[i + 1] as number);
    for (let i = 0; i < details.length; i += 2) this.#addToBucket(details[i] as number, details[i + 1] as number);
  }

  #addToBucket(valueBucket: number, count: number): void {
    if (count === 0) return;
    // Rollups do not distinguish 1 ns from 0, and a scan must agree with them.
    const bucket = this.#isDuration && valueBucket === unitBucket ? zeroBucket : valueBucket;
    const { buckets, counts } = this;
    let position = 0;
    while (position < buckets.length && (buckets[position] as number) < bucket) position += 1;
    if (buckets[position] === bucket) counts[position] = (counts[position] as number) + count;
    else {
      // Unlike `splice`, this allocates no spare capacity.
      this.buckets = buckets.toSpliced(position, 0, bucket);
      this.counts = counts.toSpliced(position, 0, count);
    }
  }
}

const hasExponent = (bucket: number): boolean => bucket > unitBucket && bucket < infiniteBucket;

export const measuresDuration = ({ measuredField }: Metric): boolean => measuredField?.type === 'duration';

export function createStepAccumulator(metric: Metric): StepAccumulator {
  switch (metric.kind) {
    case 'rate':
    case 'count_over_time':
      return new StepAccumulator();
    case 'min_over_time':
    case 'max_over_time':
      return new ExtremesAccumulator();
    case 'sum_over_time':
    case 'avg_over_time':
      return new SumAccumulator(measuresDuration(metric));
    default:
      return new HistogramAccumulator(measuresDuration(metric));
  }
}

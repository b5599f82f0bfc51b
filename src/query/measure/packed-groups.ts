/**
 * One tally per group, for ranking millions of groups by a single measure. Counts, sums and extremes are stored in typed
 * arrays, which take no memory while they are zero. Only a tally with a sketch or a bigint stays an object.
 */
import { type Decimal, formatDecimal, parseDecimalText } from '../../common/decimal.ts';
import { ByteKeys } from '../../store/byte-keys.ts';
import { PagedArray } from '../../store/paged-array.ts';
import type { MeasurePlan } from './measure-plan.ts';
import type { NumberState } from './number-summary.ts';
import { Tally, type TallyState } from './tally.ts';

/**
 * Spans, errors, the five numbers of a `NumberState`, and its sum of fractions. That is absent (0), a float sum (1) with
 * three parts, or a decimal (2) with its units and scale.
 */
const columnCount = 11;
const [countColumn, sumColumn, minColumn, maxColumn] = [3, 4, 5, 6];
/** The garbage collector needs headroom for long-lived objects. */
const heapFactor = 2;

/** Returns null if doubles cannot hold the state. */
function packState([spans, errors, [numbers], [distinct]]: TallyState): number[] | null {
  if (distinct !== undefined && distinct[0].length > 0) return null;
  if (numbers === undefined || numbers[1] === 0) return [spans, errors];
  const [spanCount, count, sum, floatSum, min, max, distribution, decimalSum] = numbers;
  if (distribution !== null || typeof sum === 'string' || typeof min === 'string' || typeof max === 'string')
    return null;
  const common = [spans, errors, spanCount, count, sum, min, max];
  if (typeof decimalSum !== 'string') return floatSum === null ? common : [...common, 1, ...floatSum];
  const { units, scale } = parseDecimalText(decimalSum) as Decimal;
  return Number.isSafeInteger(Number(units)) ? [...common, 2, Number(units), scale] : null;
}

function unpackState(get: (column: number) => number): TallyState {
  const floatSum = get(7) === 0 ? null : get(7) === 1 ? [get(8), get(9), get(10)] : [];
  const decimalSum = get(7) === 2 ? formatDecimal({ units: BigInt(get(8)), scale: get(9) }) : null;
  const numbers: NumberState[] =
    get(3) === 0 ? [] : [[get(2), get(3), get(4), floatSum, get(5), get(6), null, decimalSum]];
  return [get(0), get(1), numbers, []];
}

export class PackedGroups {
  /** Per group: its exact number of distinct values, if the plan collects them. */
  readonly valueCounts = new PagedArray(Uint32Array);
  readonly #plan: MeasurePlan;
  readonly #ids = new ByteKeys();
  readonly #columns = Array.from({ length: columnCount }, () => new PagedArray(Float64Array));
  readonly #objects = new Map<number, Tally>();
  #objectBytes = 0;

  constructor(plan: MeasurePlan) {
    this.#plan = plan;
  }

  get size(): number {
    return this.#ids.size;
  }

  get memoryBytes(): number {
    let bytes = this.#ids.memoryBytes + this.valueCounts.memoryBytes + heapFactor * this.#objectBytes;
    for (const column of this.#columns) bytes += column.memoryBytes;
    return bytes;
  }

  /** Returns the number of the group. */
  add(id: string): number {
    return this.#ids.add(Buffer.from(id));
  }

  getId(group: number): string {
    return this.#ids.get(group).toString();
  }

  getTally(group: number): Tally {
    let tally = this.#objects.get(group);
    if (tally !== undefined) return tally;
    tally = new Tally(this.#plan);
    tally.merge(unpackState((column) => (this.#columns[column] as PagedArray).get(group)));
    return tally;
  }

  merge(group: number, state: TallyState): void {
    if (this.#tryMergeIntegers(group, state)) return;
    const [tally, isObject] = [this.getTally(group), this.#objects.has(group)];
    if (isObject) this.#objectBytes -= tally.memoryBytes;
    tally.merge(state);
    const values = isObject ? null : packState(tally.state);
    if (values === null) {
      this.#objects.set(group, tally);
      this.#objectBytes += tally.memoryBytes;
      return;
    }
    for (let i = 0; i < values.length; i += 1) {
      const column = this.#columns[i] as PagedArray;
      if (column.get(group) !== values[i]) column.set(group, values[i] as number);
    }
  }

  /** The fast path, which creates no tally. Returns false if it has changed nothing. */
  #tryMergeIntegers(group: number, state: TallyState): boolean {
    const values = this.#objects.has(group) ? null : packState(state);
    if (values === null || values.length > maxColumn + 1) return false;
    const getColumn = (column: number) => this.#columns[column] as PagedArray;
    if (values.length > sumColumn) {
      const [sum, min, max] = [values[sumColumn] as number, values[minColumn] as number, values[maxColumn] as number];
      if (!Number.isSafeInteger(getColumn(sumColumn).get(group) + sum)) return false;
      const isFirst = getColumn(countColumn).get(group) === 0;
      if (isFirst || min < getColumn(minColumn).get(group)) getColumn(minColumn).set(group, min);
      if (isFirst || max > getColumn(maxColumn).get(group)) getColumn(maxColumn).set(group, max);
    }
    for (let i = 0; i <= sumColumn; i += 1) getColumn(i).add(group, values[i] ?? 0);
    return true;
  }

  /** Adds the counts of another partition of the values. */
  *addValueCounts(other: PackedGroups): Generator<void, void, void> {
    for (let group = 0; group < other.size; group += 1) {
      this.valueCounts.add(this.#ids.add(other.#ids.get(group)), other.valueCounts.get(group));
      if (group % groupsPerYield === 0) yield;
    }
  }
}

const groupsPerYield = 1_024;

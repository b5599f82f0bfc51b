/**
 * The mergeable state of one pass of an aggregation: a `GroupTable` within a reservation of the memory budget.
 *
 * Each span is in exactly one row, even if it has several values for a key. Totals therefore count it once. An amount
 * can be in another row than its span, which then need not have any spans. The exception is a *ranking* table, whose
 * plan has a group partition: each of its rows is one group, and a span is in the row of each of its groups.
 *
 * A table that exceeds its memory first discards its distinct values, if it also has sketches. After that it overflows,
 * and has no result.
 */
import { getBucketUpperBoundNs } from '../../common/duration-buckets.ts';
import type { DurationHistogram } from '../../common/duration-histogram.ts';
import { createBugError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { runSync } from '../../platform/executor.ts';
import type { SpanGroupValues } from '../values/group-values.ts';
import { allKeys } from '../budget/key-partition.ts';
import type { MemoryReservation, QueryMemory } from '../budget/memory-budget.ts';
import { GroupTable, type RowChunk, type TableLayout, type ValueChunk } from '../vector/group-table.ts';
import { Kernel } from '../vector/kernel.ts';
import { decodeKeyValues } from '../vector/key-values.ts';
import { type Address, none, type Vector } from '../vector/operators.ts';
import { rejected, unresolved } from '../vector/vector-constants.ts';
import { caveats, toParallelListCaveat } from './caveats.ts';
import { createGroupFilter, type GroupFilter, isOversized, listGroupKeys, measureGroupProduct } from './group-keys.ts';
import type { MeasurePlan } from './measure-plan.ts';
import type { Amount } from '../accumulators/number-summary.ts';
import { objectBytes } from '../accumulators/tally.ts';

export interface TableOverflow {
  /** `tallies` or `values` took most of the memory. */
  readonly cause: 'tallies' | 'values';
  /** Whether the table was within its own limit, but other queries held the memory. */
  readonly isBusy?: boolean;
}

export class TableOverflowError extends Error {
  readonly overflow: TableOverflow;
  readonly plan: MeasurePlan;

  constructor(overflow: TableOverflow, plan: MeasurePlan) {
    super(`the table of an aggregation overflowed: ${overflow.cause}`);
    this.overflow = overflow;
    this.plan = plan;
  }
}

/** The contents of a table with the same keys and measures, as they move within a process. */
export interface TablePart {
  readonly spanCount: number;
  readonly rowCount: number;
  readonly rows: Iterable<RowChunk>;
  readonly values: Iterable<ValueChunk>;
  readonly caveats: readonly string[];
}

interface MergeOptions {
  /** The step of this table that is the part's first. */
  readonly firstStep?: number | undefined;
  /** Whether the part has other distinct values than this table, and only their number is added. */
  readonly addsValueCounts?: boolean;
}

export interface TableOptions {
  /** Without it, the table never overflows. */
  readonly memory?: QueryMemory;
  /** By default, the table has a kernel of its own. */
  readonly kernel?: Kernel;
  /** Makes it a ranking table whatever its plan. */
  readonly isRanking?: boolean;
}

const toLayout = ({ keys, grid, numbers, distincts }: MeasurePlan): TableLayout => ({
  keyCount: keys.length,
  hasSteps: grid.count > 1,
  numbers,
  distinctCount: distincts.length,
});

const rowsPerYield = 128;

export class MeasureTable {
  readonly plan: MeasurePlan;
  readonly isRanking: boolean;
  readonly maxBytes: number;
  /** See caveats.ts. */
  readonly caveats = new Set<string>();
  /** If false, the table has only sketches of its distinct values or, after `discardValues`, their counts. */
  hasValues: boolean;
  spanCount = 0;
  /** False once a cell has sent its rows without their steps. The table can then only rank its groups. */
  hasSteps = true;
  overflow: TableOverflow | null = null;
  readonly #groupFilter: GroupFilter | null;
  readonly #reservation: MemoryReservation | null;
  /** The kernels that `withKernel` has lent. */
  readonly #lentKernels = new Set<Kernel>();
  /** Null once the table has been released. */
  #rows: GroupTable | null;
  #hasLists = false;
  /** The memory that a ranking will need for the groups of the rows with several values. */
  #listedGroupBytes = 0;

  constructor(plan: MeasurePlan, { memory, kernel, isRanking = plan.groupPartition !== null }: TableOptions = {}) {
    this.plan = plan;
    this.isRanking = isRanking;
    this.maxBytes = memory?.tableBytesMax ?? Infinity;
    this.hasValues = plan.distinctState !== 'sketches';
    this.#groupFilter = createGroupFilter(plan);
    this.#reservation = memory?.reserve() ?? null;
    this.#rows = new GroupTable(kernel ?? Kernel.acquire(), toLayout(plan));
  }

  get rows(): GroupTable {
    if (this.#rows === null) throw createBugError('the table of an aggregation has been released');
    return this.#rows;
  }

  get hasOverflowed(): boolean {
    return this.overflow !== null;
  }

  /** Whether each used row is exactly one group. */
  get hasOneRowPerGroup(): boolean {
    return !this.rows.layout.hasSteps && (this.isRanking || (!this.#hasLists && this.#groupFilter === null));
  }

  get tallyBytes(): number {
    return this.rows.rowBytes + this.#listedGroupBytes;
  }

  get valueBytes(): number {
    return this.hasValues ? this.rows.valueBytes : 0;
  }

  /** Returns the rows for spans with these values. They are valid until the next call, and `settle` must follow the last. */
  openRows(values: readonly SpanGroupValues[], step: number): readonly number[] {
    this.settle();
    return this.hasOverflowed ? [] : this.#addRows(values, step);
  }

  /** Omits the values that are in none of the plan's groups, but records which keys the spans lack. */
  #addRows(values: readonly SpanGroupValues[], step: number): number[] {
    const { rows } = this;
    const filter = this.#groupFilter;
    const isOneGroup = values.every((options) => options === null || options.length === 1);
    if (isOneGroup && filter === null) return [rows.addRow(values, step)];
    const allGroups = listGroupKeys(values);
    if (allGroups === null) this.caveats.add(caveats.oversizedSpans);
    if (filter !== null && this.plan.rowPartition !== null && allGroups?.length !== 1)
      this.caveats.add((allGroups ?? []).length === 0 ? caveats.ungroupedSpans : caveats.overlappingGroups);
    const groups = (allGroups ?? []).filter((key) => filter?.(key) ?? true);
    if (this.isRanking)
      return groups.map((key) =>
        rows.addRow(
          key.map((value) => (value === null ? null : [value])),
          step,
        ),
      );
    const kept =
      filter === null && allGroups !== null
        ? values
        : values.map((options, position) => options && [...new Set(groups.map((key) => key[position] as string))]);
    const { rowCount } = rows;
    const row = rows.addRow(kept, step);
    this.#hasLists = true;
    // Selected groups are few, however many rows they have.
    if (rows.rowCount > rowCount && groups.length > 1 && this.plan.selectedGroups === null) {
      const product = measureGroupProduct(kept);
      if (!isOversized(product)) this.#listedGroupBytes += product.count * objectBytes + product.characters;
    }
    return [row];
  }

  addSpans(rows: readonly number[], count: number, isError: boolean): void {
    const { kernel, address } = this.rows;
    this.spanCount += count;
    for (const row of rows) kernel.op.addSpans(address, row, count, isError ? count : 0);
  }

  /** Adds the amounts of one span or, without `isNewSpan`, amounts that count toward no further span. */
  addAmounts(rows: readonly number[], position: number, amounts: readonly Amount[], isNewSpan = true): void {
    for (const row of rows) this.rows.addAmounts(row, position, amounts, isNewSpan);
  }

  /** Records that several amounts of the number at `position` in the plan share several values of a key. */
  reportParallelLists(position: number): void {
    this.caveats.add(toParallelListCaveat((this.plan.numbers[position] as MeasurePlan['numbers'][number]).operand));
  }

  /** Adds durations from rollups to the first amount. Afterward, only its percentiles are meaningful. */
  addHistogram(rows: readonly number[], spanCount: number, { buckets, counts, longestNs }: DurationHistogram): void {
    const { kernel, address } = this.rows;
    for (const row of rows) {
      kernel.op.addSummary(address, 0, row, spanCount, spanCount, 0, longestNs, 0n, 0n, 0, 0, 0);
      for (let index = 0; index < buckets.length; index += 1) {
        const bucket = buckets[index] as number;
        const middleNs = bucket === 0 ? 0 : (getBucketUpperBoundNs(bucket - 1) + getBucketUpperBoundNs(bucket)) / 2;
        kernel.op.addEstimate(address, 0, row, middleNs, counts[index] as number);
      }
    }
  }

  /** Adds values of the distinct count at `position` in the plan, which `spanCount` further spans have. */
  addValues(rows: readonly number[], position: number, values: readonly Uint8Array[], spanCount: number): void {
    const { kernel, address } = this.rows;
    const { op } = kernel;
    const mark = op.markScratch();
    const policy = this.#putValuePolicy(position);
    const rowVector = kernel.putVector(rows);
    const pair = op.allocateScratch(8);
    for (const row of rows) op.addDistinctSpans(address, position, row, spanCount);
    for (const value of values)
      op.addDistinctValue(
        address,
        position,
        policy,
        kernel.put(value),
        value.length,
        rowVector,
        rows.length,
        none,
        pair,
      );
    op.releaseScratch(mark);
  }

  /** Writes a `ValuePolicy` of wasm/distinct.ts. */
  #putValuePolicy(position: number): Address {
    const { distinctState, valuePartition, distincts } = this.plan;
    const keepsSketches = distinctState !== 'values';
    const flags = [this.hasValues, keepsSketches].map(Number);
    return this.rows.kernel.putVector([
      ...flags,
      valuePartition.index,
      valuePartition.count,
      Number(distincts[position] === null),
    ]);
  }

  /** Writes a `GroupFilter` of wasm/merge.ts. */
  #putGroupFilter(): Address {
    const { kernel } = this.rows;
    const { groupPartition, rowPartition, selectedGroups } = this.plan;
    const { index, count } = groupPartition ?? rowPartition ?? allKeys;
    const hashes = selectedGroups === null ? none : kernel.shareKeys(selectedGroups);
    return kernel.putVector([index, count, hashes, Number(this.isRanking)]);
  }

  /** The chunks are read lazily, so the table must not change until the part has been used. */
  toPart({ hasValues = this.hasValues } = {}): TablePart {
    const { rows } = this;
    return {
      spanCount: this.spanCount,
      rowCount: rows.rowCount,
      rows: rows.listRowChunks(),
      values: hasValues ? rows.listValueChunks() : [],
      caveats: [...this.caveats],
    };
  }

  *merge(part: TablePart, options: Pick<MergeOptions, 'firstStep'> = {}): Generator<void, void, void> {
    yield* this.#merge(part, options);
    this.settle();
  }

  /**
   * Adds the distinct counts of a table that has the same groups, but another partition of the values. Afterward, only
   * those counts are meaningful. It reserves no memory, so it may follow the end of the table's scan.
   */
  addValueCounts(other: MeasureTable): Generator<void, void, void> {
    return this.#merge(other.toPart({ hasValues: false }), { addsValueCounts: true });
  }

  *#merge(part: TablePart, { firstStep = 0, addsValueCounts = false }: MergeOptions): Generator<void, void, void> {
    if (this.hasOverflowed) return;
    const { rows } = this;
    const { kernel, address } = rows;
    const { op } = kernel;
    const mark = op.markScratch();
    const targets = op.createVector(rejected, part.rowCount);
    this.spanCount += part.spanCount;
    for (const caveat of part.caveats) this.caveats.add(caveat);
    for (const chunk of part.rows) {
      yield* this.#mergeKeys(chunk, firstStep, targets);
      rows.addAccumulators(chunk, targets, addsValueCounts);
      if (this.tallyBytes > this.maxBytes) break;
      yield;
    }
    for (const { position, bytes } of this.tallyBytes > this.maxBytes ? [] : part.values) {
      const chunkMark = op.markScratch();
      const start = kernel.put(bytes);
      op.mergeValues(address, position, this.#putValuePolicy(position), start, start + bytes.length, targets);
      op.releaseScratch(chunkMark);
      yield;
    }
    op.releaseScratch(mark);
  }

  /** Writes the element of `targets` for each row of the chunk. */
  *#mergeKeys({ firstRow, rowCount, keys }: RowChunk, firstStep: number, targets: Vector): Generator<void, void, void> {
    const { kernel, address, layout } = this.rows;
    const { op } = kernel;
    const chunkTargets = (targets + 4 * firstRow) as Vector;
    const mark = op.markScratch();
    const start = kernel.put(keys);
    const items = op.mergeKeys(address, start, rowCount, firstStep, this.#putGroupFilter(), chunkTargets);
    const pending = Array.from(kernel.copyList(op.listEqual(chunkTargets, rowCount, unresolved)), (index) => ({
      index,
      offset: kernel.getWord(items, index) - start,
    }));
    op.releaseScratch(mark);
    const stream = Buffer.from(keys.buffer, keys.byteOffset, keys.length);
    for (const [count, item] of pending.entries()) {
      let { offset } = item;
      const values = Array.from({ length: layout.keyCount }, () => {
        const valueStart = offset + 4;
        offset = valueStart + stream.readInt32LE(offset);
        return decodeKeyValues(stream.subarray(valueStart, offset));
      });
      const rows = this.tallyBytes > this.maxBytes ? [] : this.#addRows(values, firstStep + stream.readInt32LE(offset));
      kernel.setWord(
        chunkTargets,
        item.index,
        rows.length > 1 ? kernel.putListReference(rows, 'scratch') : (rows[0] ?? rejected),
      );
      if (rows.length > 1 || count % rowsPerYield === 0) yield;
    }
  }

  /** Reserves the memory that the table now uses. */
  settle(): void {
    const reservation = this.#reservation;
    if (reservation === null || this.hasOverflowed) return;
    // An export turns each row into objects.
    if (
      this.plan.rowPartition !== null &&
      this.plan.selectedGroups === null &&
      this.rows.rowCount > limits.aggregateRowsMax
    ) {
      this.overflow = { cause: 'tallies' };
      return;
    }
    if (reservation.tryResize(this.tallyBytes + this.valueBytes)) return;
    if (this.plan.distinctState === 'both' && this.tallyBytes <= this.maxBytes) this.discardValues();
    const { tallyBytes, valueBytes } = this;
    if (reservation.tryResize(tallyBytes + valueBytes)) return;
    this.overflow = {
      cause: valueBytes > tallyBytes && tallyBytes <= this.maxBytes ? 'values' : 'tallies',
      isBusy: tallyBytes + valueBytes <= this.maxBytes,
    };
  }

  /** Keeps the sketches, and the number of values in each row. A kernel cannot free memory, so the rows move to a new one. */
  discardValues(): void {
    if (!this.hasValues || this.hasOverflowed) return;
    const old = this.rows;
    const part = { ...this.toPart({ hasValues: false }), spanCount: 0 };
    this.hasValues = false;
    this.#listedGroupBytes = 0;
    this.#rows = new GroupTable(Kernel.acquire(), old.layout);
    runSync(this.#merge(part, { addsValueCounts: true }));
    old.kernel.release();
    this.#reservation?.tryResize(this.tallyBytes);
  }

  /** Runs a job with a further kernel. A canceled job never resumes, so `release` erases that kernel too. */
  *withKernel<Result>(run: (kernel: Kernel) => Generator<void, Result, void>): Generator<void, Result, void> {
    const kernel = Kernel.acquire();
    this.#lentKernels.add(kernel);
    const result = yield* run(kernel);
    this.#lentKernels.delete(kernel);
    kernel.release();
    return result;
  }

  /** Returns the table's memory to the budget, and erases its kernels. Nothing may be using the table. */
  release(): void {
    this.#reservation?.release();
    this.#rows?.kernel.release();
    this.#rows = null;
    for (const kernel of this.#lentKernels) kernel.release();
    this.#lentKernels.clear();
  }
}

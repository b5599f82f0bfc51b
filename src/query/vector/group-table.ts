/**
 * The table in which every grouped aggregation accumulates (see wasm/table.ts). A *row* holds the spans that have the
 * same values of some keys and start in the same step. Rows are numbers, and become objects only in `readTally`.
 *
 * The operators sum doubles, including those that stand for integers and short decimals. The rare *irregular* amounts,
 * such as integers beyond 2^53, are kept in a `NumberSummary` beside the row.
 */
import { limits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import type { SpanGroupValues } from '../values/group-values.ts';
import { type Amount, type NumberState, NumberSummary } from '../accumulators/number-summary.ts';
import { objectBytes, Tally, type TallyLayout, type TallyState } from '../accumulators/tally.ts';
import type { Kernel } from './kernel.ts';
import { decodeKeyValues, encodeKeyValues } from './key-values.ts';
import type { Keys, Table, Vector } from './operators.ts';
import { readRecord, tryAddNumberState } from './row-record.ts';
import type { PartSteps } from './step-bounds.ts';
import { isIrregularFlag } from './vector-constants.ts';

export interface TableLayout extends TallyLayout {
  readonly keyCount: number;
  readonly hasSteps: boolean;
}

/** Consecutive rows, as the streams of wasm/merge.ts. */
export interface RowChunk {
  readonly firstRow: number;
  readonly rowCount: number;
  readonly keys: Uint8Array;
  readonly accumulators: Uint8Array;
  readonly irregular: readonly (readonly [row: number, position: number, state: NumberState])[];
}

/** Some values of one distinct count, as a stream of wasm/distinct.ts. */
export interface ValueChunk {
  readonly position: number;
  readonly bytes: Uint8Array;
}

/** A chunk of this size is merged without yielding. */
const chunkBytes = 128 * KiB;

export class GroupTable {
  readonly kernel: Kernel;
  readonly address: Table;
  readonly layout: TableLayout;
  /** By row, and then by the position of the amount. */
  readonly #irregular = new Map<number, Map<number, NumberSummary>>();
  #irregularBytes = 0;

  constructor(kernel: Kernel, layout: TableLayout) {
    const { keyCount, hasSteps, numbers, distinctCount } = layout;
    this.kernel = kernel;
    this.layout = layout;
    this.address = kernel.op.createTable(
      keyCount,
      hasSteps,
      numbers.length,
      numbers.reduce((bits, { hasDistribution }, position) => bits | (Number(hasDistribution) << position), 0),
      distinctCount,
      limits.exactPercentileValuesMax,
      limits.exactDistinctValuesMax,
    );
  }

  /** Includes unused rows. */
  get rowCount(): number {
    return this.kernel.op.countRows(this.address);
  }

  /** The size of everything but the distinct values. */
  get rowBytes(): number {
    return this.kernel.op.measureRows(this.address) + this.#irregularBytes;
  }

  get valueBytes(): number {
    return this.kernel.op.measureValues(this.address);
  }

  /** The value that stands for a missing key has the number 0. */
  getDictionary(key: number): Keys {
    return this.kernel.op.getDictionary(this.address, key);
  }

  /** Returns the row of each slot. `keys` have the number of each slot's value, and are `rejected` outside the mask. */
  addRows(slotCount: number, mask: Vector, keys: readonly Vector[], steps: PartSteps): Vector {
    const { op } = this.kernel;
    const vectors = [...keys];
    if (this.layout.hasSteps)
      vectors.push(steps.kind === 'common' ? op.createVector(steps.step, slotCount) : steps.steps);
    return op.addRows(this.address, mask, slotCount, this.kernel.putVector(vectors));
  }

  addRow(values: readonly SpanGroupValues[], step: number): number {
    const { kernel } = this;
    const tuple = values.map((texts, key) => kernel.addKey(this.getDictionary(key), encodeKeyValues(texts)));
    const mark = kernel.op.markScratch();
    const row = kernel.op.addRow(this.address, kernel.putVector([...tuple, step]));
    kernel.op.releaseScratch(mark);
    return row;
  }

  /** Adds the amounts of one span or, without `isNewSpan`, amounts that count toward no further span. */
  addAmounts(row: number, position: number, amounts: readonly Amount[], isNewSpan: boolean): void {
    if (amounts.length === 0) return;
    const { kernel } = this;
    const mark = kernel.op.markScratch();
    if (amounts.every((amount) => this.isRegular(amount)))
      kernel.op.addRowAmounts(
        this.address,
        position,
        row,
        kernel.putDoubles(amounts),
        amounts.length,
        Number(isNewSpan),
      );
    else this.#addIrregular(row, position, (summary) => summary.addAll(amounts, isNewSpan));
    kernel.op.releaseScratch(mark);
  }

  /** Whether the operators can sum an amount. */
  isRegular(amount: Amount): amount is number {
    return typeof amount === 'number' && this.kernel.op.isRegularAmount(amount) !== 0;
  }

  #addIrregular(row: number, position: number, add: (summary: NumberSummary) => void): void {
    const summaries = this.#irregular.get(row) ?? new Map<number, NumberSummary>();
    const known = summaries.get(position);
    const summary = known ?? new NumberSummary(this.layout.numbers[position]?.hasDistribution === true);
    const measure = (): number => 3 * objectBytes + 8 * (summary.distribution?.retainedCount ?? 0);
    this.#irregular.set(row, summaries.set(position, summary));
    if (known !== undefined) this.#irregularBytes -= measure();
    add(summary);
    this.#irregularBytes += measure();
    this.kernel.op.setAmountFlags(this.address, position, row, isIrregularFlag);
  }

  /** Adds a tally from a cell. */
  addState(row: number, [spans, errors, numbers, distincts]: TallyState): void {
    const { kernel, address, layout } = this;
    const mark = kernel.op.markScratch();
    kernel.op.addSpans(address, row, spans, errors);
    for (const [position, state] of numbers.slice(0, layout.numbers.length).entries())
      if (!tryAddNumberState(this, row, position, state)) this.#addIrregular(row, position, (sum) => sum.merge(state));
    for (const [position, [hashes, spanCount]] of distincts.slice(0, layout.distinctCount).entries()) {
      kernel.op.addDistinctSpans(address, position, row, spanCount);
      kernel.op.addHashes(address, position, row, kernel.putDoubles(hashes), hashes.length);
    }
    kernel.op.releaseScratch(mark);
  }

  readKeyValues(row: number): SpanGroupValues[] {
    const { kernel, address } = this;
    return Array.from({ length: this.layout.keyCount }, (_, key) =>
      decodeKeyValues(kernel.getKey(this.getDictionary(key), kernel.op.getElement(address, row, key))),
    );
  }

  readStep(row: number): number {
    return this.layout.hasSteps ? this.kernel.op.getElement(this.address, row, this.layout.keyCount) : 0;
  }

  /** With `hasValueCounts`, its distinct counts are the exact ones of this row. */
  readTally(row: number, hasValueCounts = false): Tally {
    const tally = new Tally(this.layout);
    readRecord(this, row, tally, hasValueCounts);
    for (const [position, { state }] of this.#irregular.get(row) ?? []) tally.numbers[position]?.merge(state);
    return tally;
  }

  /** Without `hasKeys`, the streams of keys are empty. */
  *listRowChunks(hasKeys = true): Generator<RowChunk, void, void> {
    const { kernel, address } = this;
    const irregularRows = Float64Array.from(this.#irregular.keys()).toSorted();
    for (let firstRow = 0, next = 0; firstRow < this.rowCount;) {
      const mark = kernel.op.markScratch();
      const { bytes: accumulators, next: end } = kernel.copyStream(
        kernel.op.writeAccumulators(address, firstRow, chunkBytes),
      );
      const keys = hasKeys ? kernel.copyStream(kernel.op.writeKeys(address, firstRow, end)).bytes : new Uint8Array(0);
      kernel.op.releaseScratch(mark);
      const irregular: [number, number, NumberState][] = [];
      for (let row = irregularRows[next]; row !== undefined && row < end; row = irregularRows[(next += 1)])
        for (const [position, { state }] of this.#irregular.get(row) ?? []) irregular.push([row, position, state]);
      yield { firstRow, rowCount: end - firstRow, keys, accumulators, irregular };
      firstRow = end;
    }
  }

  *listValueChunks(): Generator<ValueChunk, void, void> {
    const { kernel, address } = this;
    for (let position = 0; position < this.layout.distinctCount; position += 1)
      for (let value = 0; value < kernel.op.countKeys(kernel.op.getDistinctValues(address, position));) {
        const mark = kernel.op.markScratch();
        const { bytes, next } = kernel.copyStream(kernel.op.writeValues(address, position, value, chunkBytes));
        kernel.op.releaseScratch(mark);
        if (bytes.length > 0) yield { position, bytes };
        value = next;
      }
  }

  /**
   * Adds the accumulators of another table's rows. `targets` has an element for each row of that table: a row of this
   * one, a negative number, or a reference to a list of rows.
   */
  addAccumulators({ firstRow, accumulators, irregular }: RowChunk, targets: Vector, addsValueCounts = false): void {
    const { kernel } = this;
    const mark = kernel.op.markScratch();
    const start = kernel.put(accumulators);
    kernel.op.mergeAccumulators(
      this.address,
      start,
      start + accumulators.length,
      targets + 4 * firstRow,
      addsValueCounts,
    );
    kernel.op.releaseScratch(mark);
    for (const [source, position, state] of irregular)
      for (const row of kernel.readElements(kernel.getWord(targets, source)))
        this.#addIrregular(row, position, (summary) => summary.merge(state));
  }
}

/**
 * The rows of a block, made of the columns in its summary. Index windows join the columns themselves, because an object for each
 * row would take longer than its numbers.
 */
import type { StringColumn } from '../varint.ts';
import { type CountedColumns, startOf } from './row-columns.ts';
import { labelBits, labelsIn } from './series-labels.ts';
import type { RollupLabels, Rollup, Rollups } from './rollups.ts';

export class BlockRollups implements Rollups {
  readonly columns: CountedColumns;
  readonly texts: StringColumn;
  #labels: readonly (RollupLabels | null)[] | null = null;
  /** By number: the texts that were read. Many series share them. */
  readonly #names: string[] = [];

  constructor(columns: CountedColumns, texts: StringColumn) {
    this.columns = columns;
    this.texts = texts;
  }

  get labels(): readonly (RollupLabels | null)[] {
    if (this.#labels !== null) return this.#labels;
    const labels: (RollupLabels | null)[] = [];
    for (let series = 0; series < this.columns.bits.length; series += 1) labels.push(this.#labelsOf(series));
    this.#labels = labels;
    return labels;
  }

  #labelsOf(series: number): RollupLabels | null {
    if (series === 0) return null;
    const { place, placeService, placeVersion, operation, address, bits } = this.columns;
    const flags = bits[series] as number;
    const textOf = (numbers: Uint32Array, at: number): string => {
      const name = numbers[at] as number;
      return (this.#names[name] ??= this.texts.stringAt(name));
    };
    const number = place[series] as number;
    const service = textOf(placeService, number);
    const isOthers = ((flags >>> labelBits.others) & 1) === 1;
    // A week has 100,000 of these objects, and to spread one takes several times as long.
    const { isCut, kind, status, isRoot } = labelsIn(flags);
    return {
      service,
      operation: isOthers ? '' : textOf(operation, series),
      // Of "others", the name of the operation is as unknown as the rest of a name that is cut.
      isCut: isCut || isOthers,
      kind,
      status,
      isRoot,
      version: isOthers ? '' : textOf(placeVersion, number),
      to: isOthers ? '' : textOf(address, series),
      isOthers,
    };
  }

  get rows(): Iterable<Rollup> {
    return { [Symbol.iterator]: () => this.#eachRow() };
  }

  *#eachRow(): Generator<Rollup, void, void> {
    // A week has millions of rows, so there is one object for all of them.
    const row = new ColumnRow(this.columns);
    for (let number = 0; number < this.columns.series.length; number += 1) yield row.at(number);
  }
}

class ColumnRow implements Rollup {
  minute = 0;
  series = 0;
  longestUs = 0;
  readonly #columns: CountedColumns;
  #start = 0;
  #end = 0;

  constructor(columns: CountedColumns) {
    this.#columns = columns;
  }

  at(row: number): this {
    const { minute, series, longestUs, bucketsEnd } = this.#columns;
    this.minute = minute[row] as number;
    this.series = series[row] as number;
    this.longestUs = longestUs[row] as number;
    this.#start = startOf(bucketsEnd, row);
    this.#end = bucketsEnd[row] as number;
    return this;
  }

  /** Made when somebody asks: most answers leave out most rows, because of their labels. */
  get buckets(): Uint16Array {
    return this.#columns.bucket.subarray(this.#start, this.#end);
  }

  get counts(): Uint32Array {
    return this.#columns.counts.subarray(this.#start, this.#end);
  }
}

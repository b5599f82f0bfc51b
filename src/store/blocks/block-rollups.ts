/**
 * Presents the rollup columns of a block summary as `Rollups`. The indexer merges `columns` instead of iterating over
 * `rows`, because creating an object per row would cost more than processing it.
 */
import type { StringColumn } from '../varint.ts';
import { type RollupColumns, getBucketsStart } from './rollup-columns.ts';
import { labelBits, decodeLabelBits, parseStoredService } from './series-labels.ts';
import type { RollupLabels, Rollup, Rollups } from './rollups.ts';

export class BlockRollups implements Rollups {
  readonly columns: RollupColumns;
  readonly strings: StringColumn;
  #labels: readonly (RollupLabels | null)[] | null = null;
  /** Decoded strings by ID. Many series share the same strings. */
  readonly #stringCache: string[] = [];

  constructor(columns: RollupColumns, strings: StringColumn) {
    this.columns = columns;
    this.strings = strings;
  }

  get labels(): readonly (RollupLabels | null)[] {
    if (this.#labels !== null) return this.#labels;
    const labels: (RollupLabels | null)[] = [];
    for (let series = 0; series < this.columns.bits.length; series += 1) labels.push(this.#decodeLabels(series));
    this.#labels = labels;
    return labels;
  }

  #decodeLabels(series: number): RollupLabels | null {
    if (series === 0) return null;
    const { deployment, deploymentService, deploymentVersion, operation, address, bits } = this.columns;
    const flags = bits[series] as number;
    const getString = (ids: Uint32Array, position: number): string => {
      const stringId = ids[position] as number;
      return (this.#stringCache[stringId] ??= this.strings.stringAt(stringId));
    };
    const deploymentId = deployment[series] as number;
    const { tenant, service } = parseStoredService(getString(deploymentService, deploymentId));
    const isOverflow = ((flags >>> labelBits.overflow) & 1) === 1;
    // Avoid object spread here: a week of data has 100,000 label objects, and spreading is several times slower.
    const { isTruncated, kind, status, isRoot } = decodeLabelBits(flags);
    return {
      tenant,
      service,
      operation: isOverflow ? '' : getString(operation, series),
      // The operation of an overflow series is unknown, so treat it as truncated.
      isTruncated: isTruncated || isOverflow,
      kind,
      status,
      isRoot,
      version: isOverflow ? '' : getString(deploymentVersion, deploymentId),
      to: isOverflow ? '' : getString(address, series),
      isOverflow,
    };
  }

  get rows(): Iterable<Rollup> {
    return { [Symbol.iterator]: () => this.#iterateRows() };
  }

  *#iterateRows(): Generator<Rollup, void, void> {
    // A week of data has millions of rows, so one cursor object is reused for all of them.
    const row = new RowCursor(this.columns);
    for (let i = 0; i < this.columns.series.length; i += 1) yield row.moveTo(i);
  }
}

class RowCursor implements Rollup {
  minute = 0;
  series = 0;
  longestUs = 0;
  readonly #columns: RollupColumns;
  #bucketsStart = 0;
  #bucketsEnd = 0;

  constructor(columns: RollupColumns) {
    this.#columns = columns;
  }

  moveTo(row: number): this {
    const { minute, series, longestUs, bucketsEnd } = this.#columns;
    this.minute = minute[row] as number;
    this.series = series[row] as number;
    this.longestUs = longestUs[row] as number;
    this.#bucketsStart = getBucketsStart(bucketsEnd, row);
    this.#bucketsEnd = bucketsEnd[row] as number;
    return this;
  }

  /** Created lazily, because most queries skip most rows based on their labels. */
  get buckets(): Uint16Array {
    return this.#columns.bucket.subarray(this.#bucketsStart, this.#bucketsEnd);
  }

  get counts(): Uint32Array {
    return this.#columns.counts.subarray(this.#bucketsStart, this.#bucketsEnd);
  }
}

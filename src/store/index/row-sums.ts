/**
 * Adds up the rows of blocks: a row of the sum is all spans of a series that started in the same minute, whichever blocks they
 * are in. Every node does this for every block, so there is no object for a row or a bucket. The order of the blocks does not
 * matter, and nothing here has a limit of its own: the blocks have theirs.
 *
 * Sums of hours are made here, too: `add` also takes the rows of windows (hour-sums.ts).
 */
import { fineBucketCount } from '../../common/duration-buckets.ts';
import type { BlockRollups } from '../blocks/block-rollups.ts';
import { growColumn } from '../blocks/columns.ts';
import { NameTable } from '../blocks/name-table.ts';
import { type Pairs, PairTable } from '../blocks/pair-table.ts';
import type { RollupColumns } from '../blocks/rollup-columns.ts';
import { labelBits } from '../blocks/series-labels.ts';
import { toDataView } from '../record.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { WindowRollups } from './window-rows.ts';

/** A window has about as many cells. To grow a table takes as long as to fill it. */
const usualCells = 8_192;
/** The number of the empty text. */
const noText = 0;
/** The label of a series is its called address times this, and its `labelBits`. */
const labelsPerAddress = 256;

/** What the sum was at some time. */
interface Noted {
  /** By place: service and version. */
  readonly places: Pairs;
  /** Place and name, by operation. */
  readonly operations: Pairs;
  /** Operation and label, by series - 1. Series 0 has any labels. */
  readonly series: Pairs;
  /** Series and minute. */
  readonly rows: Pairs;
  readonly longestUs: Float64Array;
  /** Row and bucket. */
  readonly cells: Pairs;
  readonly counts: Uint32Array;
}

export class RollupAccumulator {
  readonly #texts = new NameTable();
  // See `Noted`.
  readonly #places = new PairTable();
  readonly #operations = new PairTable();
  readonly #series = new PairTable();
  readonly #rows = new PairTable();
  #longestUs = new Float64Array(8);
  readonly #cells = new PairTable(usualCells);
  #counts = new Uint32Array(16);
  #noted: (() => WindowRollups) | null = null;

  constructor() {
    this.#texts.add(toDataView(new Uint8Array(0)), 0, 0);
  }

  add(blockRows: Pick<BlockRollups, 'columns' | 'strings'>): void {
    this.#noted = null;
    const numbers = this.#seriesOf(blockRows);
    const { series, minute, longestUs, bucketsEnd, bucket, counts } = blockRows.columns;
    let next = 0;
    for (let row = 0; row < series.length; row += 1) {
      const sum = this.#rows.add(numbers[series[row] as number] as number, minute[row] as number);
      if (sum === this.#longestUs.length) this.#longestUs = growColumn(this.#longestUs);
      if ((longestUs[row] as number) > (this.#longestUs[sum] as number))
        this.#longestUs[sum] = longestUs[row] as number;
      for (const end = bucketsEnd[row] as number; next < end; next += 1) {
        const cell = this.#cells.add(sum, bucket[next] as number);
        if (cell === this.#counts.length) this.#counts = growColumn(this.#counts);
        this.#counts[cell] = (this.#counts[cell] as number) + (counts[next] as number);
      }
    }
  }

  /** By series of a block: the number that it has here. */
  #seriesOf({ columns, strings }: Pick<BlockRollups, 'columns' | 'strings'>): Uint32Array {
    const { deploymentService, deploymentVersion, deployment, operation, address, bits } = columns;
    const unknown = -1;
    const known = new Int32Array(strings.length).fill(unknown);
    const numberOf = (text: number): number => {
      if (known[text] === unknown)
        known[text] = this.#texts.add(strings.view, strings.startOffset(text), strings.ends[text] as number);
      return known[text] as number;
    };
    const numbers = new Uint32Array(bits.length);
    for (let one = 1; one < numbers.length; one += 1) {
      const flags = bits[one] as number;
      const service = numberOf(deploymentService[deployment[one] as number] as number);
      // Of "others", only the service and the bits count.
      const nameOf = (text: number): number => (flags >>> labelBits.overflow === 1 ? noText : numberOf(text));
      const ofPlace = this.#places.add(service, nameOf(deploymentVersion[deployment[one] as number] as number));
      const named = this.#operations.add(ofPlace, nameOf(operation[one] as number));
      numbers[one] = this.#series.add(named, nameOf(address[one] as number) * labelsPerAddress + flags) + 1;
    }
    return numbers;
  }

  /**
   * Notes the sum as it is now. What is added later does not change it. That takes some microseconds, and only the first call of
   * what it returns puts the rows in order: searches note the sum, too, and do not need it.
   */
  note(): () => WindowRollups {
    this.#noted ??= this.#note();
    return this.#noted;
  }

  #note(): () => WindowRollups {
    const noted: Noted = {
      places: this.#places.pairs,
      operations: this.#operations.pairs,
      series: this.#series.pairs,
      rows: this.#rows.pairs,
      longestUs: this.#longestUs.slice(0, this.#rows.size),
      cells: this.#cells.pairs,
      counts: this.#counts.slice(0, this.#cells.size),
    };
    let rows: WindowRollups | null = null;
    return () => {
      if (rows !== null) return rows;
      const texts = new ByteWriter();
      this.#texts.writeTo(texts);
      rows = new WindowRollups(columnsOf(noted), new VarintReader(texts.bytes).stringColumn());
      return rows;
    };
  }
}

function columnsOf({ places, operations, series, rows, longestUs, cells, counts }: Noted): RollupColumns {
  const ofSeries = <Column extends Uint8Array | Uint32Array>(
    column: Column,
    value: (series: number) => number,
  ): Column => {
    for (let one = 1; one < column.length; one += 1) column[one] = value(one - 1);
    return column;
  };
  const numbers = (): Uint32Array => new Uint32Array(series.first.length + 1);
  // Each flush does this for thousands of cells, and `from` with a function takes twenty times as long as a loop.
  const cellNumbers = new Uint32Array(counts.length);
  for (let cell = 0; cell < cellNumbers.length; cell += 1) cellNumbers[cell] = cell;
  const byBucket = sorted(cellNumbers, cells.second, fineBucketCount).order;
  const { order, end } = sorted(byBucket, cells.first, longestUs.length);
  const [bucket, ordered] = [new Uint16Array(order.length), new Uint32Array(order.length)];
  for (let at = 0; at < order.length; at += 1) {
    const cell = order[at] as number;
    bucket[at] = cells.second[cell] as number;
    ordered[at] = counts[cell] as number;
  }
  return {
    deploymentService: places.first,
    deploymentVersion: places.second,
    deployment: ofSeries(numbers(), (one) => operations.first[series.first[one] as number] as number),
    operation: ofSeries(numbers(), (one) => operations.second[series.first[one] as number] as number),
    address: ofSeries(numbers(), (one) => Math.floor((series.second[one] as number) / labelsPerAddress)),
    bits: ofSeries(new Uint8Array(series.first.length + 1), (one) => series.second[one] as number),
    series: rows.first,
    minute: rows.second,
    longestUs,
    bucketsEnd: end,
    bucket,
    counts: ordered,
  };
}

/**
 * `order` by ascending key; equal keys stay in their order. `end` says for each key where those with it end. Takes as many steps as
 * there are numbers.
 */
function sorted(order: Uint32Array, keys: Uint32Array, keyCount: number): { order: Uint32Array; end: Uint32Array } {
  const next = new Uint32Array(keyCount + 1);
  for (let at = 0; at < order.length; at += 1) {
    const key = keys[order[at] as number] as number;
    next[key + 1] = (next[key + 1] as number) + 1;
  }
  for (let key = 1; key <= keyCount; key += 1) next[key] = (next[key] as number) + (next[key - 1] as number);
  const found = new Uint32Array(order.length);
  for (let at = 0; at < order.length; at += 1) {
    const one = order[at] as number;
    const key = keys[one] as number;
    found[next[key] as number] = one;
    next[key] = (next[key] as number) + 1;
  }
  return { order: found, end: next.subarray(0, keyCount) };
}

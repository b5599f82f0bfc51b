/** Takes the rows of a block, and the series that they have, out of the memory of WebAssembly (wasm/rows.ts). */
import type { NameTable } from './name-table.ts';
import type { RowColumns } from './row-columns.ts';
import { longestStep } from './series-columns.ts';
import { labelBits } from './series-labels.ts';
import type { SummaryCore } from './summary-core.ts';
import {
  fineBucketBits,
  labelsPerPlace,
  nameBytesMax,
  nameEntryBytes,
  otherAddress,
  rowEntryBytes,
} from './summary-numbers.ts';

/** The series in the table of WebAssembly. Series 0 stands for spans with any labels. */
export interface NamedSeries {
  readonly place: Uint32Array;
  /** The number of its name in the texts. */
  readonly operation: Uint32Array;
  /** The number of its called address + 1; 0: none; or `otherAddress`. */
  readonly address: Uint32Array;
  readonly bits: Uint8Array;
}

export interface CountedNames {
  /** By service: its number in `texts`. */
  readonly serviceTexts: Uint32Array;
  /** The versions of services, labelled with the service. */
  readonly places: NameTable;
  readonly texts: NameTable;
}

const uint32s = 2 ** 32;

/** After `closeRows`. Adds the texts that it needs. */
export function countedRows(core: SummaryCore, named: NamedSeries, names: CountedNames): RowColumns {
  const { wasm, view } = core;
  const [firstRow, rows, size] = [wasm.rows.value, wasm.rowsSize.value, wasm.codesSize.value];
  const others = new OtherSeries(named.place.length);
  const [series, minute, longestUs] = [new Uint32Array(rows), new Uint32Array(rows), new Float64Array(rows)];
  for (let row = 0; row < rows; row += 1) {
    const at = firstRow + row * rowEntryBytes;
    const number = view.getInt32(at + 16, true);
    series[row] = number < 0 ? others.numberOf(-1 - number) : number;
    minute[row] = view.getInt32(at + 20, true);
    longestUs[row] = view.getFloat64(at + 8, true);
  }
  // What searches want to know of a series as a whole.
  const [longest, frames] = [new Uint8Array(others.end), new Uint8Array(others.end)];
  for (let row = 0; row < rows; row += 1) {
    const at = firstRow + row * rowEntryBytes;
    const number = series[row] as number;
    const longestNs = view.getUint32(at + 4, true) * uint32s + view.getUint32(at, true);
    longest[number] = Math.max(longest[number] as number, longestStep(longestNs));
    frames[number] = (frames[number] as number) | view.getInt32(at + 24, true);
  }
  const codes = new Uint32Array(view.buffer, wasm.codes.value, size);
  const [bucketsEnd, bucket] = [new Uint32Array(rows), new Uint16Array(size)];
  for (let at = 0; at < size; at += 1) {
    const code = codes[at] as number;
    bucketsEnd[code >>> fineBucketBits] = at + 1;
    bucket[at] = code & ((1 << fineBucketBits) - 1);
  }
  const counts = new Uint32Array(view.buffer, wasm.codeCounts.value, size);
  return {
    ...seriesOf(core, named, others, names),
    longest,
    frames,
    series,
    minute,
    longestUs,
    bucketsEnd,
    bucket,
    counts,
  };
}

/** Numbers the "others" of each service, kind and status, after all series that have a name. */
class OtherSeries {
  readonly #first: number;
  /** By their label: `labelsPerPlace` times the service, and `labelBits`. */
  readonly #numbers = new Map<number, number>();

  constructor(first: number) {
    this.#first = first;
  }

  numberOf(label: number): number {
    const number = this.#numbers.get(label) ?? this.end;
    this.#numbers.set(label, number);
    return number;
  }

  get end(): number {
    return this.#first + this.#numbers.size;
  }

  [Symbol.iterator](): Iterator<[label: number, number: number]> {
    return this.#numbers.entries();
  }
}

type SeriesNames = Pick<RowColumns, 'placeService' | 'placeVersion' | 'place' | 'operation' | 'address' | 'bits'>;

function seriesOf(
  core: SummaryCore,
  named: NamedSeries,
  others: OtherSeries,
  { serviceTexts, places, texts }: CountedNames,
): SeriesNames {
  const { view, wasm } = core;
  const noText = texts.add(view, 0, 0);
  const grown = <Column extends Uint8Array | Uint32Array>(column: Column, room: Column): Column => {
    room.set(column);
    return room;
  };
  const place = grown(named.place, new Uint32Array(others.end));
  const operation = grown(named.operation, new Uint32Array(others.end));
  const bits = grown(named.bits, new Uint8Array(others.end));
  for (const [label, series] of others) {
    place[series] = places.add(view, 0, 0, Math.floor(label / labelsPerPlace));
    operation[series] = noText;
    bits[series] = (label % labelsPerPlace) | (1 << labelBits.cut) | (1 << labelBits.others);
  }
  const address = new Uint32Array(others.end).fill(noText);
  const [firstEntry, firstText] = [wasm.addressNames.value, wasm.addressTexts.value];
  for (const [series, number] of named.address.entries()) {
    if (number === otherAddress) bits[series] = (bits[series] as number) | (1 << labelBits.others);
    else if (number > 0) {
      const text = firstText + (number - 1) * nameBytesMax;
      const length = view.getInt32(firstEntry + (number - 1) * nameEntryBytes + 16, true);
      address[series] = texts.add(view, text, text + length);
    }
  }
  const placeNumbers = Uint32Array.from({ length: places.size }, (_, number) => number);
  return {
    placeService: placeNumbers.map((number) => serviceTexts[places.labelOf(number)] as number),
    placeVersion: placeNumbers.map((number) => texts.addFrom(places, number)),
    place,
    operation,
    address,
    bits,
  };
}

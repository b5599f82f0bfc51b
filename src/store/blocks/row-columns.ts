/** The series of a summary in format 2, and their rows, as they stand in its table (`sectionTags.summary`). */
import { CorruptionError } from '../storage-errors.ts';
import type { ByteWriter, VarintReader } from '../varint.ts';
import { fineBucketCount } from './rollups.ts';

export interface RowColumns {
  /** Per place: the numbers of its service and its version in the texts. */
  readonly placeService: Uint32Array;
  readonly placeVersion: Uint32Array;
  /**
   * Per series: its place, and the numbers of its operation and its called address in the texts. Series 0 stands for spans with
   * any labels, and has no rows if there are none.
   */
  readonly place: Uint32Array;
  readonly operation: Uint32Array;
  readonly address: Uint32Array;
  /** Per series: its `labelBits`, its highest duration from `longestStep`, and `SeriesColumns.frames`. */
  readonly bits: Uint8Array;
  readonly longest: Uint8Array;
  readonly frames: Uint8Array;
  /** Per row: its series, its minute since the Unix epoch, and its longest duration, rounded up. */
  readonly series: Uint32Array;
  readonly minute: Uint32Array;
  readonly longestUs: Float64Array;
  /** Per row: the end of its buckets in `bucket` and `counts`. They begin where those of the row before end. */
  readonly bucketsEnd: Uint32Array;
  /** The number of a fine bucket, ascending in each row, and its spans. */
  readonly bucket: Uint16Array;
  readonly counts: Uint32Array;
}

/** What rows need. Searches need the other two. */
export type CountedColumns = Omit<RowColumns, 'longest' | 'frames'>;

const minuteMs = 60_000;
/** No time in a span reaches this minute. */
const minutesEnd = 2 ** 29;
const uint32s = 2 ** 32;

/** Minutes are stored as distances from this one. */
const minuteOf = (blockTimeMs: number): number => Math.min(minutesEnd, Math.floor(blockTimeMs / minuteMs));

export function writeRowColumns(table: ByteWriter, columns: RowColumns, blockTimeMs: number): void {
  const { place, placeService, series, minute, longestUs, bucketsEnd, bucket } = columns;
  table.varint(placeService.length);
  table.varints(placeService);
  table.varints(columns.placeVersion);
  table.varint(place.length);
  for (const column of [place, columns.operation, columns.address]) table.varints(column);
  for (const column of [columns.bits, columns.longest, columns.frames]) table.put(column);
  table.varint(series.length);
  table.varints(series);
  const blockMinute = minuteOf(blockTimeMs);
  // Nearly all of them are a little before the block time.
  table.varints(minute.map((one) => (one <= blockMinute ? 2 * (blockMinute - one) : 2 * (one - blockMinute) - 1)));
  // Hardly any span takes longer than 2^32 us, which are 71 minutes.
  for (let row = 0; row < longestUs.length; row += 1) table.varint((longestUs[row] as number) % uint32s);
  for (let row = 0; row < longestUs.length; row += 1) table.varint(Math.floor((longestUs[row] as number) / uint32s));
  table.varints(bucketsEnd.map((end, row) => end - startOf(bucketsEnd, row)));
  for (let row = 0; row < bucketsEnd.length; row += 1) {
    let before = 0;
    for (let at = startOf(bucketsEnd, row); at < (bucketsEnd[row] as number); at += 1) {
      table.varint((bucket[at] as number) - before);
      before = bucket[at] as number;
    }
  }
  table.varints(columns.counts);
}

/** Where the buckets of a row begin. */
export const startOf = (bucketsEnd: Uint32Array, row: number): number =>
  row === 0 ? 0 : (bucketsEnd[row - 1] as number);

/** Reads what `writeRowColumns` wrote. `checkRowColumns` says whether it makes sense. */
export function readRowColumns(reader: VarintReader, blockTimeMs: number): RowColumns {
  const places = reader.next();
  const [placeService, placeVersion] = [reader.uint32s(places), reader.uint32s(places)];
  const count = reader.next();
  const [place, operation, address] = [reader.uint32s(count), reader.uint32s(count), reader.uint32s(count)];
  const [bits, longest, frames] = [reader.take(count), reader.take(count), reader.take(count)];
  const rows = reader.next();
  const [series, minute] = [reader.uint32s(rows), reader.uint32s(rows)];
  const [longestRest, longestHigh, bucketsEnd] = [reader.uint32s(rows), reader.uint32s(rows), reader.uint32s(rows)];
  const longestUs = new Float64Array(bucketsEnd.length);
  const blockMinute = minuteOf(blockTimeMs);
  let end = 0;
  for (let row = 0; row < bucketsEnd.length; row += 1) {
    const distance = minute[row] as number;
    minute[row] = distance % 2 === 0 ? blockMinute - distance / 2 : blockMinute + (distance + 1) / 2;
    longestUs[row] = (longestHigh[row] as number) * uint32s + (longestRest[row] as number);
    end += bucketsEnd[row] as number;
    bucketsEnd[row] = end;
  }
  const [bucket, counts] = [reader.uint16s(end), reader.uint32s(end)];
  for (let row = 0, at = 0; row < bucketsEnd.length && reader.ok; row += 1) {
    let before = 0;
    for (; at < (bucketsEnd[row] as number); at += 1) bucket[at] = before += bucket[at] as number;
  }
  return {
    placeService,
    placeVersion,
    place,
    operation,
    address,
    bits,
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

/** Each row has buckets, and they are in order. */
function areAscending(bucketsEnd: Uint32Array, bucket: Uint16Array): boolean {
  let at = 0;
  for (let row = 0; row < bucketsEnd.length; row += 1) {
    const end = bucketsEnd[row] as number;
    if (at >= end || (bucket[end - 1] as number) >= fineBucketCount) return false;
    for (at += 1; at < end; at += 1) if ((bucket[at - 1] as number) >= (bucket[at] as number)) return false;
  }
  return true;
}

/** Throws `DamagedError` if a number names something that is not there. `texts`: how many there are. */
export function checkRowColumns(columns: CountedColumns, texts: number, where: string): void {
  const { placeService, placeVersion, place, operation, address, series, minute, bucketsEnd, bucket } = columns;
  const areBelow = (numbers: Uint16Array | Uint32Array, end: number): boolean => {
    for (let at = 0; at < numbers.length; at += 1) if ((numbers[at] as number) >= end) return false;
    return true;
  };
  const isSound =
    [placeService, placeVersion, operation, address].every((numbers) => areBelow(numbers, texts)) &&
    // A series of spans with any labels has no place.
    areBelow(place.subarray(1), placeService.length) &&
    areBelow(series, place.length) &&
    areBelow(minute, minutesEnd) &&
    areAscending(bucketsEnd, bucket);
  if (!isSound) throw new CorruptionError(where, 'its rows make no sense');
}

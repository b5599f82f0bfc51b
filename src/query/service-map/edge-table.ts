/**
 * An *edge table* holds the change that a range of log entries makes to the call rows of the service map (rule S13 in
 * docs/protocol.md):
 *
 *   table(first, last) = join(entries up to last) - join(entries before first)
 *
 * The tables of consecutive ranges add up to the join of all their entries, and later spans never change a table. A
 * late span instead puts a correction into its own table: a negative row for each earlier span whose labels it changes,
 * and a positive one with the new labels. Rows are grouped into *periods* by the start times of their spans.
 *
 * The encoding is compressed, and all its numbers are varints:
 *
 *   table:   labels and caveats as JSON strings | period count | periods
 *   period:  minute | first and last start in ns after it | first and last entry | size of the rows | rows
 *   row:     label number | first minute after the period's | count | longest added in µs | bucket count | buckets
 *   bucket:  distance from the previous one | count
 */
import { type DurationHistogram, HistogramAccumulator } from '../../common/duration-histogram.ts';
import { nsPerMinute } from '../../common/units.ts';
import type { Codec } from '../../platform/codec.ts';
import { decodeCompressed, encodeCompressed } from '../../store/record.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { ByteWriter, VarintReader } from '../../store/varint.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import type { CallLabels } from './call-labels.ts';
import { PeerLimiter } from './call-rows.ts';

export interface TableLabels extends CallLabels {
  /** The span has no parent ID, but shares its ID with its caller's span. It is a root to a client that cannot see that. */
  readonly isSharedRoot?: true;
}

/** Where the rows are not what a join of the visible spans would give. */
export interface EdgeCaveats {
  /** The services that have spans in a trace which was too large to join with all its earlier spans. */
  readonly truncated: readonly (readonly [tenant: string, service: string])[];
  /** Shared span IDs give a span another parent for a client that sees the last two services, but not the first. */
  readonly ambiguous: readonly (readonly [tenant: string, hidden: string, visible: string, alsoVisible: string])[];
}

interface PeriodBounds {
  readonly minute: number;
  /** The start times of the rows' spans, after the beginning of the minute. */
  minOffsetNs: number;
  maxOffsetNs: number;
  /** These positions include the table's entries of every trace that has a span in the period. */
  first: number;
  last: number;
}

export interface EdgePeriod extends Readonly<PeriodBounds> {
  readonly rows: Uint8Array;
}

export interface EdgeTable {
  /** Each is the JSON of `TableLabels`. */
  readonly labels: readonly string[];
  readonly caveats: EdgeCaveats;
  readonly periods: readonly EdgePeriod[];
}

export function getPeriodTime({ minute, minOffsetNs, maxOffsetNs }: EdgePeriod): TimeRangeNs {
  const startNs = BigInt(minute) * nsPerMinute;
  return { fromNs: startNs + BigInt(minOffsetNs), toNs: startNs + BigInt(maxOffsetNs) };
}

/** The sum of rows that have the same labels. */
export abstract class RowSum {
  count = 0;
  /** The first minute in which spans were added. */
  firstMinute = Infinity;
  longestNs = 0;

  add(count: number, firstMinute: number, longestNs: number): void {
    this.count += count;
    if (firstMinute < this.firstMinute) this.firstMinute = firstMinute;
    if (longestNs > this.longestNs) this.longestNs = longestNs;
  }

  abstract addBucket(bucket: number, count: number): void;
}

/** The input of `SparseRowSum.durations.add`, which is reused to avoid an allocation per span. */
const singleBucket = { longestNs: 0, buckets: [0], counts: [0] };

/** For the many rows of a table, most of which have few buckets. */
class SparseRowSum extends RowSum {
  readonly durations = new HistogramAccumulator();

  addBucket(bucket: number, count: number): void {
    singleBucket.buckets[0] = bucket;
    singleBucket.counts[0] = count;
    this.durations.add(singleBucket);
  }
}

const bucketsPerChunk = 64;

/** For the totals of a query, to which every period adds. */
export class DenseRowSum extends RowSum {
  readonly #chunks: (Float64Array | undefined)[] = [];

  addBucket(bucket: number, count: number): void {
    const chunk = (this.#chunks[Math.floor(bucket / bucketsPerChunk)] ??= new Float64Array(bucketsPerChunk));
    chunk[bucket % bucketsPerChunk] = (chunk[bucket % bucketsPerChunk] as number) + count;
  }

  toHistogram(): DurationHistogram {
    const buckets: number[] = [];
    const counts: number[] = [];
    for (const [position, chunk = []] of this.#chunks.entries())
      for (let offset = 0; offset < chunk.length; offset += 1) {
        if (chunk[offset] === 0) continue;
        buckets.push(bucketsPerChunk * position + offset);
        counts.push(chunk[offset] as number);
      }
    return { longestNs: this.longestNs, buckets, counts };
  }
}

const encodingVersion = 1;
const location = 'edge table';
const nsPerMinuteNumber = Number(nsPerMinute);

/** Adds each row of a period to the sum that `getSum` returns for its label number. Throws `CorruptionError`. */
export function addPeriodRows({ minute, rows }: EdgePeriod, getSum: (label: number) => RowSum): void {
  const reader = new VarintReader(rows);
  while (!reader.isAtEnd) {
    const sum = getSum(reader.readVarint());
    const minuteOffset = reader.readSigned();
    const count = reader.readSigned();
    sum.add(count, minuteOffset < 0 ? Infinity : minute + minuteOffset, 1_000 * reader.readSigned());
    for (let remaining = reader.readVarint(), bucket = 0; remaining > 0 && reader.isValid; remaining -= 1)
      sum.addBucket((bucket += reader.readVarint()), reader.readSigned());
  }
  if (!reader.isValid) throw new CorruptionError(location, 'a row is truncated');
}

/** Keeps a duration within the range of `writeSigned`. That is 71 years. */
const maxDurationUs = 2 ** 51;

function writeRow(writer: ByteWriter, label: number, minute: number, row: SparseRowSum): void {
  const { count, firstMinute, longestNs } = row;
  const { buckets, counts } = row.durations;
  let bucketCount = 0;
  for (const bucketSize of counts) if (bucketSize !== 0) bucketCount += 1;
  // Even if the counts cancel out, the added span may be the longest.
  if (count === 0 && bucketCount === 0 && longestNs === 0) return;
  writer.writeVarint(label);
  writer.writeSigned(firstMinute === Infinity ? -1 : firstMinute - minute);
  writer.writeSigned(count);
  writer.writeSigned(Math.min(maxDurationUs, Math.ceil(longestNs / 1_000)));
  writer.writeVarint(bucketCount);
  for (let index = 0, previous = 0; index < buckets.length; index += 1) {
    if (counts[index] === 0) continue;
    writer.writeVarint((buckets[index] as number) - previous);
    writer.writeSigned(counts[index] as number);
    previous = buckets[index] as number;
  }
}

/** Throws `CorruptionError`. */
export function decodeEdgeTable(bytes: Uint8Array, codec: Codec): EdgeTable {
  const reader = new VarintReader(decodeCompressed(bytes, encodingVersion, codec, location));
  const labels = reader.readStrings();
  const caveats = labels.pop();
  const periods: EdgePeriod[] = [];
  for (let count = reader.readVarint(); count > 0 && reader.isValid; count -= 1)
    periods.push({
      minute: reader.readSigned(),
      minOffsetNs: reader.readSigned(),
      maxOffsetNs: reader.readSigned(),
      first: reader.readSigned(),
      last: reader.readSigned(),
      rows: reader.readBytes(reader.readVarint()),
    });
  if (!reader.isValid || caveats === undefined) throw new CorruptionError(location, 'data is truncated');
  return { labels, caveats: JSON.parse(caveats) as EdgeCaveats, periods };
}

export class PeriodSum implements PeriodBounds {
  readonly minute: number;
  minOffsetNs = Infinity;
  maxOffsetNs = -Infinity;
  first = Infinity;
  last = -Infinity;
  readonly rows = new Map<number, SparseRowSum>();

  constructor(minute: number) {
    this.minute = minute;
  }

  includeStart(offsetNs: number): void {
    if (offsetNs < this.minOffsetNs) this.minOffsetNs = offsetNs;
    if (offsetNs > this.maxOffsetNs) this.maxOffsetNs = offsetNs;
  }

  includeEntries(first: number, last: number): void {
    if (first < this.first) this.first = first;
    if (last > this.last) this.last = last;
  }

  getRow(label: number): SparseRowSum {
    let row = this.rows.get(label);
    if (row === undefined) this.rows.set(label, (row = new SparseRowSum()));
    return row;
  }
}

export class EdgeTableWriter {
  readonly #labelNumbers = new Map<string, number>();
  readonly #periods = new Map<number, PeriodSum>();
  readonly #caveats = { truncated: new Set<string>(), ambiguous: new Set<string>() };

  /** Returns the number of the labels. */
  addLabels(json: string): number {
    return this.#labelNumbers.getOrInsert(json, this.#labelNumbers.size);
  }

  /** `key` identifies the period, which must not overlap another one. */
  getPeriod(key: number, minute: number): PeriodSum {
    let period = this.#periods.get(key);
    if (period === undefined) this.#periods.set(key, (period = new PeriodSum(minute)));
    return period;
  }

  addCaveat<Kind extends keyof EdgeCaveats>(kind: Kind, caveat: EdgeCaveats[Kind][number]): void {
    this.#caveats[kind].add(JSON.stringify(caveat));
  }

  /** Adds another table, in periods of `periodMinutes`. Its own must not be longer. */
  *addTable({ labels, caveats, periods }: EdgeTable, periodMinutes: number): Generator<void, void, void> {
    const labelNumbers = labels.map((json) => this.addLabels(json));
    for (const caveat of caveats.truncated) this.addCaveat('truncated', caveat);
    for (const caveat of caveats.ambiguous) this.addCaveat('ambiguous', caveat);
    for (const period of periods) {
      const minute = period.minute - (period.minute % periodMinutes);
      const sum = this.getPeriod(minute, minute);
      sum.includeStart((period.minute - minute) * nsPerMinuteNumber + period.minOffsetNs);
      sum.includeStart((period.minute - minute) * nsPerMinuteNumber + period.maxOffsetNs);
      sum.includeEntries(period.first, period.last);
      addPeriodRows(period, (label) => sum.getRow(labelNumbers[label] as number));
      yield;
    }
  }

  *encode(codec: Codec): Generator<void, Uint8Array, void> {
    const { labels, numbers } = yield* this.#limitPeers();
    const { truncated, ambiguous } = this.#caveats;
    const periods = [...this.#periods.values()].filter(({ rows }) => rows.size > 0);
    const writer = new ByteWriter();
    writer.writeStrings([...labels, `{"truncated":[${[...truncated].join()}],"ambiguous":[${[...ambiguous].join()}]}`]);
    writer.writeVarint(periods.length);
    for (const period of periods) {
      const { minute, minOffsetNs, maxOffsetNs, first, last } = period;
      const rowWriter = new ByteWriter();
      for (const [label, row] of labels.length === numbers.length ? period.rows : mergeRows(period, numbers))
        writeRow(rowWriter, label, minute, row);
      for (const value of [minute, minOffsetNs, maxOffsetNs, first, last]) writer.writeSigned(value);
      writer.writeVarint(rowWriter.length);
      writer.writeBytes(rowWriter.bytes);
      yield;
    }
    return encodeCompressed(writer.bytes, encodingVersion, codec);
  }

  /** Returns the labels that remain once excess peers are collapsed, and the new number of each of the present ones. */
  *#limitPeers(): Generator<void, { labels: string[]; numbers: number[] }, void> {
    const limiter = new PeerLimiter();
    const parsed: (readonly [string, TableLabels])[] = [];
    for (const json of this.#labelNumbers.keys()) {
      const labels = JSON.parse(json) as TableLabels;
      limiter.observe(labels);
      if (parsed.push([json, labels]) % labelsPerYield === 0) yield;
    }
    const limitedNumbers = new Map<string, number>();
    const numbers: number[] = [];
    for (const [json, labels] of parsed) {
      const limited = limiter.limit(labels);
      const number = limitedNumbers.getOrInsert(
        limited === labels ? json : JSON.stringify(limited),
        limitedNumbers.size,
      );
      if (numbers.push(number) % labelsPerYield === 0) yield;
    }
    return { labels: [...limitedNumbers.keys()], numbers };
  }
}

const labelsPerYield = 256;

function mergeRows({ minute, rows }: PeriodSum, labelNumbers: readonly number[]): PeriodSum['rows'] {
  const merged = new PeriodSum(minute);
  for (const [label, { count, firstMinute, longestNs, durations }] of rows) {
    const row = merged.getRow(labelNumbers[label] as number);
    row.add(count, firstMinute, longestNs);
    row.durations.add(durations);
  }
  return merged.rows;
}

/** The series and rollup rows of a format 2 summary, in the columnar layout described at `sectionTags.summary`. */
import { minuteMs } from '../../common/units.ts';
import { CorruptionError } from '../storage-errors.ts';
import type { ByteWriter, VarintReader } from '../varint.ts';
import { fineBucketCount } from './rollups.ts';

export interface SummaryRollupColumns {
  /** Per deployment, which is a pair of service and version: the string IDs of both. */
  readonly deploymentService: Uint32Array;
  readonly deploymentVersion: Uint32Array;
  /**
   * Per series: its deployment, and the string IDs of its operation and called address. Series 0 is the catch-all, and
   * has no rows if it has no spans.
   */
  readonly deployment: Uint32Array;
  readonly operation: Uint32Array;
  readonly address: Uint32Array;
  /**
   * Per series: its `labelBits`, its longest duration (see `toDurationStep`) and its frame mask (see
   * `SeriesColumns.frames`).
   */
  readonly bits: Uint8Array;
  readonly longest: Uint8Array;
  readonly frames: Uint8Array;
  /** Per row: its series, its minute since the Unix epoch, and its longest duration, rounded up. */
  readonly series: Uint32Array;
  readonly minute: Uint32Array;
  readonly longestUs: Float64Array;
  /** Per row: the end of its range in `bucket` and `counts`. Each range starts where the previous row's range ends. */
  readonly bucketsEnd: Uint32Array;
  /** The non-empty histogram buckets (see duration-buckets.ts), ascending within each row, and their span counts. */
  readonly bucket: Uint16Array;
  readonly counts: Uint32Array;
}

/** The columns that rollups need. Only searches use `longest` and `frames`. */
export type RollupColumns = Omit<SummaryRollupColumns, 'longest' | 'frames'>;

export type LabelColumns = Pick<
  RollupColumns,
  'deploymentService' | 'deploymentVersion' | 'deployment' | 'operation' | 'address' | 'bits'
>;

export type DurationColumns = Pick<RollupColumns, 'longestUs' | 'bucketsEnd' | 'bucket' | 'counts'>;

/** Everything but the durations. */
export interface RollupCounts extends LabelColumns, Pick<RollupColumns, 'series' | 'minute'> {
  /** Per row: the number of spans. */
  readonly spanCounts: Uint32Array;
}

/** An exclusive upper bound on the minute of any span timestamp. */
const minuteUpperBound = 2 ** 29;
const twoPow32 = 2 ** 32;

/** Returns the minute relative to which the rows' minutes are stored. */
const getBaseMinute = (blockTimeMs: number): number => Math.min(minuteUpperBound, Math.floor(blockTimeMs / minuteMs));

export function writeRollupColumns(table: ByteWriter, columns: SummaryRollupColumns, blockTimeMs: number): void {
  const { deployment, deploymentService, series, minute, longestUs, bucketsEnd, bucket } = columns;
  table.writeVarint(deploymentService.length);
  table.writeVarints(deploymentService);
  table.writeVarints(columns.deploymentVersion);
  table.writeVarint(deployment.length);
  for (const column of [deployment, columns.operation, columns.address]) table.writeVarints(column);
  for (const column of [columns.bits, columns.longest, columns.frames]) table.writeBytes(column);
  table.writeVarint(series.length);
  table.writeVarints(series);
  const blockMinute = getBaseMinute(blockTimeMs);
  // Zigzag encoding. Nearly all minutes are shortly before the block time.
  table.writeVarints(
    minute.map((rowMinute) =>
      rowMinute <= blockMinute ? 2 * (blockMinute - rowMinute) : 2 * (rowMinute - blockMinute) - 1,
    ),
  );
  // The high part is almost always zero, because 2^32 microseconds is 71 minutes.
  for (let row = 0; row < longestUs.length; row += 1) table.writeVarint((longestUs[row] as number) % twoPow32);
  for (let row = 0; row < longestUs.length; row += 1)
    table.writeVarint(Math.floor((longestUs[row] as number) / twoPow32));
  table.writeVarints(bucketsEnd.map((end, row) => end - getBucketsStart(bucketsEnd, row)));
  for (let row = 0; row < bucketsEnd.length; row += 1) {
    let previous = 0;
    for (let i = getBucketsStart(bucketsEnd, row); i < (bucketsEnd[row] as number); i += 1) {
      table.writeVarint((bucket[i] as number) - previous);
      previous = bucket[i] as number;
    }
  }
  table.writeVarints(columns.counts);
}

export const getBucketsStart = (bucketsEnd: Uint32Array, row: number): number =>
  row === 0 ? 0 : (bucketsEnd[row - 1] as number);

/** The inverse of `writeRollupColumns`. Check the result with `validateRollupColumns`. */
export function readRollupColumns(reader: VarintReader, blockTimeMs: number): SummaryRollupColumns {
  const deploymentCount = reader.readVarint();
  const deploymentService = reader.readUint32Array(deploymentCount);
  const deploymentVersion = reader.readUint32Array(deploymentCount);
  const seriesCount = reader.readVarint();
  const deployment = reader.readUint32Array(seriesCount);
  const operation = reader.readUint32Array(seriesCount);
  const address = reader.readUint32Array(seriesCount);
  const bits = reader.readBytes(seriesCount);
  const longest = reader.readBytes(seriesCount);
  const frames = reader.readBytes(seriesCount);
  const rowCount = reader.readVarint();
  const series = reader.readUint32Array(rowCount);
  const minute = reader.readUint32Array(rowCount);
  const longestLow = reader.readUint32Array(rowCount);
  const longestHigh = reader.readUint32Array(rowCount);
  const bucketsEnd = reader.readUint32Array(rowCount);
  const longestUs = new Float64Array(bucketsEnd.length);
  const blockMinute = getBaseMinute(blockTimeMs);
  let end = 0;
  for (let row = 0; row < bucketsEnd.length; row += 1) {
    const zigzag = minute[row] as number;
    minute[row] = zigzag % 2 === 0 ? blockMinute - zigzag / 2 : blockMinute + (zigzag + 1) / 2;
    longestUs[row] = (longestHigh[row] as number) * twoPow32 + (longestLow[row] as number);
    end += bucketsEnd[row] as number;
    bucketsEnd[row] = end;
  }
  const [bucket, counts] = [reader.readUint16Array(end), reader.readUint32Array(end)];
  for (let row = 0, i = 0; row < bucketsEnd.length && reader.isValid; row += 1) {
    let previous = 0;
    for (; i < (bucketsEnd[row] as number); i += 1) bucket[i] = previous += bucket[i] as number;
  }
  return {
    deploymentService,
    deploymentVersion,
    deployment,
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

/** Whether every row has at least one bucket, and its buckets are valid and strictly ascending. */
function hasValidBuckets(bucketsEnd: Uint32Array, bucket: Uint16Array): boolean {
  let i = 0;
  for (let row = 0; row < bucketsEnd.length; row += 1) {
    const end = bucketsEnd[row] as number;
    if (i >= end || (bucket[end - 1] as number) >= fineBucketCount) return false;
    for (i += 1; i < end; i += 1) if ((bucket[i - 1] as number) >= (bucket[i] as number)) return false;
  }
  return true;
}

function areBelow(values: Uint32Array, end: number): boolean {
  for (let i = 0; i < values.length; i += 1) if ((values[i] as number) >= end) return false;
  return true;
}

/** Whether all IDs and minutes are in range. */
export function areRowsValid(columns: Omit<RollupColumns, keyof DurationColumns>, stringCount: number): boolean {
  const { deploymentService, deploymentVersion, deployment, operation, address, series, minute } = columns;
  return (
    [deploymentService, deploymentVersion, operation, address].every((values) => areBelow(values, stringCount)) &&
    // The catch-all series has no deployment.
    areBelow(deployment.subarray(1), deploymentService.length) &&
    areBelow(series, deployment.length) &&
    areBelow(minute, minuteUpperBound)
  );
}

/** Throws `CorruptionError` if an ID or value is out of range. */
export function validateRollupColumns(columns: RollupColumns, stringCount: number, location: string): void {
  if (!areRowsValid(columns, stringCount) || !hasValidBuckets(columns.bucketsEnd, columns.bucket))
    throw new CorruptionError(location, 'invalid rollup rows');
}

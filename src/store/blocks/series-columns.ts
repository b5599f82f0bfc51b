/**
 * The series of a block as searches use them: their labels, longest durations and frames. This is also the series
 * layout of a format 1 summary (see `sectionTags.summary`).
 */
import type { ByteWriter, VarintReader } from '../varint.ts';
import { durationBucketCount } from './summary-constants.ts';

/**
 * Longest durations are quantized logarithmically, with eight steps per doubling from 1 microsecond. The last step is
 * unbounded.
 */
const maxDurationStep = 255;

export interface SeriesColumns {
  /**
   * Per series: the string IDs of its service and operation, and its `labelBits`. Series 0 is the catch-all, which
   * holds the spans that fit no other series. An unused catch-all has a frame mask of 0.
   */
  readonly service: Uint16Array | Uint32Array;
  readonly operation: Uint16Array | Uint32Array;
  readonly bits: Uint8Array;
  /** Per series: its longest duration (see `toDurationStep`). */
  readonly longest: Uint8Array;
  /** Per series: a mask in which bit n is set if a frame whose index modulo 8 is n has a span of the series. */
  readonly frames: Uint8Array;
}

export interface SeriesWithCounts {
  readonly series: SeriesColumns;
  /** Returns the span count of each series. Computed on demand, because the index does not need it. */
  readonly countSpans: () => Uint32Array;
}

/** Quantizes a duration, rounding up, so that `getStepLimitNs` of the result is never below `durationNs`. */
export function toDurationStep(durationNs: number): number {
  return durationNs <= 1_000 ? 1 : Math.min(maxDurationStep, 2 + Math.floor(8 * Math.log2(durationNs / 1_000)));
}

/** Precomputed, because a search looks up thousands of steps per index window. */
const stepLimitsNs = Float64Array.from({ length: maxDurationStep + 1 }, (_, step) =>
  step === maxDurationStep ? Infinity : 1_000 * 2 ** ((step - 1) / 8) * 1.000_001,
);

/** Returns the upper bound on the durations in a step. */
export const getStepLimitNs = (step: number): number => stepLimitsNs[step] as number;

/** The input of `writeSeries`, for format 1. Series 0 is the catch-all, whose frame mask is 0 if it has no spans. */
export interface SeriesSource {
  readonly seriesCount: number;
  // Per series, as in `SeriesColumns`, except that the longest duration is not quantized yet.
  readonly service: Uint32Array;
  readonly operation: Uint32Array;
  readonly bits: Uint8Array;
  readonly longestNs: Float64Array;
  readonly frames: Uint8Array;
  /** Per series: its histogram is stored for the buckets [firstBucket, endBucket). */
  readonly firstBucket: Uint8Array;
  readonly endBucket: Uint8Array;
  /** The duration histograms: `durationBucketCount` consecutive counts per series. */
  readonly counts: Uint32Array;
}

export function writeSeries(table: ByteWriter, source: SeriesSource): void {
  const { seriesCount, firstBucket, endBucket, counts } = source;
  table.writeVarint(seriesCount);
  for (const column of [source.service, source.operation, source.bits]) table.writeVarints(column);
  const longest = new Uint8Array(seriesCount);
  for (let series = 0; series < seriesCount; series += 1)
    longest[series] = toDurationStep(source.longestNs[series] as number);
  table.writeBytes(longest);
  table.writeBytes(source.frames);
  table.writeBytes(firstBucket);
  table.writeBytes(endBucket);
  for (let series = 0; series < seriesCount; series += 1) {
    const countsStart = series * durationBucketCount;
    table.writeVarints(
      counts,
      countsStart + (firstBucket[series] as number),
      countsStart + (endBucket[series] as number),
    );
  }
}

/** The inverse of `writeSeries`. */
export function readSeries(reader: VarintReader): SeriesWithCounts {
  const seriesCount = reader.readVarint();
  const [service, operation] = [reader.readUint16Array(seriesCount), reader.readUint16Array(seriesCount)];
  const bits = reader.readBytes(seriesCount);
  const longest = reader.readBytes(seriesCount);
  const frames = reader.readBytes(seriesCount);
  const [firstBucket, endBucket] = [reader.readBytes(seriesCount), reader.readBytes(seriesCount)];
  // Only the sum of the buckets is used. Later formats have their histograms in the rollups.
  const spanCounts = new Uint32Array(endBucket.length);
  for (let series = 0; series < endBucket.length && reader.isValid; series += 1)
    for (let bucket = firstBucket[series] as number; bucket < (endBucket[series] as number); bucket += 1)
      spanCounts[series] = (spanCounts[series] as number) + reader.readVarint();
  return { series: { service, operation, bits, longest, frames }, countSpans: () => spanCounts };
}

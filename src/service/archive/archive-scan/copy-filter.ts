/**
 * Recognizes the versions of a span across archive files and the log. They start in the same microsecond, so the keys are
 * kept by time bucket, and a bucket is dropped after the last row group that has spans in it. The memory thus follows
 * the overlap of the row groups, and not the length of the time range.
 */
import { badRequest } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { MiB, nsPerUs } from '../../../common/units.ts';
import type { TimeBuckets } from '../../../archive/archive-reader.ts';
import { traceIdBytes } from '../../../otlp/constants.ts';
import { formatVersionOrigin, hashSpanContents, isFinished } from '../../../otlp/span-versions.ts';
import type { SpanSelection } from '../../../query/scan/span-scan.ts';
import { copySpan, type SpanSlice, type SpanVisitor, visitEachSpan } from '../../../query/spans/span-slice.ts';
import { computeSpanKey } from '../../../query/spans/block-spans.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../../../query/time/time-range.ts';

interface SeenSpan {
  /** The result of `formatVersionOrigin`. If all versions are kept, a hash of the contents instead. */
  readonly identity: string;
  /** Those of the version that was visited. Null as long as none is finished. */
  amounts: string | null;
  /** Whether a finished version has met the condition. */
  isMatch: boolean;
  /** Another span with the same key. */
  readonly next: SeenSpan | undefined;
}

export interface RowHandler {
  /** Measures the row if it meets the condition, and returns whether it does. */
  readonly add: (...row: Parameters<SpanVisitor>) => boolean;
  readonly matches: (...row: Parameters<SpanVisitor>) => boolean;
}

const maxBuckets = 2 ** 20;
const maxLogRowBytes = 32 * MiB;
const minBucketUs = 1_000_000n;
/** Bounds the work for spans that all have the same IDs. Beyond it, copies among them are not recognized. */
const maxVersions = 1_000;

export class CopyFilter {
  readonly buckets: TimeBuckets;
  /** The hex ID of a trace with finished versions that disagree on an amount. */
  disputedTraceId: string | undefined;
  /** Per bucket: the number of the last row group that has spans in it, counted from 1. */
  readonly #lastGroups: Uint32Array;
  readonly #versionsByBucket = new Map<number, Map<number, SeenSpan>>();
  readonly #unfinished = new Map<SeenSpan, SpanSlice>();
  readonly #logRowsByBucket = new Map<number, SpanSlice[]>();
  readonly #handler: RowHandler;
  readonly #rules: Pick<SpanSelection, 'keepsVersions' | 'formatAmounts'>;
  #size = 0;
  #unfinishedBytes = 0;
  #logRowBytes = 0;

  constructor(time: TimeRangeNs, rules: Pick<SpanSelection, 'keepsVersions' | 'formatAmounts'>, handler: RowHandler) {
    this.#handler = handler;
    this.#rules = rules;
    const lengthUs = time.toNs / nsPerUs - time.fromNs / nsPerUs;
    this.buckets = { time, widthUs: minBucketUs + lengthUs / BigInt(maxBuckets) };
    this.#lastGroups = new Uint32Array(Number(lengthUs / this.buckets.widthUs) + 1);
  }

  /** Announces the row groups, in the order in which they will be read. */
  expect(groupNumber: number, buckets: Uint32Array): void {
    for (const bucket of buckets) this.#lastGroups[bucket] = groupNumber;
  }

  *finish(groupNumber: number, buckets: Uint32Array): Generator<void, void, void> {
    for (const bucket of buckets) {
      if (this.#lastGroups[bucket] !== groupNumber) continue;
      yield* visitEachSpan(this.#logRowsByBucket.get(bucket) ?? [], (scope, bytes, fields) =>
        this.visitOnce(scope, bytes, fields),
      );
      this.#logRowsByBucket.delete(bucket);
      this.#size -= this.#versionsByBucket.get(bucket)?.size ?? 0;
      this.#versionsByBucket.delete(bucket);
    }
  }

  /** Returns at most `maxCount` ascending ranges that cover all expected spans. */
  listRanges(maxCount: number): TimeRangeNs[] {
    const runs: [first: number, last: number][] = [];
    for (let bucket = 0; bucket < this.#lastGroups.length; bucket += 1) {
      if (this.#lastGroups[bucket] === 0) continue;
      const last = runs.at(-1);
      if (last?.[1] === bucket - 1) last[1] = bucket;
      else runs.push([bucket, bucket]);
    }
    const getGap = (position: number): number => (runs[position]?.[0] ?? 0) - (runs[position - 1]?.[1] ?? -Infinity);
    const starts = [...runs.keys()]
      .toSorted((a, b) => getGap(b) - getGap(a))
      .slice(0, maxCount)
      .toSorted((a, b) => a - b);
    const { time, widthUs } = this.buckets;
    const getStartNs = (bucket = 0): bigint => (time.fromNs / nsPerUs + BigInt(bucket) * widthUs) * nsPerUs;
    return starts.map((start, position) => {
      const [, last = 0] = runs[(starts[position + 1] ?? runs.length) - 1] ?? [];
      return intersectTimeRanges(time, { fromNs: getStartNs(runs[start]?.[0]), toNs: getStartNs(last + 1) - 1n });
    });
  }

  /** The matching spans of which no finished version was seen. One may exist that does not meet the condition. */
  get unfinishedSpans(): SpanSlice[] {
    return [...this.#unfinished.values()];
  }

  /** The log is scanned first, but its versions arrived last. They wait for the archived ones while memory allows. */
  readonly visitLogRow: SpanVisitor = (scope, bytes, fields) => {
    const bucket = this.#findBucket(fields.startNs);
    if (bucket === null || this.#logRowBytes > maxLogRowBytes) return this.visitOnce(scope, bytes, fields);
    this.#logRowBytes += fields.end - fields.start;
    this.#logRowsByBucket.getOrInsert(bucket, []).push(copySpan(scope, bytes, fields));
  };

  /** Adds the row if it is the first finished version of its span. */
  visitOnce(...row: Parameters<SpanVisitor>): void {
    const handler = this.#handler;
    const [scope, bytes, fields] = row;
    const { keepsVersions = false, formatAmounts } = this.#rules;
    const seen = this.#findOrAdd(...row);
    if (seen === null) return void handler.add(...row);
    if (!keepsVersions && !isFinished(fields)) {
      if (seen.amounts !== null || this.#unfinished.has(seen) || !handler.matches(...row)) return;
      this.#unfinished.set(seen, copySpan(scope, bytes, fields));
      this.#unfinishedBytes += fields.end - fields.start;
      if (this.#unfinishedBytes > limits.archiveScanRecordBytesMax) throw createLimitError('archiveScanRecordBytesMax');
      return;
    }
    const amounts = formatAmounts?.(scope, bytes, fields) ?? '';
    if (seen.amounts === null) {
      this.#unfinishedBytes -= this.#unfinished.get(seen)?.end ?? 0;
      this.#unfinished.delete(seen);
      seen.amounts = amounts;
      seen.isMatch = handler.add(...row);
    } else if (seen.amounts !== amounts && (seen.isMatch || handler.matches(...row)))
      this.disputedTraceId ??= bytes.toString('hex', fields.traceIdOffset, fields.traceIdOffset + traceIdBytes);
  }

  /** Returns null if the archive cannot have a version of the span. */
  #findBucket(startNs: bigint): number | null {
    const { time, widthUs } = this.buckets;
    const bucket = Number((startNs / nsPerUs - time.fromNs / nsPerUs) / widthUs);
    return startNs < time.fromNs || startNs > time.toNs || this.#lastGroups[bucket] === 0 ? null : bucket;
  }

  #findOrAdd(...[scope, bytes, fields]: Parameters<SpanVisitor>): SeenSpan | null {
    const { startNs, kind, traceIdOffset, spanIdOffset } = fields;
    const bucket = this.#findBucket(startNs);
    if (bucket === null) return null;
    const versions = this.#versionsByBucket.getOrInsertComputed(bucket, () => new Map<number, SeenSpan>());
    const key = Math.abs(
      computeSpanKey(bytes, traceIdOffset, spanIdOffset) - (Number(startNs / nsPerUs) % 2 ** 32) * 8 - kind,
    );
    const identity =
      this.#rules.keepsVersions === true
        ? hashSpanContents(scope, bytes.subarray(fields.start, fields.end))
        : formatVersionOrigin(scope);
    const next = versions.get(key);
    for (let other = next, count = 0; other !== undefined && count < maxVersions; other = other.next, count += 1)
      if (other.identity === identity) return other;
    const seen = { identity, amounts: null, isMatch: false, next };
    versions.set(key, seen);
    if (next === undefined && (this.#size += 1) > limits.archiveScanSpansMax)
      throw createLimitError('archiveScanSpansMax');
    return seen;
  }
}

const createLimitError = (limit: 'archiveScanSpansMax' | 'archiveScanRecordBytesMax'): Error =>
  badRequest(
    'too many matching spans are in overlapping archive files to count each once: narrow the query or the time range, or query the files with SQL',
    { limit },
  );

/**
 * Recognizes the copies of a span across archive files and the log. Copies have the same start time, so the keys are
 * kept by time bucket, and a bucket is dropped after the last row group that has spans in it. The memory thus follows
 * the overlap of the row groups, and not the length of the time range.
 */
import { badRequest } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { nsPerUs } from '../../../common/units.ts';
import type { TimeBuckets } from '../../../archive/archive-reader.ts';
import { readTenant } from '../../../otlp/provenance.ts';
import type { SpanFields } from '../../../otlp/span-fields.ts';
import { sortAttributes } from '../../../otlp/attribute-order.ts';
import { span as spanSchema } from '../../../otlp/schema.ts';
import { computeSpanIdentity, sortScopeAttributes } from '../../../otlp/trace-merge.ts';
import { decodeServiceName } from '../../../query/filter/string-predicates.ts';
import { computeSpanKey } from '../../../query/spans/block-spans.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../../../query/time/time-range.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';

interface Version {
  /** 48 bits of the identity that the log compares. Only spans with the same IDs and start can collide. */
  readonly contentKey: number;
  /** Versions of one span also have the same kind, tenant and service. */
  readonly origin: string;
  isMatch: boolean;
  /** Another span with the same IDs. */
  readonly next: Version | undefined;
}

const maxBuckets = 2 ** 20;
const minBucketUs = 1_000_000n;
/** Bounds the work for spans that all have the same IDs. Beyond it, copies among them are not recognized. */
const maxVersions = 1_000;

const computeContentKey = (scope: BlockScope, span: Uint8Array): number =>
  Buffer.from(computeSpanIdentity(sortScopeAttributes(scope), sortAttributes(spanSchema, span))).readUIntBE(0, 6);

export class CopyFilter {
  readonly buckets: TimeBuckets;
  /** Whether a span that matched also exists with other contents. */
  hasDifferingCopies = false;
  /** Per bucket: the number of the last row group that has spans in it, counted from 1. */
  readonly #lastGroups: Uint32Array;
  readonly #versionsByBucket = new Map<number, Map<number, Version>>();
  readonly #originsByScope = new WeakMap<BlockScope, string>();
  #size = 0;

  constructor(time: TimeRangeNs) {
    const lengthUs = time.toNs / nsPerUs - time.fromNs / nsPerUs;
    this.buckets = { time, widthUs: minBucketUs + lengthUs / BigInt(maxBuckets) };
    this.#lastGroups = new Uint32Array(Number(lengthUs / this.buckets.widthUs) + 1);
  }

  /** Announces the row groups, in the order in which they will be read. */
  expect(groupNumber: number, buckets: Uint32Array): void {
    for (const bucket of buckets) this.#lastGroups[bucket] = groupNumber;
  }

  finish(groupNumber: number, buckets: Uint32Array): void {
    for (const bucket of buckets) {
      if (this.#lastGroups[bucket] !== groupNumber) continue;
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

  /** Calls `visit`, which returns whether the span matches, unless an equal span has been visited. */
  visitOnce(scope: BlockScope, bytes: Buffer, fields: SpanFields, visit: () => boolean): void {
    const { time, widthUs } = this.buckets;
    const { startNs, kind, traceIdOffset, spanIdOffset } = fields;
    const isInRange = startNs >= time.fromNs && startNs <= time.toNs;
    const bucket = Number((startNs / nsPerUs - time.fromNs / nsPerUs) / widthUs);
    if (!isInRange || this.#lastGroups[bucket] === 0) return void visit();
    const versions = this.#versionsByBucket.getOrInsertComputed(bucket, () => new Map<number, Version>());
    const key = Math.abs(computeSpanKey(bytes, traceIdOffset, spanIdOffset) - fields.startLow * 8 - kind);
    const [contentKey, origin, next] = [
      computeContentKey(scope, bytes.subarray(fields.start, fields.end)),
      this.#getOrigin(scope),
      versions.get(key),
    ];
    const others: Version[] = [];
    for (let other = next; other !== undefined && others.length < maxVersions; other = other.next) others.push(other);
    if (others.some((other) => other.contentKey === contentKey)) return;
    const isMatch = visit();
    this.hasDifferingCopies ||= others.some((other) => other.origin === origin && (isMatch || other.isMatch));
    versions.set(key, { contentKey, origin, isMatch, next });
    if (next === undefined && (this.#size += 1) > limits.archiveScanSpansMax)
      throw badRequest(
        'too many matching spans are in overlapping archive files to count each once: narrow the query or the time range, or query the files with SQL',
        { limit: 'archiveScanSpansMax' },
      );
  }

  #getOrigin(scope: BlockScope): string {
    return this.#originsByScope.getOrInsertComputed(scope, () => `${readTenant(scope)} ${decodeServiceName(scope)}`);
  }
}

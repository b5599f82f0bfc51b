/**
 * Collects the spans of each result trace that meet the query's primary span condition, for a list of individual spans.
 * Traces and spans use the same order, so the highest-ranked spans are always in the highest-ranked traces, and the
 * list is complete.
 */
import type { MatchingSpan, RankedTrace } from '../../common/api-types.ts';
import { spanIdBytes, statusCode as statusCodes } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { decodeSpanName, decodeServiceName } from '../filter/string-predicates.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import { type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { compileSpanColumns, type SpanColumnReader } from './trace-columns.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';

/** The rank of a span for each order. Higher ranks come first. */
const rankFunctions = {
  newest: ({ startNs }: SpanFields): bigint => startNs,
  oldest: ({ startNs }: SpanFields): bigint => -startNs,
  longest: ({ durationNs }: SpanFields): bigint => BigInt(durationNs),
} as const;
export type SpanOrder = keyof typeof rankFunctions;

interface RankedItem {
  readonly rank: bigint;
}
interface TraceMatches {
  readonly spans: readonly (RankedItem & { readonly span: MatchingSpan })[];
  /** The total number of matching spans in the trace. Placeholders are listed, but not counted. */
  readonly count: number;
}

export interface MatchingSpanOptions {
  readonly order: SpanOrder;
  readonly maxSpansPerTrace: number;
  readonly columns: readonly string[];
}

/** When twice this many spans are retained across all traces, the lowest ranked are dropped. */
const maxRetainedSpans = 5_000;

export class MatchingSpanCollector {
  readonly #matcher;
  readonly #computeRank;
  readonly #maxSpansPerTrace;
  readonly #getColumnReader;
  readonly #fields = new SpanFields();
  readonly #matchesByTrace = new Map<string, TraceMatches>();
  #retainedSpanCount = 0;

  /** Throws a PatternError if the query has an invalid or oversized pattern. */
  constructor(query: TraceCondition, { order, maxSpansPerTrace, columns }: MatchingSpanOptions) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(query));
    this.#computeRank = rankFunctions[order];
    this.#maxSpansPerTrace = maxSpansPerTrace;
    this.#getColumnReader = columns.length === 0 ? null : compileSpanColumns(columns);
  }

  /** The `visit` callback of `SearchOptions`. */
  readonly visit = (
    traceId: string,
    spans: readonly SpanSlice[],
    _rankNs: bigint,
    time: TimeRangeNs,
  ): Iterable<void, void> => this.#collect(traceId, spans, time);

  *#collect(traceId: string, spans: readonly SpanSlice[], { fromNs, toNs }: TimeRangeNs): Generator<void, void, void> {
    const topSpans: (RankedItem & { readonly slice: SpanSlice })[] = [];
    let count = 0;
    yield* visitEachSpan(spans, (scope, bytes, fields, slice) => {
      if (fields.startNs < fromNs || fields.startNs > toNs) return;
      if (!this.#matcher.forScope(scope).matches(bytes, fields)) return;
      if (!isRecordScope(scope)) count += 1;
      topSpans.push({ rank: this.#computeRank(fields), slice });
      if (topSpans.length >= 2 * this.#maxSpansPerTrace) keepTop(topSpans, this.#maxSpansPerTrace);
    });
    keepTop(topSpans, this.#maxSpansPerTrace);
    const readColumns = this.#getColumnReader && (yield* this.#getColumnReader(spans));
    this.#retain(traceId, {
      spans: topSpans.map(({ rank, slice }) => ({ rank, span: this.#read(slice, readColumns) })),
      count,
    });
  }

  #read({ scope, bytes, start, end }: SpanSlice, readColumns: SpanColumnReader | null): MatchingSpan {
    const fields = this.#fields;
    fields.read(bytes, start, end);
    const { spanIdOffset, startNs, durationNs, statusCode } = fields;
    const columns = readColumns?.(scope, bytes, fields);
    return {
      spanId: bytes.toString('hex', spanIdOffset, spanIdOffset + spanIdBytes),
      service: decodeServiceName(scope),
      name: decodeSpanName(bytes, fields),
      startNs: String(startNs),
      durationNs: String(durationNs),
      failed: statusCode === statusCodes.error,
      ...(columns === undefined ? {} : { columns }),
    };
  }

  #retain(traceId: string, matches: TraceMatches): void {
    this.#retainedSpanCount += matches.spans.length - (this.#matchesByTrace.get(traceId)?.spans.length ?? 0);
    this.#matchesByTrace.set(traceId, matches);
    if (this.#retainedSpanCount <= 2 * maxRetainedSpans) return;
    const allSpans = [...this.#matchesByTrace.values()].flatMap(({ spans }) => spans);
    keepTop(allSpans, maxRetainedSpans);
    const retained = new Set(allSpans);
    this.#retainedSpanCount = retained.size;
    for (const [id, { spans, count }] of this.#matchesByTrace)
      this.#matchesByTrace.set(id, { spans: spans.filter((entry) => retained.has(entry)), count });
  }

  /** Removes and returns a trace's response fields: its top spans (`matching`) and its match count (`matches`). */
  takeMatches(traceId: string): Required<Pick<RankedTrace, 'matching' | 'matches'>> {
    const { spans, count } = this.#matchesByTrace.get(traceId) ?? { spans: [], count: 0 };
    this.#matchesByTrace.delete(traceId);
    this.#retainedSpanCount -= spans.length;
    return { matching: spans.map(({ span }) => span), matches: count };
  }
}

/** Sorts by descending rank and truncates to `count`, in place. */
function keepTop(items: RankedItem[], count: number): void {
  items.sort((a, b) => (a.rank > b.rank ? -1 : a.rank < b.rank ? 1 : 0));
  items.length = Math.min(items.length, count);
}

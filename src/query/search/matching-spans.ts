/**
 * The spans of each found trace that the query is about, for a list of single spans. A list in the order of the traces is complete:
 * the first spans of all are in the first traces of all.
 */
import type { MatchingSpan, RankedTrace } from '../../common/http-answers.ts';
import { spanIdBytes, statusCode as statusCodes } from '../../otlp/constants.ts';
import { readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { textAt } from '../filter/text-check.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import type { FoundSpan } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { columnsOfSpan } from './trace-columns.ts';

/** Which spans come first. Higher ranks do. */
const ranks = {
  newest: ({ startNs }: SpanFields): bigint => startNs,
  oldest: ({ startNs }: SpanFields): bigint => -startNs,
  longest: ({ durationNs }: SpanFields): bigint => BigInt(durationNs),
} as const;
export type SpanOrder = keyof typeof ranks;

interface Ranked {
  readonly rank: bigint;
}
interface Matches {
  readonly spans: readonly (Ranked & { readonly span: MatchingSpan })[];
  /** All spans of the trace that match. */
  readonly count: number;
}

export interface MatchingSpansOptions {
  readonly order: SpanOrder;
  /** Of each trace, at most. */
  readonly most: number;
  readonly columns: readonly string[];
}

/** Of all traces, twice as many are in memory at most. Those that come last go first. */
const heldMax = 5_000;
const spansPerStep = 64;

export class MatchingSpans {
  readonly #matcher;
  readonly #rankOf;
  readonly #most;
  readonly #columnsOf;
  readonly #fields = new SpanFields();
  readonly #found = new Map<string, Matches>();
  #held = 0;

  /** Throws a QuorateError if the query has a pattern that is wrong or too large. */
  constructor(query: TraceCondition, { order, most, columns }: MatchingSpansOptions) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(query));
    this.#rankOf = ranks[order];
    this.#most = most;
    this.#columnsOf = columns.length === 0 ? null : columnsOfSpan(columns);
  }

  /** Takes the spans of a trace that a search has found: see `SearchOptions`. */
  readonly visit = (
    traceId: string,
    spans: readonly FoundSpan[],
    _rankNs: bigint,
    time: TimeRangeNs,
  ): Iterable<void, void> => this.#choosing(traceId, spans, time);

  *#choosing(traceId: string, spans: readonly FoundSpan[], { fromNs, toNs }: TimeRangeNs): Generator<void, void, void> {
    const fields = this.#fields;
    const first: (Ranked & { readonly found: FoundSpan })[] = [];
    let count = 0;
    for (const [at, found] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      const { scope, bytes, start, end } = found;
      fields.read(bytes, start, end);
      if (fields.startNs < fromNs || fields.startNs > toNs) continue;
      if (!this.#matcher.forScope(scope).matches(bytes, fields)) continue;
      count += 1;
      first.push({ rank: this.#rankOf(fields), found });
      if (first.length >= 2 * this.#most) keepFirst(first, this.#most);
    }
    keepFirst(first, this.#most);
    this.#hold(traceId, { spans: first.map(({ rank, found }) => ({ rank, span: this.#read(found) })), count });
  }

  #read({ scope, bytes, start, end }: FoundSpan): MatchingSpan {
    const fields = this.#fields;
    fields.read(bytes, start, end);
    const { spanIdOffset, nameOffset, nameLength, startNs, durationNs, statusCode } = fields;
    const columns = this.#columnsOf?.(scope, bytes, fields);
    return {
      spanId: bytes.toString('hex', spanIdOffset, spanIdOffset + spanIdBytes),
      service: Buffer.from(readServiceName(scope.resourceBytes)).toString(),
      name: textAt(bytes, nameOffset, nameOffset + nameLength),
      startNs: String(startNs),
      durationNs: String(durationNs),
      failed: statusCode === statusCodes.error,
      ...(columns === undefined ? {} : { columns }),
    };
  }

  #hold(traceId: string, matches: Matches): void {
    this.#held += matches.spans.length - (this.#found.get(traceId)?.spans.length ?? 0);
    this.#found.set(traceId, matches);
    if (this.#held <= 2 * heldMax) return;
    const all = [...this.#found.values()].flatMap(({ spans }) => spans);
    keepFirst(all, heldMax);
    const kept = new Set(all);
    this.#held = kept.size;
    for (const [id, { spans, count }] of this.#found)
      this.#found.set(id, { spans: spans.filter((one) => kept.has(one)), count });
  }

  /** What the answer says of the trace. It can be asked for once. */
  take(traceId: string): Required<Pick<RankedTrace, 'matching' | 'matches'>> {
    const { spans, count } = this.#found.get(traceId) ?? { spans: [], count: 0 };
    this.#found.delete(traceId);
    this.#held -= spans.length;
    return { matching: spans.map(({ span }) => span), matches: count };
  }
}

/** Those with the highest ranks, the highest first. */
function keepFirst(all: Ranked[], most: number): void {
  all.sort((one, other) => (one.rank > other.rank ? -1 : one.rank < other.rank ? 1 : 0));
  all.length = Math.min(all.length, most);
}

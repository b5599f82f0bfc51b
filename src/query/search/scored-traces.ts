/** Orders matching traces by a score, whereas a plain search returns the newest first. */
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { SpanSlice } from '../scan/span-slice.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type RankedSummary, search, type SearchOptions, type SearchRequest } from './search.ts';

export interface ScoredTraces {
  /** In descending order of score. */
  readonly traces: readonly RankedSummary[];
  /** All traces that rank above this time were found (see ranking.ts). Null if the search is complete. */
  readonly searchedToNs: bigint | null;
  /** Whether the deadline ended the search. */
  readonly isTruncated: boolean;
}

const spansPerYield = 64;

/**
 * The score of a trace is the highest among its spans that meet the primary span condition. Also calls `options.visit`.
 */
export async function findScoredTraces(
  { traces, time, limit }: Pick<SearchRequest, 'traces' | 'time' | 'limit'>,
  scoreSpan: (span: SpanFields) => number,
  options: SearchOptions,
): Promise<ScoredTraces> {
  const scores = new Map<string, number>();
  const matcher = compileSpanCondition(getPrimarySpanCondition(traces));
  const fields = new SpanFields();
  const visit = function* (
    traceId: string,
    spans: readonly SpanSlice[],
    rankNs: bigint,
    searchTime: TimeRangeNs,
  ): Generator<void, boolean | void, void> {
    let maxScore = -Infinity;
    for (const [index, { scope, bytes, start, end }] of spans.entries()) {
      if (index % spansPerYield === 0) yield;
      fields.read(bytes, start, end);
      const { startNs } = fields;
      const score = scoreSpan(fields);
      if (score > maxScore && startNs >= time.fromNs && startNs <= time.toNs)
        if (matcher.forScope(scope).matches(bytes, fields)) maxScore = score;
    }
    scores.set(traceId, maxScore);
    return yield* options.visit?.(traceId, spans, rankNs, searchTime) ?? [];
  };
  const results = search({ traces, time, limit, after: null }, { ...options, visit });
  const summaries: RankedSummary[] = [];
  const getScore = ({ traceId }: RankedSummary): number => scores.get(traceId) ?? -Infinity;
  for (;;) {
    const step = await results.next();
    if (step.done !== true) {
      summaries.push(step.value);
      continue;
    }
    const { searchedToNs, isTruncated } = step.value;
    return { traces: summaries.sort((a, b) => getScore(b) - getScore(a)), searchedToNs, isTruncated };
  }
}

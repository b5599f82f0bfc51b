/** Orders matching traces by a score, whereas a plain search returns the newest first. */
import type { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import { visitEachSpan } from '../spans/span-slice.ts';
import { type RankedSummary, search, type SearchOptions, type SearchRequest, drainSearch } from './search.ts';

export interface ScoredTraces {
  /** In descending order of score. */
  readonly traces: readonly RankedSummary[];
  /** All traces that rank above this time were found (see ranking.ts). Null if the search is complete. */
  readonly searchedToNs: bigint | null;
  /** Whether the deadline ended the search. */
  readonly isTruncated: boolean;
  readonly getScore: (trace: RankedSummary) => number;
}

/** A trace's score is the highest among its spans that meet the primary span condition. Also calls `options.visit`. */
export async function findScoredTraces(
  request: Pick<SearchRequest, 'traces' | 'time' | 'limit' | 'candidates'>,
  scoreSpan: (span: SpanFields) => number,
  options: SearchOptions,
): Promise<ScoredTraces> {
  const { traces, time } = request;
  const scores = new Map<string, number>();
  const matcher = compileSpanCondition(getPrimarySpanCondition(traces));
  const visit: NonNullable<SearchOptions['visit']> = function* (traceId, spans, rankNs, searchTime) {
    let maxScore = -Infinity;
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      const { startNs } = fields;
      const score = scoreSpan(fields);
      if (score > maxScore && startNs >= time.fromNs && startNs <= time.toNs)
        if (matcher.forScope(scope).matches(bytes, fields)) maxScore = score;
    });
    scores.set(traceId, maxScore);
    return yield* options.visit?.(traceId, spans, rankNs, searchTime) ?? [];
  };
  const results = search({ ...request, after: null }, { ...options, visit });
  const summaries: RankedSummary[] = [];
  const getScore = ({ traceId }: RankedSummary): number => scores.get(traceId) ?? -Infinity;
  const { searchedToNs, isTruncated } = await drainSearch(results, (summary) => summaries.push(summary));
  return { traces: summaries.sort((a, b) => getScore(b) - getScore(a)), searchedToNs, isTruncated, getScore };
}

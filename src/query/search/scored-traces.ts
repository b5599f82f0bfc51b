/**
 * Orders matching traces by a score, whereas a plain search returns the newest first. The order is total: higher scores
 * come first, and the lower trace ID wins a tie. So the position of the last trace on a page identifies the next page.
 */
import type { Gap } from '../../common/gaps.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import { visitEachSpan } from '../spans/span-slice.ts';
import { type RankedSummary, search, type SearchOptions, type SearchRequest, drainSearch } from './search.ts';

export interface ScorePosition {
  readonly score: bigint;
  /** In hex. */
  readonly traceId: string;
}

export type ScoredSummary = RankedSummary & ScorePosition;

export interface OrderRequest extends Pick<SearchRequest, 'traces' | 'time' | 'limit'> {
  /** The last trace of the previous page. */
  readonly after?: ScorePosition | undefined;
}

export interface OrderedTraces {
  readonly traces: readonly ScoredSummary[];
  /** Whether the deadline passed before the result was certain. */
  readonly isTruncated: boolean;
  /** Reports partly expired traces that a join could not decide. */
  readonly gaps?: readonly Gap[];
}

export interface ScoredTraces extends OrderedTraces {
  /** All traces that rank above this time were found (see ranking.ts). Null if the search is complete. */
  readonly searchedToNs: bigint | null;
}

export interface Scoring {
  /** Returns null to ignore the span. A placeholder stands for the missing span of a log record. */
  readonly scoreSpan: (span: SpanFields, isPlaceholder: boolean) => bigint | null;
  /** Scores a trace none of whose spans has a score. */
  readonly scoreRank: (rankNs: bigint) => bigint;
}

/** Negative if `a` comes first. */
export function comparePositions(a: ScorePosition, b: ScorePosition): number {
  if (a.score !== b.score) return a.score > b.score ? -1 : 1;
  return a.traceId === b.traceId ? 0 : a.traceId < b.traceId ? -1 : 1;
}

export const isAfterPosition = (position: ScorePosition, after: ScorePosition | undefined): boolean =>
  after === undefined || comparePositions(position, after) > 0;

/**
 * Finds the newest `limit` traces that come after `request.after`, and sorts them. A trace's score is the highest among
 * its spans that meet the primary span condition. Also calls `options.visit`.
 */
export async function findScoredTraces(
  { after, ...request }: OrderRequest & Pick<SearchRequest, 'candidates' | 'scanTime'>,
  { scoreSpan, scoreRank }: Scoring,
  options: SearchOptions,
): Promise<ScoredTraces> {
  const { traces, time } = request;
  const scores = new Map<string, bigint>();
  const matcher = compileSpanCondition(getPrimarySpanCondition(traces));
  const visit: NonNullable<SearchOptions['visit']> = function* (traceId, spans, rankNs, searchTime) {
    let maxScore = null as bigint | null;
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      if (fields.startNs < time.fromNs || fields.startNs > time.toNs) return;
      const score = scoreSpan(fields, isRecordScope(scope));
      if (score !== null && (maxScore === null || score > maxScore) && matcher.forScope(scope).matches(bytes, fields))
        maxScore = score;
    });
    const score = maxScore ?? scoreRank(rankNs);
    if (!isAfterPosition({ score, traceId }, after)) return false;
    scores.set(traceId, score);
    return yield* options.visit?.(traceId, spans, rankNs, searchTime) ?? [];
  };
  const summaries: ScoredSummary[] = [];
  const { searchedToNs, isTruncated } = await drainSearch(
    search({ ...request, after: null }, { ...options, visit }),
    (summary) => summaries.push({ ...summary, score: scores.get(summary.traceId) as bigint }),
  );
  return { traces: summaries.sort(comparePositions), searchedToNs, isTruncated };
}

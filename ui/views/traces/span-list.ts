/** Lists the matching spans of a search individually, instead of their traces. */
import type { MatchingSpan, RankedTrace } from '../../../src/common/api-types.ts';
import { formatUrl } from '../../router.ts';
import type { TraceOrder, SearchState } from './search.ts';

export interface ListedSpan {
  readonly trace: RankedTrace;
  readonly span: MatchingSpan;
}

/** Spans with a higher rank come first. */
const rankByOrder: Readonly<Record<TraceOrder, (span: MatchingSpan) => bigint>> = {
  newest: ({ startNs }) => BigInt(startNs),
  oldest: ({ startNs }) => -BigInt(startNs),
  longest: ({ durationNs }) => BigInt(durationNs),
};

/**
 * Sorts the matching spans of all traces. Traces arrive ordered by their top-ranked span. If more traces can follow,
 * spans that rank below the last trace's top span are held back, because spans of later traces could precede them.
 */
export function rankSpans(traces: readonly RankedTrace[], order: TraceOrder, hasMore: boolean): ListedSpan[] {
  const spansByTrace = traces.map((trace) =>
    (trace.matching ?? []).map((span) => ({ trace, span, rank: rankByOrder[order](span) })),
  );
  const topRanks = spansByTrace.flatMap(([topSpan]) => (topSpan === undefined ? [] : [topSpan.rank]));
  const cutoffRank = topRanks.reduce<bigint | null>(
    (minRank, rank) => (minRank === null || rank < minRank ? rank : minRank),
    null,
  );
  return spansByTrace
    .flat()
    .filter(({ rank }) => !hasMore || cutoffRank === null || rank >= cutoffRank)
    .sort((a, b) => (a.rank > b.rank ? -1 : a.rank < b.rank ? 1 : 0));
}

export const getListedSpans = ({ traces, trailer, criteria: { order } }: SearchState): ListedSpan[] =>
  rankSpans(traces, order, trailer?.next !== null);

/** Returns a link to the trace, with the span selected. */
export const buildSpanLink = ({ trace: { traceId }, span: { spanId } }: ListedSpan): string =>
  formatUrl({ path: `/ui/trace/${traceId}`, parameters: { span: spanId } });

/** Counts the traces that have more matching spans than were returned. */
export const countTruncatedTraces = (traces: readonly RankedTrace[]): number =>
  traces.filter(({ matches: matchCount = 0, matching: returnedSpans = [] }) => matchCount > returnedSpans.length)
    .length;

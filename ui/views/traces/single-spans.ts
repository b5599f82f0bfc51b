/** Single spans in place of traces: those that match the search, in the order of the list. */
import type { MatchingSpan, RankedTrace } from '../../../src/common/http-answers.ts';
import { formatUrl } from '../../router.ts';
import { isOnlyPage, type Order, type Search } from './search.ts';

export interface ListedSpan {
  readonly trace: RankedTrace;
  readonly span: MatchingSpan;
}

/** Spans with a higher rank come first. */
const ranks: Readonly<Record<Order, (span: MatchingSpan) => bigint>> = {
  newest: ({ startNs }) => BigInt(startNs),
  oldest: ({ startNs }) => -BigInt(startNs),
  longest: ({ durationNs }) => BigInt(durationNs),
};

/**
 * Each trace comes with its first spans, and the traces are in the order of their first one. So if more traces can follow, what
 * ranks below the first span of the last trace waits for them: their spans can stand before it.
 */
export function spansIn(traces: readonly RankedTrace[], order: Order, hasMore: boolean): ListedSpan[] {
  const all = traces.map((trace) => (trace.matching ?? []).map((span) => ({ trace, span, rank: ranks[order](span) })));
  const firsts = all.flatMap(([first]) => (first === undefined ? [] : [first.rank]));
  const least = firsts.reduce<bigint | null>((low, rank) => (low === null || rank < low ? rank : low), null);
  return all
    .flat()
    .filter(({ rank }) => !hasMore || least === null || rank >= least)
    .sort((one, other) => (one.rank > other.rank ? -1 : one.rank < other.rank ? 1 : 0));
}

/** Those of the list. */
export const listedSpans = ({ traces, end, wanted: { order } }: Search): ListedSpan[] =>
  spansIn(traces, order, order === 'newest' ? end?.next !== null : isOnlyPage(order, traces));

/** To the trace, with the span selected. */
export const spanLink = ({ trace: { traceId }, span: { spanId } }: ListedSpan): string =>
  formatUrl({ path: `/ui/trace/${traceId}`, parameters: { span: spanId } });

/** Traces that have more such spans than the list got. */
export const cutTraces = (traces: readonly RankedTrace[]): number =>
  traces.filter(({ matches = 0, matching = [] }) => matches > matching.length).length;

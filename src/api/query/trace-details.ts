/**
 * The optional details of each trace in a search result: attribute values (`columns`), matching spans (`matching`), and
 * a summary of an AI agent's turn (`turns`).
 */
import { MatchingSpanCollector, type SpanOrder } from '../../query/search/matching-spans.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { TraceColumns } from '../../query/search/trace-columns.ts';
import { TurnCollector } from '../../query/analysis/trace-turns.ts';
import type { SearchRequest } from '../../service/searches.ts';
import type { PriceList } from '../prices/prices.ts';
import type { QueryParameters } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';

export interface TraceDetails {
  /** Options for the search, which collect the details as it visits each trace. */
  readonly searchOptions: Pick<SearchRequest, 'visit'>;
  /** Returns the additional response fields of a trace. Call it only once per trace. */
  readonly take: (traceId: string) => object;
}

interface TraceDetailsOptions {
  readonly order: SpanOrder;
  /** The query that determines the matching spans. */
  readonly traces: TraceCondition;
  readonly prices: PriceList;
}

export function createTraceDetails(
  query: QueryParameters<typeof routes.searchTraces>,
  { order, traces, prices }: TraceDetailsOptions,
): TraceDetails {
  const { columns: names, matching: maxSpansPerTrace } = query;
  const turns = query.turns ? new TurnCollector(prices.computeCost.bind(prices)) : null;
  const columns = names.length === 0 ? null : new TraceColumns(names);
  const spans =
    maxSpansPerTrace === 0 ? null : new MatchingSpanCollector(traces, { order, maxSpansPerTrace, columns: names });
  if (columns === null && spans === null && turns === null) return { searchOptions: {}, take: () => ({}) };
  return {
    searchOptions: {
      *visit(traceId, traceSpans, rankNs, time) {
        yield* columns?.visit(traceId, traceSpans) ?? [];
        yield* spans?.visit(traceId, traceSpans, rankNs, time) ?? [];
        yield* turns?.visit(traceId, traceSpans) ?? [];
      },
    },
    take: (traceId) => {
      const turn = turns?.get(traceId) ?? null;
      return {
        ...(columns === null ? {} : { columns: columns.get(traceId) }),
        ...spans?.take(traceId),
        ...(turn === null ? {} : { turn }),
      };
    },
  };
}

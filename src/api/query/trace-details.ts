/**
 * The optional details of each trace in a search result: attribute values (`columns`), matching spans (`matching`), and
 * a summary of an AI agent's turn (`turns`).
 */
import { MatchingSpanCollector, type SpanOrder } from '../../query/search/matching-spans.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { TraceColumnCollector } from '../../query/search/trace-columns.ts';
import { TurnCollector } from '../../query/agents/trace-turns.ts';
import type { SearchPageRequest } from '../../service/searches.ts';
import type { PriceList } from '../prices/prices.ts';
import type { QueryParameters } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';

export interface TraceDetails {
  /** Options for the search, which collect the details as it visits each trace. */
  readonly searchOptions: Pick<SearchPageRequest, 'visit'>;
  /** Returns the additional response fields of a trace. Call it only once per trace. */
  readonly takeFields: (traceId: string) => object;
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
  const { columns: columnNames, matching: maxSpansPerTrace } = query;
  const turnCollector = query.turns ? new TurnCollector(prices.computeCost.bind(prices)) : null;
  const columnCollector = columnNames.length === 0 ? null : new TraceColumnCollector(columnNames);
  const spanCollector =
    maxSpansPerTrace === 0
      ? null
      : new MatchingSpanCollector(traces, { order, maxSpansPerTrace, columns: columnNames });
  if (columnCollector === null && spanCollector === null && turnCollector === null)
    return { searchOptions: {}, takeFields: () => ({}) };
  return {
    searchOptions: {
      *visit(traceId, traceSpans, rankNs, time) {
        yield* columnCollector?.visit(traceId, traceSpans) ?? [];
        yield* spanCollector?.visit(traceId, traceSpans, rankNs, time) ?? [];
        yield* turnCollector?.visit(traceId, traceSpans) ?? [];
      },
    },
    takeFields: (traceId) => {
      const turn = turnCollector?.get(traceId) ?? null;
      return {
        ...(columnCollector === null ? {} : { columns: columnCollector.get(traceId) }),
        ...spanCollector?.takeMatches(traceId),
        ...(turn === null ? {} : { turn }),
      };
    },
  };
}

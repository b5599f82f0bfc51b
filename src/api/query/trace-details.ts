/**
 * What a list says of each trace if it is asked to: the values of some attributes (`columns`), the spans that match, and what an AI
 * agent did (`turns`).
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
  /** For the search that finds the traces. */
  readonly visiting: Pick<SearchRequest, 'visit'>;
  /** Fields of the answer. They can be taken once. */
  readonly take: (traceId: string) => object;
}

interface Listed {
  readonly order: SpanOrder;
  /** The query whose spans are meant. */
  readonly traces: TraceCondition;
  readonly prices: PriceList;
}

export function detailsIn(
  query: QueryParameters<typeof routes.searchTraces>,
  { order, traces, prices }: Listed,
): TraceDetails {
  const { columns: names, matching: maxSpansPerTrace } = query;
  const turns = query.turns ? new TurnCollector(prices.computeCost.bind(prices)) : null;
  const columns = names.length === 0 ? null : new TraceColumns(names);
  const spans =
    maxSpansPerTrace === 0 ? null : new MatchingSpanCollector(traces, { order, maxSpansPerTrace, columns: names });
  if (columns === null && spans === null && turns === null) return { visiting: {}, take: () => ({}) };
  return {
    visiting: {
      *visit(traceId, found, rankNs, time) {
        yield* columns?.visit(traceId, found) ?? [];
        yield* spans?.visit(traceId, found, rankNs, time) ?? [];
        yield* turns?.visit(traceId, found) ?? [];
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

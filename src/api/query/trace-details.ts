/**
 * What a list says of each trace if it is asked to: the values of some attributes (`columns`), the spans that match, and what an AI
 * agent did (`turns`).
 */
import { badRequest } from '../../common/errors.ts';
import { MatchingSpans, type SpanOrder } from '../../query/search/matching-spans.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { TraceColumns } from '../../query/search/trace-columns.ts';
import { TraceTurns } from '../../query/analysis/trace-turns.ts';
import type { SearchRequest } from '../../service/searches.ts';
import type { PriceList } from '../prices/prices.ts';
import { booleanIn, type Parameters } from './parameters.ts';

export interface TraceDetails {
  /** For the search that finds the traces. */
  readonly visiting: Pick<SearchRequest, 'visit'>;
  /** Fields of the answer. They can be taken once. */
  readonly take: (traceId: string) => object;
}

const columnsMax = 8;
const matchingMax = 1_000;

interface Listed {
  readonly order: SpanOrder;
  /** The query whose spans are meant. */
  readonly traces: TraceCondition;
  readonly prices: PriceList;
}

export function detailsIn(querystring: Parameters, { order, traces, prices }: Listed): TraceDetails {
  const names = columnsIn(querystring['columns']);
  const most = matchingIn(querystring['matching']);
  const turns = booleanIn(querystring, 'turns') ? new TraceTurns(prices.costOf.bind(prices)) : null;
  const columns = names.length === 0 ? null : new TraceColumns(names);
  const spans = most === 0 ? null : new MatchingSpans(traces, { order, most, columns: names });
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
      const turn = turns?.of(traceId) ?? null;
      return {
        ...(columns === null ? {} : { columns: columns.of(traceId) }),
        ...spans?.take(traceId),
        ...(turn === null ? {} : { turn }),
      };
    },
  };
}

function columnsIn(value: unknown): readonly string[] {
  if (value === undefined || value === '') return [];
  const names = typeof value === 'string' ? value.split(',').filter((name) => name !== '') : [];
  if (names.length > 0 && names.length <= columnsMax) return names;
  throw badRequest(`columns must be up to ${columnsMax} attributes, as in columns=tenant.id,http.route`);
}

/** 0: none are asked for. */
function matchingIn(value: unknown): number {
  if (value === undefined || value === '') return 0;
  const most = typeof value === 'string' && /^\d{1,6}$/.test(value) ? Number(value) : 0;
  if (most >= 1 && most <= matchingMax) return most;
  throw badRequest(`matching must be a number of spans from 1 to ${matchingMax}`);
}

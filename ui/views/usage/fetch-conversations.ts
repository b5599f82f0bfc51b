/**
 * Loads the traces behind the conversation list. A search, the period or a page boundary selects only some turns of a
 * conversation, so the other turns are fetched afterwards. Otherwise a row's failure, first message and totals would
 * depend on how the conversation was found, and differ from those on its own page.
 */
import type { RankedTrace } from '../../../src/common/api-types.ts';
import { streamJsonLines, type QueryParameters, logOnly } from '../../api.ts';
import { getLongJson } from '../../long-query.ts';
import { formatConversationCondition } from '../../trace/agents/story-link.ts';
import { isTraceLine } from '../traces/search.ts';
import { buildAgentsQuery } from './conversation-rows.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

export type TracePage = Pick<ApiResponse<'searchTraces'>, 'traces' | 'next' | 'searchedTo'>;

/** For each conversation found on this or an earlier page, `traces` holds all its turns, even outside the period. */
export interface LoadedConversations extends TracePage {
  /** The IDs of the traces that match the query. */
  readonly matchingIds: ReadonlySet<string>;
  /** Whether a conversation may lack turns, because a search for them did not finish. */
  readonly isIncomplete: boolean;
}

/** Returns one page of traces. `onPartial` receives the traces so far. Tests supply a fake. */
export type TraceSearch = (
  q: string,
  cursor: string | null,
  onPartial?: (traces: readonly RankedTrace[]) => void,
) => Promise<TracePage>;

export interface ConversationSearches {
  /** Finds the conversations. */
  readonly inPeriod: TraceSearch;
  /** Finds their other turns. */
  readonly allTime: TraceSearch;
}

const pageSize = 200;
/** Keeps each query within the node's length limit. */
const maxConversationsPerQuery = 40;
const maxPagesPerQuery = 10;

const buildParameters = (q: string, cursor: string | null): QueryParameters => ({
  q,
  turns: 'true',
  limit: pageSize,
  after: cursor,
  ...logOnly,
});

export const createSearches = (period: QueryParameters, signal: AbortSignal): ConversationSearches => ({
  inPeriod: createTraceSearch(period, signal),
  // As a long query, a page does not end early on a busy node.
  allTime: (q, cursor) => getLongJson<TracePage>('/api/v1/traces', buildParameters(q, cursor), { signal }),
});

const createTraceSearch =
  (period: QueryParameters, signal: AbortSignal): TraceSearch =>
  async (q, cursor, onPartial) => {
    const parameters = { ...buildParameters(q, cursor), ...period };
    const traces: RankedTrace[] = [];
    for await (const line of streamJsonLines('/api/v1/traces', parameters, signal)) {
      if (!isTraceLine(line)) return { ...(line as Omit<TracePage, 'traces'>), traces };
      traces.push(line);
      onPartial?.([...traces]);
    }
    throw new Error('The search ended unexpectedly. Try again.');
  };

/** Loads the page after `previous`, or the first page if that is null. */
export async function fetchConversations(
  q: string,
  previous: LoadedConversations | null,
  searches: ConversationSearches,
  onPartial: (partialResult: LoadedConversations) => void,
): Promise<LoadedConversations> {
  const earlierTraces = previous?.traces ?? [];
  const isUnfiltered = q === buildAgentsQuery('', false);
  // Stream partial results only for the first unfiltered page, which carries most of the other turns.
  const page = await searches.inPeriod(q, previous?.next ?? null, (traces) => {
    if (isUnfiltered && previous === null)
      onPartial({ traces, next: null, searchedTo: null, matchingIds: new Set(), isIncomplete: false });
  });
  const knownConversations = getConversationIds(earlierTraces);
  const newConversations = [...getConversationIds(page.traces)].filter((id) => !knownConversations.has(id));
  const traces = [...earlierTraces, ...page.traces];
  let isIncomplete = previous?.isIncomplete ?? false;
  for (let offset = 0; offset < newConversations.length; offset += maxConversationsPerQuery) {
    const turns = await fetchAllTurns(
      newConversations.slice(offset, offset + maxConversationsPerQuery),
      searches.allTime,
    );
    traces.push(...turns.traces);
    isIncomplete ||= turns.next !== null;
  }
  return {
    ...page,
    traces: [...new Map(traces.map((trace) => [trace.traceId, trace])).values()],
    matchingIds: new Set([...(previous?.matchingIds ?? []), ...page.traces.map(({ traceId }) => traceId)]),
    isIncomplete,
  };
}

const getConversationIds = (traces: readonly RankedTrace[]): Set<string> =>
  new Set(traces.flatMap(({ turn }) => turn?.conversation ?? []));

async function fetchAllTurns(
  conversationIds: readonly string[],
  search: TraceSearch,
): Promise<Pick<TracePage, 'traces' | 'next'>> {
  const q = buildAgentsQuery(conversationIds.map(formatConversationCondition).join(' or '), false);
  const traces: RankedTrace[] = [];
  let next: string | null = null;
  for (let pageCount = 0; pageCount < maxPagesPerQuery; pageCount += 1) {
    const page: TracePage = await search(q, next);
    // A trace can also mention a conversation other than the one under which it is listed.
    traces.push(
      ...page.traces.filter(({ turn }) => turn?.conversation != null && conversationIds.includes(turn.conversation)),
    );
    ({ next } = page);
    if (next === null) break;
  }
  return { traces, next };
}

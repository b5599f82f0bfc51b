/** Loads the tokens and cost of a story. They cover the whole search, and not only the pages that are loaded. */
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import type { QueryParameters } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { getLongJson } from '../../long-query.ts';
import { useRequest } from '../../shared/use-request.ts';
import { describeCost, fetchTracesUsage } from '../../trace/agents/cost.tsx';
import { describeTokens } from '../../trace/agents/run-summary.ts';
import { sumUsage } from '../usage/usage-rows.ts';
import { getTimeRange, isTurn, type StoryTrace, sumStoryTokens } from './turn-summary.ts';

export interface StoryUsage {
  /** For example, `Usage: 900 input tokens and 50 output tokens. Estimated cost: $0.25.` Null without tokens. */
  readonly summary: string | null;
  /** In US dollars. */
  readonly costByTraceId: ReadonlyMap<string | null, number>;
}

/** The largest page of a search, and the most traces that a story shows. */
const maxStoryTraces = 1_000;

/** `hasMore` is whether `search` has later traces than the `loaded` ones. */
export function useStoryUsage(search: QueryParameters, loaded: readonly StoryTrace[], hasMore: boolean): StoryUsage {
  const listRequest = useRequest(hasMore && loaded.some(isTurn) ? 'list' : null, (signal) =>
    getLongJson<ApiResponse<'searchTraces'>>('/api/v1/traces', { ...search, limit: maxStoryTraces }, { signal }),
  );
  const list = listRequest.value;
  const traces = [...new Map([...(list?.traces ?? []), ...loaded].map((trace) => [trace.traceId, trace])).values()];
  const traceIds = traces.map(({ traceId }) => traceId).toSorted();
  const result = useRequest(traceIds.join(' ') || null, (signal) =>
    fetchTracesUsage({ traceIds, ...getTimeRange(traces) }, signal),
  ).value;
  // A trace can use several models.
  const costByTraceId = new Map<string | null, number>();
  for (const { value, cost } of result?.usage ?? [])
    if (cost !== null) costByTraceId.set(value, (costByTraceId.get(value) ?? 0) + cost);

  const hasTotals = list !== null && result !== null;
  const tokens = hasTotals ? sumUsage(result.usage) : sumStoryTokens(loaded);
  if (tokens.read + tokens.written === 0) return { summary: null, costByTraceId };
  const isWhole = !hasMore || (hasTotals && list.next === null && !result.isPartial);
  const scope = hasTotals
    ? `${isWhole ? 'all ' : ''}${pluralize(traces.length, 'trace')}`
    : `the first ${pluralize(loaded.length, 'trace')}`;
  const cost = result === null ? '' : describeCost(result.usage, result.isPartial || !isWhole);
  return { summary: `Usage${hasMore ? ` of ${scope}` : ''}: ${describeTokens(tokens)}. ${cost}`.trim(), costByTraceId };
}

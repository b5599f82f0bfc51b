/**
 * The token usage and cost of AI agents (docs/agents.md): `GET /api/v1/usage?q=...&by=model`, and the prices of models
 * at `GET /api/v1/prices?model=opal-4`.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import type { UsageResponse } from '../../common/api-types.ts';
import { toCallSelection, type UsageRequest } from '../../query/agents/agent-usage.ts';
import { UsageSourceCollector } from '../../query/agents/usage-sources.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { noPrices } from '../prices/prices.ts';
import { setReadHeaders } from './freshness.ts';
import { serveLongQuery } from './long-query.ts';
import { resolveAggregationRange, resolveSteps } from '../parameters/time-range.ts';
import { createRouter } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { findCoverageGaps, markGaps } from './gap-responses.ts';
import { type ArchiveMode, readFromLog } from '../../service/read-sources.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { Consistency } from '../../service/views/consistency.ts';

export const readUsage = (
  searches: TraceReadApi['searches'],
  request: UsageRequest,
  { archive, consistency }: { readonly archive: ArchiveMode; readonly consistency: Consistency | null },
): ReturnType<typeof searches.aggregateUsage> =>
  readFromLog(searches, { archive, time: request.steps.time, subject: 'usage reports' }, () =>
    searches.aggregateUsage(request, consistency),
  );

export async function usageRoutes(
  server: FastifyInstance,
  { store, clock, prices = noPrices }: Pick<ApiOptions, 'clock' | 'prices'> & QueryDeps,
): Promise<void> {
  const serve = createRouter(server, clock);
  serve(routes.getUsage, async ({ query, nowMs, principal }, reply) => {
    const { by, deferTotals: shouldDeferTotals } = query;
    const { traces, lastMs } = query.q;
    const calls = toCallSelection(traces);
    if (calls === null)
      throw badRequest(
        'usage is counted per call: remove braces and trace-level conditions from the query, and do not use `or` between a span condition and `agent:`, `conversation:` or `said:`',
      );
    const steps = resolveSteps(query, resolveAggregationRange(query, nowMs, lastMs));
    return serveLongQuery(reply, store.getScopedReadApi(principal), query.timeout, async ({ searches }, headers) => {
      const excludedIds = query.excludeTraces?.split(',') ?? [];
      const sources = query.sources || excludedIds.length > 0 ? new UsageSourceCollector(excludedIds) : null;
      const request = {
        calls,
        steps,
        by,
        estimateCost: prices.computeCost.bind(prices),
        shouldDeferTotals,
        ...(sources && { sources }),
      };
      const { usage, overTime, searchedToNs, hasMore, deferredTraces, approximate, ...freshness } = await readUsage(
        searches,
        request,
        query,
      );
      setReadHeaders(headers, store.id, freshness);
      const response: UsageResponse = {
        usage,
        fromMs: steps.fromMs,
        stepMs: steps.stepMs,
        overTime,
        searchedTo: searchedToNs === null ? null : String(searchedToNs),
        ...(deferredTraces && { deferredTraces }),
        ...(query.sources && { sources: sources?.result() ?? null }),
        ...(approximate && { approximate }),
        ...(hasMore ? { more: true } : {}),
      };
      markGaps(headers, findCoverageGaps(response));
      return response;
    });
  });

  serve(routes.getPrices, async ({ query, principal }) =>
    prices.getPrices(query.model, { principal, provider: query.provider }),
  );
}

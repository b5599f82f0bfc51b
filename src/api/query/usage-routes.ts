/**
 * What AI agents used, and what it cost (docs/agents.md): `GET /api/v1/usage?q=...&by=model`, and the prices of models, for
 * `GET /api/v1/prices?model=opal-4`.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import type { UsageAnswer } from '../../common/http-answers.ts';
import { usageKeys, wantedCalls } from '../../query/analysis/agent-usage.ts';
import type { ApiOptions, Queried } from '../api-options.ts';
import { noPrices } from '../prices/prices.ts';
import { consistencyIn, freshnessHeaders } from './freshness.ts';
import { allIn, booleanIn, type Parameters, textIn } from './parameters.ts';
import { parseQueryText } from './query-text.ts';
import { parseRange, stepsIn } from './time-range.ts';

const read = { config: { role: 'read' } } as const;

export async function usageRoutes(
  server: FastifyInstance,
  { store, clock, prices = noPrices }: Pick<ApiOptions, 'clock' | 'prices'> & Queried,
): Promise<void> {
  server.get<{ Querystring: Parameters }>('/api/v1/usage', read, async ({ query, principal }, reply) => {
    const named = textIn(query, 'by') ?? 'model';
    const by = usageKeys.find((key) => key === named);
    if (by === undefined) throw badRequest(`by must be one of ${usageKeys.join(', ')}: correct it, or leave it out`);
    const { traces, lastMs } = parseQueryText(query['q']);
    const calls = wantedCalls(traces);
    if (calls === null) throw badRequest('usage is counted span by span: leave out braces and conditions about traces');
    const steps = stepsIn(query, parseRange(query, clock.nowMs(), lastMs));
    const { searches } = store.readsFor(principal.services);
    const asked = {
      calls,
      steps,
      by,
      costOf: prices.costOf.bind(prices),
      defersTotals: booleanIn(query, 'deferTotals'),
    };
    const { usage, overTime, searchedToNs, hasMore, deferredTraces, ...freshness } = await searches.usage(
      asked,
      consistencyIn(query),
    );
    void reply.headers(freshnessHeaders(store.id, freshness));
    const answer: UsageAnswer = {
      ...{ usage, fromMs: steps.fromMs, stepMs: steps.stepMs, overTime },
      searchedTo: searchedToNs === null ? null : String(searchedToNs),
      ...(deferredTraces && { deferredTraces }),
      ...(hasMore ? { more: true } : {}),
    };
    return answer;
  });

  server.get<{ Querystring: Parameters }>('/api/v1/prices', read, async ({ query }) => {
    const models = allIn(query, 'model');
    if (models.length === 0) throw badRequest('the parameter model is missing: give the name of a model, or several');
    return prices.pricesOf(models);
  });
}

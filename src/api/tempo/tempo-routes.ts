/**
 * `/tempo/`: the HTTP API of Grafana Tempo, as far as Grafana uses it (docs/grafana.md). Errors are plain text, which Grafana
 * shows.
 */
import type { FastifyInstance } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { findTraces } from '../../query/traceql/find-traces.ts';
import { answeringErrors } from '../http/error-responses.ts';
import type { ApiOptions, Queried } from '../api-options.ts';
import { freshnessHeaders } from '../query/freshness.ts';
import { type Asked, textIn } from '../query/parameters.ts';
import { metricRoutes } from './metric-routes.ts';
import { oldFormIn, spansIn, timeIn, traceqlIn, tracesIn } from './parameters.ts';
import { noneInTime, progressBody } from './progress.ts';
import { traceBody } from './search-answer.ts';
import { countingOn } from './span-counts.ts';
import { tagRoutes } from './tag-routes.ts';
import { traceByIdRoutes } from './trace-by-id.ts';

/** Grafana of 2024 would use gRPC from 2.2 on. */
const spokenVersion = '2.1.0';

const open = { config: { role: 'open' } } as const;
const read = { config: { role: 'read' } } as const;

export async function tempoRoutes(server: FastifyInstance, options: ApiOptions): Promise<void> {
  // The options that came have the prefix of these routes.
  const own = { ...options, prefix: '' };
  await tempoTraceRoutes(server, own);
  await server.register(tagRoutes, own);
  await server.register(metricRoutes, {
    ...own,
    isGateway: false,
    countingFor: ({ principal }) => countingOn(options.store.readsFor(principal.services)),
  });
}

/** Traces and searches. */
export async function tempoTraceRoutes(
  server: FastifyInstance,
  options: Pick<ApiOptions, 'clock' | 'json' | 'logger'> & Queried,
): Promise<void> {
  const { clock, logger, store } = options;
  server.setErrorHandler(answeringErrors(logger, (message) => message));
  server.get('/api/echo', open, async (_request, reply) => reply.type('text/plain').send('echo'));
  server.get('/ready', open, async (_request, reply) => {
    if (!store.ready) throw new QuorateError('not-ready', 'this node is not ready: /readyz says why');
    return reply.type('text/plain').send('ready');
  });
  server.get('/api/status/buildinfo', open, async () => ({ version: spokenVersion }));
  await traceByIdRoutes(server, options);

  server.get<Asked>('/api/search', read, async ({ query, principal }, reply) => {
    const text = textIn(query, 'q');
    if (text !== null && textIn(query, 'tags') !== null)
      throw badRequest('tags is the old form of q: give only one of them');
    const asked = traceqlIn(text ?? oldFormIn(query) ?? '');
    if (asked.metric !== null) throw badRequest('this query asks for a metric: use /api/metrics/query_range');
    const search = {
      query: asked,
      time: timeIn(query, clock.nowMs()),
      limit: tracesIn(query),
      spansMax: spansIn(query),
    };
    const { searches } = store.readsFor(principal.services);
    const found = await searches.within(limits.searchStreamMs, null, (means) => findTraces(search, means));
    if (found.searchedToNs !== null && found.traces.length === 0) throw noneInTime();
    void reply.headers(freshnessHeaders(store.id, found));
    return {
      traces: found.traces.map((trace) => traceBody(trace, text !== null)),
      metrics: progressBody(reply, found, search.time),
    };
  });
}

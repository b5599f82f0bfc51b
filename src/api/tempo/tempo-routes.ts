/**
 * `/tempo/`: the HTTP API of Grafana Tempo, as far as Grafana uses it (docs/grafana.md). Errors are plain text, which Grafana
 * shows.
 */
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { ProjectedSpanSet, ProjectedSpan } from '../../query/traceql/projection.ts';
import type { TraceqlResult } from '../../query/traceql/find-traces.ts';
import type { TypedAttribute } from '../../query/traceql/pipeline.ts';
import { anyValue } from './any-value.ts';
import type { FastifyInstance } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { findTraces } from '../../query/traceql/find-traces.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { buildFreshnessHeaders } from '../query/freshness.ts';
import { type CompatibilityRequest, getStringParameter } from '../query/parameters.ts';
import { metricRoutes } from './metric-routes.ts';
import { oldFormIn, spansIn, timeIn, traceqlIn, tracesIn } from './parameters.ts';
import { noneInTime, progressBody } from './progress.ts';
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
    countingFor: ({ principal }) => countingOn(options.store.getScopedReads(principal.services)),
  });
}

/** Traces and searches. */
export async function tempoTraceRoutes(
  server: FastifyInstance,
  options: Pick<ApiOptions, 'clock' | 'json' | 'logger'> & QueryDeps,
): Promise<void> {
  const { clock, logger, store } = options;
  server.setErrorHandler(createErrorHandler(logger, (message) => message));
  server.get('/api/echo', open, async (_request, reply) => reply.type('text/plain').send('echo'));
  server.get('/ready', open, async (_request, reply) => {
    if (!store.ready) throw new QuorateError('not-ready', 'this node is not ready: /readyz says why');
    return reply.type('text/plain').send('ready');
  });
  server.get('/api/status/buildinfo', open, async () => ({ version: spokenVersion }));
  await traceByIdRoutes(server, options);

  server.get<CompatibilityRequest>('/api/search', read, async ({ query, principal }, reply) => {
    const text = getStringParameter(query, 'q');
    if (text !== null && getStringParameter(query, 'tags') !== null)
      throw badRequest('tags is the old form of q: give only one of them');
    const asked = traceqlIn(text ?? oldFormIn(query) ?? '');
    if (asked.metric !== null) throw badRequest('this query asks for a metric: use /api/metrics/query_range');
    const search = {
      query: asked,
      time: timeIn(query, clock.nowMs()),
      limit: tracesIn(query),
      maxSpansPerSet: spansIn(query),
    };
    const { searches } = store.getScopedReads(principal.services);
    const found = await searches.withSearchView(limits.searchStreamMs, null, (means) => findTraces(search, means));
    if (found.searchedToNs !== null && found.traces.length === 0) throw noneInTime();
    void reply.headers(buildFreshnessHeaders(store.id, found));
    return {
      traces: found.traces.map((trace) => traceBody(trace, text !== null)),
      metrics: progressBody(reply, found, search.time),
    };
  });
}

/** What Tempo calls a root that it does not have. */
const noRoot = '<root span not yet received>';

/**
 * Formats a trace as in Tempo's SearchResponse. Grafana rejects a response with unknown fields. `hasSets` is false for
 * requests that select no spans.
 */
function traceBody({ summary, sets }: TraceqlResult, hasSets: boolean): object {
  const { traceId, root, startNs, durationNs, services } = summary;
  return {
    traceID: traceId,
    rootServiceName: root === null || root.service === '' ? noRoot : root.service,
    ...(root === null ? {} : { rootTraceName: root.name }),
    startTimeUnixNano: String(startNs),
    durationMs: Number(durationNs / 1_000_000n),
    ...(hasSets ? { ...setsBody(sets), serviceStats: statsOf(services) } : {}),
  };
}

/** Kiali reads only `spanSet`. Of several sets, Grafana would then show only that one. */
function setsBody(sets: TraceqlResult['sets']): object {
  const spanSets = sets.map(setBody);
  return spanSets.length === 1 ? { spanSet: spanSets[0], spanSets } : { spanSets };
}

const statsOf = (services: TraceSummary['services']): object =>
  Object.fromEntries(
    services.map(({ name, spans, errors }) => [
      name,
      { spanCount: spans, ...(errors === 0 ? {} : { errorCount: errors }) },
    ]),
  );

function setBody({ spans, matched, attributes }: ProjectedSpanSet): object {
  return { spans: spans.map(spanBody), matched, ...attributesOf(attributes) };
}

function spanBody({ spanId, name, startNs, durationNs, attributes }: ProjectedSpan): object {
  return {
    spanID: spanId,
    ...(name === null ? {} : { name }),
    startTimeUnixNano: String(startNs),
    ...(durationNs === 0n ? {} : { durationNanos: String(durationNs) }),
    ...attributesOf(attributes),
  };
}

const attributesOf = (notes: readonly TypedAttribute[]): object =>
  notes.length === 0 ? {} : { attributes: notes.map((note) => ({ key: note.name, value: anyValue(note) })) };

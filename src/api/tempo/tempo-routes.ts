/**
 * `/tempo/`: the subset of Grafana Tempo's HTTP API that Grafana uses (docs/grafana.md). Errors are plain text, which
 * Grafana displays.
 */
import { toCandidateCondition } from '../../query/traceql/translate.ts';
import { setTranslatedQueryWarnings } from '../query/translated-warnings.ts';
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { ProjectedSpanSet, ProjectedSpan } from '../../query/traceql/projection.ts';
import type { TraceqlResult } from '../../query/traceql/find-traces.ts';
import type { TypedAttribute } from '../../query/traceql/pipeline.ts';
import { gatewayHeader } from '../auth/authorizer.ts';
import { setReadHeaders } from '../query/freshness.ts';
import { toAnyValue } from './any-value.ts';
import type { FastifyInstance } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { findTraces } from '../../query/traceql/find-traces.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { NodeReadApi } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { publicRoute, readRoute } from '../auth/authorizer.ts';
import { type CompatibilityRequest, getStringParameter } from '../parameters/parameters.ts';
import { serveLongQuery } from '../query/long-query.ts';
import { createSearchTimeoutError, requireCompleteSearch } from './incomplete-results.ts';
import { tempoMetricRoutes } from './metric-routes.ts';
import {
  translateLegacySearch,
  parseSpansPerSet,
  parseSearchTimeRange,
  parseTraceqlParameter,
  parseTraceLimit,
} from './parameters.ts';
import { createSpanCounter } from './span-counts.ts';
import { tagListingRoutes } from './tag-routes.ts';
import { traceByIdRoutes } from './trace-by-id.ts';
import { toCompatibilityMode } from '../../service/read-sources.ts';
import { withSourcesView } from '../query/search-view.ts';

/** The Tempo version that Quorate reports. Grafana releases from 2024 would switch to gRPC for 2.2 or later. */
const reportedTempoVersion = '2.1.0';

export async function tempoRoutes(server: FastifyInstance, options: ApiOptions): Promise<void> {
  // `options` carries this plugin's prefix, which nested plugins must not apply again.
  const nestedOptions = { ...options, prefix: '' };
  await tempoTraceRoutes(server, nestedOptions);
  await server.register(tagListingRoutes, nestedOptions);
  await server.register(tempoMetricRoutes<NodeReadApi>, {
    ...nestedOptions,
    isGateway: false,
    getReads: (principal) => options.store.getScopedReadApi(principal),
    createCounter: createSpanCounter,
  });
}

/** Registers the status, trace lookup and search routes. */
export async function tempoTraceRoutes(
  server: FastifyInstance,
  options: Pick<ApiOptions, 'checkQuery' | 'clock' | 'json' | 'logger'> & QueryDeps,
): Promise<void> {
  const { checkQuery, clock, logger, store } = options;
  server.setErrorHandler(createErrorHandler(logger, (message) => message));
  server.get('/api/echo', publicRoute, async (_request, reply) => reply.type('text/plain').send('echo'));
  server.get('/ready', publicRoute, async (_request, reply) => {
    if (!store.ready) throw new QuorateError('not-ready', 'this node is not ready: see /readyz for the reason');
    return reply.type('text/plain').send('ready');
  });
  server.get('/api/status/buildinfo', publicRoute, async () => ({ version: reportedTempoVersion }));
  await traceByIdRoutes(server, options);

  server.get<CompatibilityRequest>('/api/search', readRoute, async ({ query, principal }, reply) => {
    const text = getStringParameter(query, 'q');
    if (text !== null && getStringParameter(query, 'tags') !== null)
      throw badRequest('the tags and q parameters cannot be combined: use only one of them');
    const traceql = parseTraceqlParameter(text ?? translateLegacySearch(query) ?? '');
    if (traceql.metric !== null) throw badRequest('this is a metrics query: use /api/metrics/query_range');
    const search = {
      query: traceql,
      time: parseSearchTimeRange(query, clock.nowMs()),
      limit: parseTraceLimit(query),
      maxSpansPerSet: parseSpansPerSet(query),
    };
    const traces = toCandidateCondition(traceql.spans);
    await setTranslatedQueryWarnings(reply, checkQuery, { traces, traceql });
    const clientReads = store.getScopedReadApi(principal);
    const archive = toCompatibilityMode({ hasStart: search.time.fromNs > 0n });
    // A partly archived trace stays a gap. Otherwise, one such trace would send every search to the archive, or fail it.
    const sources = { traces, time: search.time, archive, clientSearches: clientReads.searches };
    return serveLongQuery(reply, clientReads, limits.traceqlQueryMs, async ({ searches }, headers) => {
      const result = await withSourcesView(searches, sources, async (view) => {
        const found = await findTraces(search, view);
        return { ...found, gaps: mergeGaps(found.gaps, view.findRangeGaps?.(search.time) ?? []) };
      });
      if (result.searchedToNs !== null) throw createSearchTimeoutError(result.traces.length);
      requireCompleteSearch(result.gaps);
      setReadHeaders(headers, store.id, result);
      // The web UI of a 1.2.0 gateway searches here for links to a span, and checks only for this header.
      if (gatewayHeader in reply.request.headers && result.gaps.length > 0)
        void headers.headers({ 'quorate-partial': 'search' });
      return { traces: result.traces.map((trace) => formatTrace(trace, text !== null)), metrics: {} };
    });
  });
}

/** Tempo's placeholder for the service of a missing root span. */
const missingRootName = '<root span not yet received>';
/** Tempo's `durationMs` is a uint32, and protobuf clients reject the whole response if one value overflows. */
const maxDurationMs = 2 ** 32 - 1;

/**
 * Formats a trace as in Tempo's SearchResponse. Grafana rejects a response with unknown fields. `includesSpanSets` is
 * false for requests that select no spans.
 */
function formatTrace({ summary, sets }: TraceqlResult, includesSpanSets: boolean): object {
  const { traceId, root, startNs, durationNs, services } = summary;
  return {
    traceID: traceId,
    rootServiceName: root === null || root.service === '' ? missingRootName : root.service,
    ...(root === null ? {} : { rootTraceName: root.name }),
    startTimeUnixNano: String(startNs),
    durationMs: Math.min(Number(durationNs / 1_000_000n), maxDurationMs),
    ...(includesSpanSets ? { ...formatSpanSets(sets), serviceStats: formatServiceStats(services) } : {}),
  };
}

/** Kiali reads only `spanSet`. Omit it if there are several sets, or Grafana would show only that one. */
function formatSpanSets(sets: TraceqlResult['sets']): object {
  const spanSets = sets.map(formatSpanSet);
  return spanSets.length === 1 ? { spanSet: spanSets[0], spanSets } : { spanSets };
}

const formatServiceStats = (services: TraceSummary['services']): object =>
  Object.fromEntries(
    services.map(({ name, spans, errors }) => [
      name,
      { spanCount: spans, ...(errors === 0 ? {} : { errorCount: errors }) },
    ]),
  );

function formatSpanSet({ spans, matched, attributes }: ProjectedSpanSet): object {
  return { spans: spans.map(formatSpan), matched, ...formatAttributes(attributes) };
}

function formatSpan({ spanId, name, startNs, durationNs, attributes }: ProjectedSpan): object {
  return {
    spanID: spanId,
    ...(name === null ? {} : { name }),
    startTimeUnixNano: String(startNs),
    ...(durationNs === 0n ? {} : { durationNanos: String(durationNs) }),
    ...formatAttributes(attributes),
  };
}

const formatAttributes = (attributes: readonly TypedAttribute[]): object =>
  attributes.length === 0
    ? {}
    : { attributes: attributes.map((attribute) => ({ key: attribute.name, value: toAnyValue(attribute) })) };

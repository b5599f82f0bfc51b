/**
 * Jaeger's v3 HTTP API, used by the Jaeger UI since 2.15 (docs/integrations.md). Traces are returned as OTLP JSON. The
 * UI still fetches a single trace from the v1 API.
 */
import { setTranslatedQueryWarnings } from '../query/translated-warnings.ts';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { OtlpJsonEncoder } from '../../otlp/json/json-encode.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { readRoute } from '../auth/authorizer.ts';
import type { JsonCodec } from '../json/json-codec.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { setReadHeaders, withLookupHeaders } from '../query/freshness.ts';
import { parseRequestTime } from '../parameters/time-range.ts';
import { type OpenedTrace, openTraces } from '../query/full-trace-reader.ts';
import {
  type CompatibilityRequest,
  getBooleanParameter,
  getDurationParameter,
  getIntegerParameter,
  type RawParameters,
  getStringParameter,
  getStringMapParameter,
} from '../parameters/parameters.ts';
import { buildJaegerCondition, findJaegerSummaries, findJaegerTraces, type JaegerSearch } from './search.ts';
import { JaegerListings } from './listings.ts';
import { splitSharedSpanIds } from './shared-span-ids.ts';
import { toJaegerSummaryJson } from './summaries.ts';
import { padBase64Id, parseJaegerTraceId } from './trace-id.ts';
import { warningsAttribute } from './v1-span.ts';
import { markGaps } from '../query/gap-responses.ts';

type Options = Pick<ApiOptions, 'checkQuery' | 'clock' | 'json' | 'logger'> & QueryDeps;

const defaultSearchDepth = 100;

export async function jaegerV3Routes(
  server: FastifyInstance,
  { store, checkQuery, clock, json, logger }: Options,
): Promise<void> {
  server.setErrorHandler(
    createErrorHandler(logger, (message, httpStatus) => ({ error: { httpCode: httpStatus, message } })),
  );

  server.get<CompatibilityRequest>('/services', readRoute, async ({ principal }, reply) => ({
    services: await new JaegerListings(store.getScopedReadApi(principal), clock, (gaps) =>
      markGaps(reply, gaps),
    ).listServices(),
  }));

  server.get<CompatibilityRequest>('/operations', readRoute, async ({ query, principal }, reply) => {
    const parameters = normalizeParameters(query);
    const kind = getStringParameter(parameters, 'spanKind');
    const service = getStringParameter(parameters, 'service');
    if (service === null) return { operations: [] };
    const listings = new JaegerListings(store.getScopedReadApi(principal), clock, (gaps) => markGaps(reply, gaps));
    const operations = await listings.listOperations(service, kind);
    // The UI rejects the whole response if any operation lacks a kind.
    return { operations: operations.map(({ name, spanKind }) => ({ name, spanKind: spanKind || 'internal' })) };
  });

  server.get<CompatibilityRequest>('/trace-summaries', readRoute, async ({ query, principal }, reply) => {
    const { searches } = store.getScopedReadApi(principal);
    const search = parseSearch(normalizeParameters(query));
    await setTranslatedQueryWarnings(reply, checkQuery, { traces: buildJaegerCondition(search) });
    const result = await findJaegerSummaries(searches, search);
    setReadHeaders(reply, store.id, result);
    return { summaries: result.traces.map(toJaegerSummaryJson) };
  });

  server.get<CompatibilityRequest>('/traces', readRoute, async ({ query, principal }, reply) => {
    const parameters = normalizeParameters(query);
    const isRaw = getBooleanParameter(parameters, 'rawTraces');
    const reads = store.getScopedReadApi(principal);
    const search = parseSearch(parameters);
    await setTranslatedQueryWarnings(reply, checkQuery, { traces: buildJaegerCondition(search) });
    const result = await findJaegerTraces(reads, search);
    setReadHeaders(reply, store.id, result);
    return sendTraces(reply, result.traces, isRaw);
  });

  server.get<CompatibilityRequest>('/traces/:traceId', readRoute, async ({ params, query, principal }, reply) => {
    const isRaw = getBooleanParameter(normalizeParameters(query), 'rawTraces');
    const traceId = parseJaegerTraceId(padBase64Id(params.traceId));
    const source = withLookupHeaders(reply, store.id, store.getScopedReadApi(principal));
    return sendTraces(reply, openTraces(source, [traceId], null), isRaw);
  });

  /** Streams the traces, or responds with 404 if there are none. */
  async function sendTraces(
    reply: FastifyReply,
    traces: AsyncGenerator<OpenedTrace, void, void>,
    isRaw: boolean,
  ): Promise<FastifyReply> {
    const chunks = encodeOtlpResult(traces, isRaw, json);
    const firstChunk = await chunks.next();
    if (firstChunk.done === true) throw new QuorateError('not-found', 'no traces found');
    const allChunks = (async function* () {
      yield firstChunk.value;
      yield* chunks;
    })();
    return sendJsonStream(reply, allChunks, { clock, release: () => void chunks.return() });
  }
}

/** Encodes all traces as a single `{"result": {"resourceSpans": [...]}}`. Yields nothing if there are no traces. */
async function* encodeOtlpResult(
  traces: AsyncIterable<OpenedTrace>,
  isRaw: boolean,
  jsonCodec: Pick<JsonCodec, 'toChunks'>,
): AsyncGenerator<string, void, void> {
  const encoder = new OtlpJsonEncoder();
  let prefix = '{"result":';
  const encodePage = function* (page: Uint8Array, isSinglePage: boolean): Generator<string | void, void, void> {
    yield* encoder.encode(yield* splitSharedSpanIds(page, { isRaw, isSinglePage }));
  };
  for await (const { trace } of traces) {
    if (trace === null) continue;
    const isSinglePage = trace.isLastPage;
    for await (const page of trace.readPagesWithWarnings(warningsAttribute))
      for await (const chunk of jsonCodec.toChunks(encodePage(page, isSinglePage))) {
        yield prefix + chunk;
        prefix = '';
      }
  }
  if (prefix === '') yield `${encoder.finish()}}`;
}

/** Normalizes parameter names: `query.serviceName` and the older `query.service_name` both become `serviceName`. */
function normalizeParameters(query: RawParameters): RawParameters {
  return Object.fromEntries(
    Object.entries(query).map(([name, value]) => {
      const normalized = name.replace(/^query\./, '').replaceAll(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
      return [normalized === 'numTraces' ? 'searchDepth' : normalized, value];
    }),
  );
}

function parseSearch(query: RawParameters): JaegerSearch {
  if (getStringParameter(query, 'filter') !== null)
    throw badRequest('query.filter is not supported: use query.attributes instead');
  const startTimeMin = getStringParameter(query, 'startTimeMin');
  const startTimeMax = getStringParameter(query, 'startTimeMax');
  if (startTimeMin === null || startTimeMax === null)
    throw badRequest('query.startTimeMin and query.startTimeMax are required');
  const time = {
    fromNs: parseRequestTime('query.startTimeMin', startTimeMin),
    toNs: parseRequestTime('query.startTimeMax', startTimeMax),
  };
  if (time.toNs <= time.fromNs) throw badRequest('query.startTimeMin must be before query.startTimeMax');
  const limit = getIntegerParameter(query, 'searchDepth') ?? defaultSearchDepth;
  if (limit < 1) throw badRequest(`query.searchDepth must be greater than 0, got ${limit}`);
  return {
    isV1: false,
    service: getStringParameter(query, 'serviceName'),
    operation: getStringParameter(query, 'operationName'),
    minDurationNs: getDurationParameter(query, 'durationMin'),
    maxDurationNs: getDurationParameter(query, 'durationMax'),
    tags: getStringMapParameter(query, 'attributes'),
    time,
    hasStart: true,
    limit,
  };
}

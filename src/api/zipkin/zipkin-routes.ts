/** The read routes of Zipkin's API v2, used by its UI (Lens) and other tools (docs/integrations.md). */
import { setTranslatedQueryWarnings } from '../query/translated-warnings.ts';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { dayMs } from '../../common/units.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { type Principal, publicRoute, readRoute } from '../auth/authorizer.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { setReadHeaders, withLookupHeaders } from '../query/freshness.ts';
import { ListingService } from '../query/listings.ts';
import {
  type CompatibilityRequest,
  parseTraceId,
  getPositiveParameter,
  getRequiredParameter,
} from '../parameters/parameters.ts';
import { type OpenedTrace, openTraces, FullTraceReader } from '../query/full-trace-reader.ts';
import { findStoredServiceNames, findZipkinTraces, parseZipkinSearch } from './search.ts';
import { encodeZipkinSpans } from './encode-spans.ts';
import { isPermanentGap } from '../../common/gaps.ts';
import { markGaps } from '../query/gap-responses.ts';

/** The configuration that Lens fetches on startup. */
const lensSettings = {
  environment: '',
  queryLimit: 10,
  defaultLookback: 900_000,
  searchEnabled: true,
  logsUrl: null,
  supportUrl: null,
  archivePostUrl: null,
  archiveUrl: null,
  dependency: { enabled: true, lowErrorRate: 0.5, highErrorRate: 0.75 },
};

export async function zipkinRoutes(
  server: FastifyInstance,
  { checkQuery, clock, json, logger, store }: Pick<ApiOptions, 'checkQuery' | 'clock' | 'json' | 'logger'> & QueryDeps,
): Promise<void> {
  server.setErrorHandler(createErrorHandler(logger, (message) => message));
  const createListingService = (principal: Principal, reply: FastifyReply): ListingService =>
    new ListingService(store.getScopedReadApi(principal), clock, (gaps) => markGaps(reply, gaps));
  /** Lowercases, deduplicates and sorts the names, and drops empty ones. */
  const normalizeNames = (names: readonly string[]): string[] =>
    [...new Set(names.map((name) => name.toLowerCase()))].filter((name) => name !== '').toSorted();

  server.get('/config.json', publicRoute, async () => lensSettings);
  server.get<CompatibilityRequest>('/api/v2/services', readRoute, async ({ principal }, reply) =>
    normalizeNames(await createListingService(principal, reply).listServices()),
  );
  server.get<CompatibilityRequest>('/api/v2/spans', readRoute, async ({ query, principal }, reply) => {
    const listings = createListingService(principal, reply);
    const storedNames = await findStoredServiceNames(getRequiredParameter(query, 'serviceName'), listings);
    const operations = await Promise.all(storedNames.map((service) => listings.listOperations(service)));
    return normalizeNames(operations.flat().map(({ name }) => name));
  });
  server.get<CompatibilityRequest>('/api/v2/remoteServices', readRoute, async ({ query, principal }, reply) => {
    const listings = createListingService(principal, reply);
    const storedNames = await findStoredServiceNames(getRequiredParameter(query, 'serviceName'), listings);
    const remoteServices = await Promise.all(storedNames.map((service) => listings.listRemoteServices(service)));
    return normalizeNames(remoteServices.flat());
  });
  server.get<CompatibilityRequest>('/api/v2/autocompleteKeys', readRoute, async ({ principal }, reply) =>
    createListingService(principal, reply).listAttributes(),
  );
  server.get<CompatibilityRequest>('/api/v2/autocompleteValues', readRoute, async ({ query, principal }, reply) =>
    (await createListingService(principal, reply).listValues(getRequiredParameter(query, 'key'), null)).toSorted(),
  );

  server.get<CompatibilityRequest>('/api/v2/dependencies', readRoute, async ({ query, principal }, reply) => {
    const toMs = getPositiveParameter(query, 'endTs');
    if (toMs === null) throw badRequest('parameter endTs is required');
    const fromMs = toMs - (getPositiveParameter(query, 'lookback') ?? dayMs);
    const links = await createListingService(principal, reply).listDependencies(Math.max(0, fromMs), toMs);
    return links.map(({ parent, child, calls, errors }) => ({
      parent: parent.toLowerCase(),
      child: child.toLowerCase(),
      callCount: calls,
      ...(errors === 0 ? {} : { errorCount: errors }),
    }));
  });

  server.get<CompatibilityRequest>('/api/v2/trace/:traceId', readRoute, async ({ params, principal }, reply) => {
    const traceId = parseTraceId(params.traceId);
    const source = withLookupHeaders(reply, store.id, store.getScopedReadApi(principal));
    const trace = await FullTraceReader.openComplete(source, traceId, null);
    if (trace === null) throw new QuorateError('not-found', `${params.traceId} not found`);
    setReadHeaders(reply, store.id, trace.freshness);
    return sendJsonStream(reply, encodeTrace(trace), { clock, release: () => trace.release() });
  });

  server.get<CompatibilityRequest>('/api/v2/traceMany', readRoute, async ({ query, principal }, reply) => {
    const ids = getRequiredParameter(query, 'traceIds').split(',').map(parseTraceId);
    if (ids.length < 2)
      throw badRequest('traceIds must contain at least two IDs: use /api/v2/trace/TRACE_ID for a single trace');
    if (new Set(ids).size < ids.length) throw badRequest('traceIds must not contain duplicates');
    return sendTraces(reply, openTraces(store.getScopedReadApi(principal), ids, null));
  });

  server.get<CompatibilityRequest>('/api/v2/traces', readRoute, async ({ query, principal }, reply) => {
    const reads = store.getScopedReadApi(principal);
    // Lists cover all time, but the search reports expiry only within its own range.
    const listings = new ListingService(reads, clock, (gaps) =>
      markGaps(
        reply,
        gaps.filter((gap) => !isPermanentGap(gap)),
      ),
    );
    const search = await parseZipkinSearch(query, clock.nowMs(), listings);
    await setTranslatedQueryWarnings(reply, checkQuery, { traces: search.traces });
    const result = await findZipkinTraces(reads, search);
    setReadHeaders(reply, store.id, result);
    return sendTraces(reply, result.traces);
  });

  const sendTraces = (reply: FastifyReply, traces: AsyncGenerator<OpenedTrace, void, void>): Promise<FastifyReply> =>
    sendJsonStream(reply, encodeTraces(traces), { clock, release: () => void traces.return() });

  async function* encodeTrace(trace: FullTraceReader): AsyncGenerator<string, void, void> {
    let separator = '[';
    const encodePage = function* (page: Uint8Array): Generator<string, void, void> {
      for (const span of encodeZipkinSpans(page)) {
        yield separator + span;
        separator = ',';
      }
    };
    for await (const page of trace.readPagesWithWarnings('quorate.warnings')) yield* json.toChunks(encodePage(page));
    yield separator === '[' ? '[]' : ']';
  }

  async function* encodeTraces(traces: AsyncIterable<OpenedTrace>): AsyncGenerator<string, void, void> {
    let separator = '[';
    for await (const { trace } of traces) {
      if (trace === null) continue;
      yield separator;
      yield* encodeTrace(trace);
      separator = ',';
    }
    yield separator === '[' ? '[]' : ']';
  }
}

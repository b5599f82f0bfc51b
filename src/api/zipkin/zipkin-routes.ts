/** Zipkin's API v2 for its UI (Lens) and other tools that read spans (docs/integrations.md). */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { dayMs } from '../../common/units.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import type { Principal } from '../auth/authorizer.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { setSearchHeaders } from '../query/unpaged-search.ts';
import { Listings } from '../query/listings.ts';
import {
  type CompatibilityRequest,
  parseTraceId,
  getPositiveParameter,
  getRequiredParameter,
} from '../query/parameters.ts';
import { type OpenedTrace, openFoundTraces, openTraces, FullTraceReader } from '../query/full-trace-reader.ts';
import { findTraces, parseSearch } from './search.ts';
import { writingSpans } from './show-spans.ts';

const read = { config: { role: 'read' } } as const;
/** What Lens reads first. */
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
  { clock, json, logger, store }: Pick<ApiOptions, 'clock' | 'json' | 'logger'> & QueryDeps,
): Promise<void> {
  server.setErrorHandler(createErrorHandler(logger, (message) => message));
  const listingsFor = ({ services }: Principal, reply: FastifyReply): Listings =>
    new Listings(store.getScopedReads(services), clock, reply);
  /** Lower case, sorted, each once, without ''. */
  const names = (all: readonly string[]): string[] =>
    [...new Set(all.map((name) => name.toLowerCase()))].filter((name) => name !== '').toSorted();
  /** As they are stored. */
  const spellings = async (service: string, listings: Listings): Promise<string[]> =>
    (await listings.services()).filter((name) => name.toLowerCase() === service.toLowerCase());

  server.get('/config.json', { config: { role: 'open' } }, async () => lensSettings);
  server.get<CompatibilityRequest>('/api/v2/services', read, async ({ principal }, reply) =>
    names(await listingsFor(principal, reply).services()),
  );
  server.get<CompatibilityRequest>('/api/v2/spans', read, async ({ query, principal }, reply) => {
    const listings = listingsFor(principal, reply);
    const stored = await spellings(getRequiredParameter(query, 'serviceName'), listings);
    const operations = await Promise.all(stored.map((service) => listings.operations(service)));
    return names(operations.flat().map(({ name }) => name));
  });
  server.get<CompatibilityRequest>('/api/v2/remoteServices', read, async ({ query, principal }, reply) => {
    const listings = listingsFor(principal, reply);
    const stored = await spellings(getRequiredParameter(query, 'serviceName'), listings);
    return names((await Promise.all(stored.map((service) => listings.remoteServices(service)))).flat());
  });
  server.get<CompatibilityRequest>('/api/v2/autocompleteKeys', read, async ({ principal }, reply) =>
    listingsFor(principal, reply).attributes(),
  );
  server.get<CompatibilityRequest>('/api/v2/autocompleteValues', read, async ({ query, principal }, reply) =>
    (await listingsFor(principal, reply).values(getRequiredParameter(query, 'key'), null)).toSorted(),
  );

  server.get<CompatibilityRequest>('/api/v2/dependencies', read, async ({ query, principal }, reply) => {
    const toMs = getPositiveParameter(query, 'endTs');
    if (toMs === null) throw badRequest('the parameter endTs is missing');
    const fromMs = toMs - (getPositiveParameter(query, 'lookback') ?? dayMs);
    const found = await listingsFor(principal, reply).dependencies(Math.max(0, fromMs), toMs);
    return found.map(({ parent, child, calls, errors }) => ({
      parent: parent.toLowerCase(),
      child: child.toLowerCase(),
      callCount: calls,
      ...(errors === 0 ? {} : { errorCount: errors }),
    }));
  });

  server.get<CompatibilityRequest>('/api/v2/trace/:traceId', read, async ({ params, principal }, reply) => {
    const traceId = parseTraceId(params.traceId);
    const trace = await FullTraceReader.openComplete(store.getScopedReads(principal.services), traceId, null);
    if (trace === null) throw new QuorateError('not-found', `${params.traceId} not found`);
    return sendJsonStream(reply, writingTrace(trace), () => trace.release());
  });

  server.get<CompatibilityRequest>('/api/v2/traceMany', read, async ({ query, principal }, reply) => {
    const ids = getRequiredParameter(query, 'traceIds').split(',').map(parseTraceId);
    if (ids.length < 2) throw badRequest('traceIds has one id: ask for /api/v2/trace/TRACE_ID');
    if (new Set(ids).size < ids.length) throw badRequest('traceIds has an id twice: give it once');
    return send(reply, openTraces(store.getScopedReads(principal.services), ids, null));
  });

  server.get<CompatibilityRequest>('/api/v2/traces', read, async ({ query, principal }, reply) => {
    const reads = store.getScopedReads(principal.services);
    const search = await parseSearch(query, clock.nowMs(), new Listings(reads, clock, reply));
    const found = await findTraces(reads.searches, search);
    setSearchHeaders(reply, store.id, found);
    return send(reply, openFoundTraces(reads, found));
  });

  const send = (reply: FastifyReply, traces: AsyncGenerator<OpenedTrace, void, void>): FastifyReply =>
    sendJsonStream(reply, writingTraces(traces), () => void traces.return());

  async function* writingTrace(trace: FullTraceReader): AsyncGenerator<string, void, void> {
    let separator = '[';
    const writing = function* (page: Uint8Array): Generator<string, void, void> {
      for (const span of writingSpans(page)) {
        yield separator + span;
        separator = ',';
      }
    };
    for await (const page of trace.pages()) yield* json.toChunks(writing(page));
    yield separator === '[' ? '[]' : ']';
  }

  async function* writingTraces(traces: AsyncIterable<OpenedTrace>): AsyncGenerator<string, void, void> {
    let separator = '[';
    for await (const { trace } of traces) {
      if (trace === null) continue;
      yield separator;
      yield* writingTrace(trace);
      separator = ',';
    }
    yield separator === '[' ? '[]' : ']';
  }
}

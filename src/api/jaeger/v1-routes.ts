/**
 * Jaeger's first HTTP API, as its older UIs and Grafana's Jaeger data source call it (docs/integrations.md). All answers
 * have the same five fields. Errors have their code in the body, too.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { nsPerUs } from '../../common/units.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import type { Principal } from '../auth/authorizer.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { setSearchHeaders } from '../query/unpaged-search.ts';
import { buildFreshnessHeaders } from '../query/freshness.ts';
import { openFoundTraces, openTraces, FullTraceReader } from '../query/full-trace-reader.ts';
import { Listings } from '../query/listings.ts';
import {
  getRepeatedParameter,
  type CompatibilityRequest,
  getBooleanParameter,
  getDurationParameter,
  getIntegerParameter,
  type RawParameters,
  getPositiveParameter,
  getRequiredParameter,
  getStringParameter,
  getStringMapParameter,
} from '../query/parameters.ts';
import { monitorRoutes } from './monitor-routes.ts';
import { findTraces, type JaegerSearch } from './search.ts';
import { shownService, storedService } from './service-names.ts';
import { parseTraceId } from './trace-id.ts';
import { v1Body, type V1Form, writingTraces } from './v1-answer.ts';

type Options = Pick<ApiOptions, 'clock' | 'json' | 'logger'> & QueryDeps;

const read = { config: { role: 'read' } } as const;
const limitDefault = 100;
const lookbackMs = 48 * 3_600_000;
const dependenciesMs = 24 * 3_600_000;
const cutWarning = 'the search took too long, so there can be more traces: choose a shorter time';

export async function jaegerV1Routes(server: FastifyInstance, { store, clock, json, logger }: Options): Promise<void> {
  server.setErrorHandler(createErrorHandler(logger, (message, http) => v1Body(null, [{ code: http, msg: message }])));
  for (const [route, message] of Object.entries(notServed)) {
    const [method = '', url = ''] = route.split(' ');
    server.route({
      method,
      url,
      config: { role: 'open' },
      handler: (_, reply) => reply.code(501).send(v1Body(null, [{ code: 501, msg: message }])),
    });
  }

  await monitorRoutes(server, { store, clock });

  const listingsFor = ({ services }: Principal, reply: FastifyReply): Listings =>
    new Listings(store.getScopedReads(services), clock, reply);

  server.get<CompatibilityRequest>('/api/services', read, async ({ principal }, reply) => {
    const services = await listingsFor(principal, reply).services();
    return v1Body(services.map(shownService));
  });

  // Grafana does not escape the slashes in a name.
  server.get<CompatibilityRequest>('/api/services/*', read, async ({ params, principal }, reply) => {
    const [, service] = /^(.+)\/operations$/s.exec(params['*']) ?? [];
    if (service === undefined)
      throw new QuorateError('no-such-path', 'there is nothing here: ask for /api/services/SERVICE/operations');
    const operations = await listingsFor(principal, reply).operations(storedService(service));
    return v1Body([...new Set(operations.map(({ name }) => name))]);
  });

  server.get<CompatibilityRequest>('/api/operations', read, async ({ query, principal }, reply) => {
    const kind = getStringParameter(query, 'spanKind');
    const operations = await listingsFor(principal, reply).operations(storedService(requiredService(query)));
    const wanted = operations.filter((one) => kind === null || one.kind === kind);
    return v1Body(wanted.map((one) => ({ name: one.name, spanKind: one.kind })));
  });

  server.get<CompatibilityRequest>('/api/dependencies', read, async ({ query, principal }, reply) => {
    const toMs = getIntegerParameter(query, 'endTs') ?? clock.nowMs();
    const fromMs = toMs - (getIntegerParameter(query, 'lookback') ?? dependenciesMs);
    const service = getStringParameter(query, 'service');
    const found = await listingsFor(principal, reply).dependencies(fromMs, toMs);
    const shown = found.map(({ parent, child, calls }) => ({
      parent: shownService(parent),
      child: shownService(child),
      callCount: calls,
    }));
    return v1Body(shown.filter(({ parent, child }) => service === null || [parent, child].includes(service)));
  });

  server.get<CompatibilityRequest>('/api/traces/:traceId', read, async ({ params, query, principal }, reply) => {
    const traceId = parseTraceId(params.traceId);
    const form = parseForm(query);
    const trace = await FullTraceReader.open(store.getScopedReads(principal.services), traceId, null);
    if (trace === null) throw new QuorateError('not-found', 'trace not found');
    void reply.headers(buildFreshnessHeaders(store.id, trace.freshness));
    return sendJsonStream(reply, writingTraces([{ traceId, trace }], form, json), () => trace.release());
  });

  server.get<CompatibilityRequest>('/api/traces', read, async ({ query, principal }, reply) => {
    const form = parseForm(query);
    const reads = store.getScopedReads(principal.services);
    const asked = getRepeatedParameter(query, 'traceID').map(parseTraceId);
    const found = asked.length > 0 ? null : await findTraces(reads.searches, parseSearch(query, clock.nowMs()));
    if (found !== null) setSearchHeaders(reply, store.id, found);
    const traces = found === null ? openTraces(reads, asked, null) : openFoundTraces(reads, found);
    const warning = found?.isTruncated === true ? cutWarning : null;
    return sendJsonStream(reply, writingTraces(traces, { ...form, warning }, json), () => void traces.return());
  });
}

/** Paths of Jaeger that Quorate does not serve, and what to do instead. */
const notServed = {
  'POST /api/archive/:traceId': 'this node has no archive: the web UI at /ui/ saves a trace as a file',
  'POST /api/transform':
    'this node shows no traces from files: send the file to /v1/traces, and open the trace by its id',
} as const;

const parseForm = (query: RawParameters): V1Form => ({
  isRaw: getBooleanParameter(query, 'raw'),
  isPretty: getBooleanParameter(query, 'prettyPrint'),
  warning: null,
});

const requiredService = (query: RawParameters): string =>
  getRequiredParameter(query, 'service', 'the name of a service');

function parseSearch(query: RawParameters, nowMs: number): JaegerSearch {
  const service = requiredService(query);
  const endUs = getIntegerParameter(query, 'end') ?? Math.floor(nowMs) * 1_000;
  const startUs = getIntegerParameter(query, 'start') ?? endUs - lookbackMs * 1_000;
  const minNs = getDurationParameter(query, 'minDuration');
  const maxNs = getDurationParameter(query, 'maxDuration');
  if (minNs !== null && maxNs !== null && maxNs < minNs)
    throw badRequest('maxDuration must not be shorter than minDuration: correct one of them');
  const limit = getPositiveParameter(query, 'limit') ?? limitDefault;
  return {
    isOfV1: true,
    service,
    operation: getStringParameter(query, 'operation'),
    minNs,
    maxNs,
    tags: [...getStringMapParameter(query, 'tags'), ...getRepeatedParameter(query, 'tag').map(parseTag)],
    time: { fromNs: BigInt(startUs) * nsPerUs, toNs: BigInt(endUs) * nsPerUs },
    limit,
  };
}

/** The form of early clients: `key:value`. */
function parseTag(text: string): [key: string, value: string] {
  const at = text.indexOf(':');
  if (at === -1) throw badRequest(`tag must be key:value, not ${JSON.stringify(text.slice(0, 64))}`);
  return [text.slice(0, at), text.slice(at + 1)];
}

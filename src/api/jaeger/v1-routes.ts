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
import { describeFound } from '../query/find-at-once.ts';
import { freshnessHeaders } from '../query/freshness.ts';
import { openingFound, openingTraces, WholeTrace } from '../query/whole-trace.ts';
import { Listings } from '../query/listings.ts';
import {
  allIn,
  type Asked,
  booleanIn,
  durationIn,
  integerIn,
  type Parameters,
  positiveIn,
  requiredIn,
  textIn,
  textsIn,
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
    new Listings(store.readsFor(services), clock, reply);

  server.get<Asked>('/api/services', read, async ({ principal }, reply) => {
    const services = await listingsFor(principal, reply).services();
    return v1Body(services.map(shownService));
  });

  // Grafana does not escape the slashes in a name.
  server.get<Asked>('/api/services/*', read, async ({ params, principal }, reply) => {
    const [, service] = /^(.+)\/operations$/s.exec(params['*']) ?? [];
    if (service === undefined)
      throw new QuorateError('no-such-path', 'there is nothing here: ask for /api/services/SERVICE/operations');
    const operations = await listingsFor(principal, reply).operations(storedService(service));
    return v1Body([...new Set(operations.map(({ name }) => name))]);
  });

  server.get<Asked>('/api/operations', read, async ({ query, principal }, reply) => {
    const kind = textIn(query, 'spanKind');
    const operations = await listingsFor(principal, reply).operations(storedService(requiredService(query)));
    const wanted = operations.filter((one) => kind === null || one.kind === kind);
    return v1Body(wanted.map((one) => ({ name: one.name, spanKind: one.kind })));
  });

  server.get<Asked>('/api/dependencies', read, async ({ query, principal }, reply) => {
    const toMs = integerIn(query, 'endTs') ?? clock.nowMs();
    const fromMs = toMs - (integerIn(query, 'lookback') ?? dependenciesMs);
    const service = textIn(query, 'service');
    const found = await listingsFor(principal, reply).dependencies(fromMs, toMs);
    const shown = found.map(({ parent, child, calls }) => ({
      parent: shownService(parent),
      child: shownService(child),
      callCount: calls,
    }));
    return v1Body(shown.filter(({ parent, child }) => service === null || [parent, child].includes(service)));
  });

  server.get<Asked>('/api/traces/:traceId', read, async ({ params, query, principal }, reply) => {
    const traceId = parseTraceId(params.traceId);
    const form = parseForm(query);
    const trace = await WholeTrace.open(store.readsFor(principal.services), traceId, null);
    if (trace === null) throw new QuorateError('not-found', 'trace not found');
    void reply.headers(freshnessHeaders(store.id, trace.freshness));
    return sendJsonStream(reply, writingTraces([{ traceId, trace }], form, json), () => trace.release());
  });

  server.get<Asked>('/api/traces', read, async ({ query, principal }, reply) => {
    const form = parseForm(query);
    const reads = store.readsFor(principal.services);
    const asked = allIn(query, 'traceID').map(parseTraceId);
    const found = asked.length > 0 ? null : await findTraces(reads.searches, parseSearch(query, clock.nowMs()));
    if (found !== null) describeFound(reply, store.id, found);
    const traces = found === null ? openingTraces(reads, asked, null) : openingFound(reads, found);
    const warning = found?.isCut === true ? cutWarning : null;
    return sendJsonStream(reply, writingTraces(traces, { ...form, warning }, json), () => void traces.return());
  });
}

/** Paths of Jaeger that Quorate does not serve, and what to do instead. */
const notServed = {
  'POST /api/archive/:traceId': 'this node has no archive: the web UI at /ui/ saves a trace as a file',
  'POST /api/transform':
    'this node shows no traces from files: send the file to /v1/traces, and open the trace by its id',
} as const;

const parseForm = (query: Parameters): V1Form => ({
  isRaw: booleanIn(query, 'raw'),
  isPretty: booleanIn(query, 'prettyPrint'),
  warning: null,
});

const requiredService = (query: Parameters): string => requiredIn(query, 'service', 'the name of a service');

function parseSearch(query: Parameters, nowMs: number): JaegerSearch {
  const service = requiredService(query);
  const endUs = integerIn(query, 'end') ?? Math.floor(nowMs) * 1_000;
  const startUs = integerIn(query, 'start') ?? endUs - lookbackMs * 1_000;
  const minNs = durationIn(query, 'minDuration');
  const maxNs = durationIn(query, 'maxDuration');
  if (minNs !== null && maxNs !== null && maxNs < minNs)
    throw badRequest('maxDuration must not be shorter than minDuration: correct one of them');
  const limit = positiveIn(query, 'limit') ?? limitDefault;
  return {
    isOfV1: true,
    service,
    operation: textIn(query, 'operation'),
    minNs,
    maxNs,
    tags: [...textsIn(query, 'tags'), ...allIn(query, 'tag').map(parseTag)],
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

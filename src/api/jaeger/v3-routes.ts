/**
 * Jaeger's newer HTTP API, as its UI calls it from 2.15 on (docs/integrations.md). Traces are OTLP JSON. A UI still asks the
 * first API for a single trace.
 */
import type { FastifyInstance, FastifyReply } from 'fastify';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { TracesJsonEncoder } from '../../otlp/json/json-encode.ts';
import { createErrorHandler } from '../http/error-responses.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import type { JsonCodec } from '../json/json-codec.ts';
import { sendJsonStream } from '../http/streaming.ts';
import { setSearchHeaders } from '../query/unpaged-search.ts';
import { parseTime } from '../query/time-range.ts';
import { type OpenedTrace, openFoundTraces, openTraces } from '../query/full-trace-reader.ts';
import { Listings } from '../query/listings.ts';
import {
  type CompatibilityRequest,
  getBooleanParameter,
  getDurationParameter,
  getIntegerParameter,
  type RawParameters,
  getStringParameter,
  getStringMapParameter,
} from '../query/parameters.ts';
import { findTraces, type JaegerSearch } from './search.ts';
import { shownService, storedService } from './service-names.ts';
import { partingSharedIds } from './shared-span-ids.ts';
import { summaryObject } from './summaries.ts';
import { parseTraceId } from './trace-id.ts';

type Options = Pick<ApiOptions, 'clock' | 'json' | 'logger'> & QueryDeps;

const read = { config: { role: 'read' } } as const;
const depthDefault = 100;

export async function jaegerV3Routes(server: FastifyInstance, { store, clock, json, logger }: Options): Promise<void> {
  server.setErrorHandler(createErrorHandler(logger, (message, http) => ({ error: { httpCode: http, message } })));

  server.get<CompatibilityRequest>('/services', read, async ({ principal }, reply) => {
    const services = await new Listings(store.getScopedReads(principal.services), clock, reply).services();
    return { services: services.map(shownService) };
  });

  server.get<CompatibilityRequest>('/operations', read, async ({ query, principal }, reply) => {
    const asked = plain(query);
    const kind = getStringParameter(asked, 'spanKind');
    const service = getStringParameter(asked, 'service');
    if (service === null) return { operations: [] };
    const listings = new Listings(store.getScopedReads(principal.services), clock, reply);
    const operations = await listings.operations(storedService(service));
    const wanted = operations.filter((one) => kind === null || one.kind === kind);
    // The UI refuses the whole answer if a kind is missing.
    return { operations: wanted.map((one) => ({ name: one.name, spanKind: one.kind || 'internal' })) };
  });

  server.get<CompatibilityRequest>('/trace-summaries', read, async ({ query, principal }, reply) => {
    const found = await findTraces(store.getScopedReads(principal.services).searches, parseSearch(plain(query)));
    setSearchHeaders(reply, store.id, found);
    return { summaries: found.traces.map(summaryObject) };
  });

  server.get<CompatibilityRequest>('/traces', read, async ({ query, principal }, reply) => {
    const asked = plain(query);
    const isRaw = getBooleanParameter(asked, 'rawTraces');
    const reads = store.getScopedReads(principal.services);
    const found = await findTraces(reads.searches, parseSearch(asked));
    setSearchHeaders(reply, store.id, found);
    return send(reply, openFoundTraces(reads, found), isRaw);
  });

  server.get<CompatibilityRequest>('/traces/:traceId', read, async ({ params, query, principal }, reply) => {
    const isRaw = getBooleanParameter(plain(query), 'rawTraces');
    // Here Jaeger takes 8 bytes without their padding, too.
    const traceId = parseTraceId(params.traceId.replace(/^(?![\da-f]+$)[\w+/-]{11}$/i, '$&='));
    return send(reply, openTraces(store.getScopedReads(principal.services), [traceId], null), isRaw);
  });

  /** Answers 404 if there is no trace. */
  async function send(
    reply: FastifyReply,
    traces: AsyncGenerator<OpenedTrace, void, void>,
    isRaw: boolean,
  ): Promise<FastifyReply> {
    const text = writingOtlp(traces, isRaw, json);
    const first = await text.next();
    if (first.done === true) throw new QuorateError('not-found', 'no trace was found');
    const whole = (async function* () {
      yield first.value;
      yield* text;
    })();
    return sendJsonStream(reply, whole, () => void text.return());
  }
}

/** All traces as one `{"result": {"resourceSpans": [...]}}`; nothing if there is none. */
async function* writingOtlp(
  traces: AsyncIterable<OpenedTrace>,
  isRaw: boolean,
  json: Pick<JsonCodec, 'toChunks'>,
): AsyncGenerator<string, void, void> {
  const text = new TracesJsonEncoder();
  let before = '{"result":';
  const writing = function* (page: Uint8Array): Generator<string | void, void, void> {
    yield* text.encode(yield* partingSharedIds(page, isRaw));
  };
  for await (const { trace } of traces)
    if (trace !== null)
      for await (const page of trace.pages())
        for await (const chunk of json.toChunks(writing(page))) {
          yield before + chunk;
          before = '';
        }
  if (before === '') yield `${text.finish()}}`;
}

/** The parameters by their plain names: `query.serviceName`, and `query.service_name` of older clients. */
function plain(query: RawParameters): RawParameters {
  return Object.fromEntries(
    Object.entries(query).map(([name, value]) => {
      const short = name.replace(/^query\./, '').replaceAll(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
      return [short === 'numTraces' ? 'searchDepth' : short, value];
    }),
  );
}

function parseSearch(query: RawParameters): JaegerSearch {
  if (getStringParameter(query, 'filter') !== null)
    throw badRequest('this node does not know query.filter: leave it out, and use query.attributes');
  const [min, max] = [getStringParameter(query, 'startTimeMin'), getStringParameter(query, 'startTimeMax')];
  if (min === null || max === null)
    throw badRequest('query.startTimeMin and query.startTimeMax are missing: give the time to search');
  const time = { fromNs: parseTime('query.startTimeMin', min), toNs: parseTime('query.startTimeMax', max) };
  if (time.toNs <= time.fromNs) throw badRequest('query.startTimeMin must be before query.startTimeMax');
  const limit = getIntegerParameter(query, 'searchDepth') ?? depthDefault;
  if (limit < 1) throw badRequest('query.searchDepth must be a number above 0');
  return {
    isOfV1: false,
    service: getStringParameter(query, 'serviceName'),
    operation: getStringParameter(query, 'operationName'),
    minNs: getDurationParameter(query, 'durationMin'),
    maxNs: getDurationParameter(query, 'durationMax'),
    tags: getStringMapParameter(query, 'attributes'),
    time,
    limit,
  };
}

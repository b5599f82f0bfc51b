/**
 * Jaeger's gRPC services: `api_v3.QueryService` for Jaeger clients, and the remote storage API v2, which lets an
 * unmodified Jaeger use Quorate as its backend (docs/integrations.md). All methods are read-only; spans are ingested
 * over OTLP.
 */
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { Gap } from '../../common/gaps.ts';
import { nsPerMs, nsPerSecond } from '../../common/units.ts';
import { decodeAttributeValue } from '../../otlp/read-trace.ts';
import { splitTraces } from '../../otlp/regroup-spans.ts';
import { keyValue, type MessageSchema } from '../../otlp/schema.ts';
import type { JsonObject } from '../../otlp/read-object.ts';
import { formatAttributeValue } from '../../otlp/format-value.ts';
import { writeObject } from '../../otlp/write-object.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { ApiOptions } from '../api-options.ts';
import { getObjectArrayField, getObjectField, getStringField } from '../json/json-fields.ts';
import { decodeRequest } from '../otlp/grpc-framing.ts';
import { type OpenedTrace, openTraces, FullTraceReader } from '../query/full-trace-reader.ts';
import { rejectHashedComparisons } from '../query/hashed-comparisons.ts';
import { jaegerResponses, jaegerRequests } from './grpc-messages.ts';
import { buildJaegerCondition, findJaegerSummaries, findJaegerTraces, type JaegerSearch } from './search.ts';
import { JaegerListings } from './listings.ts';
import { splitSharedSpanIds } from './shared-span-ids.ts';
import { toJaegerSummaryJson } from './summaries.ts';
import { extractJaegerTraceId, parseJaegerTraceId } from './trace-id.ts';
import { warningsAttribute } from './v1-span.ts';

export type JaegerDeps = Pick<ApiOptions, 'clock' | 'executor'> & Partial<Pick<ApiOptions, 'redaction'>>;

/** Handles one request and yields its response messages. May throw a `QuorateError` before the first message. */
export type JaegerMethod = (
  request: Uint8Array,
  reads: TraceReadApi,
  deps: JaegerDeps & {
    /** Adds the gaps to the response metadata. Must be called before the first message. */
    readonly reportGaps: (gaps: readonly Gap[]) => void;
  },
) => AsyncGenerator<Uint8Array, void, void>;

const queryService = '/jaeger.api_v3.QueryService';
const storagePackage = '/jaeger.storage.v2';
const defaultSearchDepth = 100;
/** Stays well below 4 MiB, the default message size limit of gRPC clients. */
const maxMessageBytes = 1024 * 1024;

const listServices: JaegerMethod = async function* (_request, reads, { clock, reportGaps }) {
  yield writeObject(jaegerResponses.services, {
    services: await new JaegerListings(reads, clock, reportGaps).listServices(),
  });
};

const listOperations: JaegerMethod = async function* (request, reads, { clock, reportGaps }) {
  const params = decodeRequest(jaegerRequests.operations, request);
  const [service, kind] = [getStringField(params, 'service'), getStringField(params, 'spanKind')];
  const operations =
    service === '' ? [] : await new JaegerListings(reads, clock, reportGaps).listOperations(service, kind || null);
  yield writeObject(jaegerResponses.operations, { operations });
};

const listDependencies: JaegerMethod = async function* (request, reads, { clock, reportGaps }) {
  const params = decodeRequest(jaegerRequests.dependencies, request);
  const [fromNs, toNs] = [getTimeFieldNs(params, 'startTime'), getTimeFieldNs(params, 'endTime')];
  if (fromNs === null || toNs === null) throw badRequest('start_time and end_time are required');
  const listings = new JaegerListings(reads, clock, reportGaps);
  const dependencies = await listings.listDependencies(Number(fromNs / nsPerMs), Number(toNs / nsPerMs));
  yield writeObject(jaegerResponses.dependencies, { dependencies });
};

export const jaegerMethods: ReadonlyMap<string, JaegerMethod> = new Map(
  Object.entries({
    [`${queryService}/GetServices`]: listServices,
    [`${storagePackage}.TraceReader/GetServices`]: listServices,
    [`${queryService}/GetOperations`]: listOperations,
    [`${storagePackage}.TraceReader/GetOperations`]: listOperations,
    [`${queryService}/GetDependencies`]: listDependencies,
    [`${storagePackage}.DependencyReader/GetDependencies`]: listDependencies,
    [`${queryService}/FindTraceSummaries`]: createFindSummariesMethod(
      jaegerRequests.querySearch,
      jaegerResponses.querySummaries,
    ),
    [`${storagePackage}.TraceReader/FindTraceSummaries`]: createFindSummariesMethod(
      jaegerRequests.storageSearch,
      jaegerResponses.storageSummaries,
    ),
    [`${storagePackage}.TraceReader/FindTraceIDs`]: async function* (request, reads, { reportGaps, ...deps }) {
      const search = parseSearch(request, jaegerRequests.storageSearch, deps);
      const result = await findJaegerSummaries(reads.searches, search);
      reportGaps(result.gaps);
      yield writeObject(jaegerResponses.traceIds, {
        traceIds: result.traces.map(({ traceId, startNs, durationNs }) => ({
          traceId,
          start: toTimestamp(startNs),
          end: toTimestamp(startNs + durationNs),
        })),
      });
    },
    [`${queryService}/FindTraces`]: createFindTracesMethod(jaegerRequests.querySearch),
    [`${storagePackage}.TraceReader/FindTraces`]: createFindTracesMethod(jaegerRequests.storageSearch),
    [`${queryService}/GetTrace`]: async function* (request, reads, deps) {
      const params = decodeRequest(jaegerRequests.queryTrace, request);
      const traceId = parseJaegerTraceId(getStringField(params, 'traceId'));
      const trace = await FullTraceReader.openComplete(reads, traceId, null);
      if (trace === null) throw new QuorateError('not-found', 'trace not found');
      yield* streamTraceMessages([{ traceId, trace }], params['rawTraces'] === true, deps);
    },
    [`${storagePackage}.TraceReader/GetTraces`]: async function* (request, reads, deps) {
      yield* streamTraceMessages(openTraces(reads, parseTraceIds(request), null), true, deps);
    },
    [`${storagePackage}.Capabilities/GetCapabilities`]: async function* () {
      yield writeObject(jaegerResponses.capabilities, {
        search: { withoutServiceName: true, sameSpanConjunction: true },
      });
    },
  } satisfies Record<string, JaegerMethod>),
);

/** Returns the parameters of a call for the audit log. Unset ones are empty. Throws `bad-request`. */
export function describeJaegerCall(path: string, request: Uint8Array): Record<string, string> {
  if (path.endsWith('/GetOperations'))
    return { service: getStringField(decodeRequest(jaegerRequests.operations, request), 'service') };
  if (path.endsWith('/GetTrace')) {
    const traceId = getStringField(decodeRequest(jaegerRequests.queryTrace, request), 'traceId');
    return { traceId: extractJaegerTraceId(traceId) ?? '' };
  }
  if (path.endsWith('/GetTraces')) return { traceIds: parseTraceIds(request).join(',') };
  if (!path.includes('/FindTrace')) return {};
  const schema = path.startsWith(queryService) ? jaegerRequests.querySearch : jaegerRequests.storageSearch;
  const query = getObjectField(decodeRequest(schema, request), 'query');
  const tags = parseTags(query);
  return {
    'query.serviceName': getStringField(query, 'serviceName'),
    'query.operationName': getStringField(query, 'operationName'),
    'query.attributes': tags.length === 0 ? '' : JSON.stringify(Object.fromEntries(tags)),
  };
}

function createFindSummariesMethod(requestSchema: MessageSchema, responseSchema: MessageSchema): JaegerMethod {
  return async function* (request, reads, { reportGaps, ...deps }) {
    const result = await findJaegerSummaries(reads.searches, parseSearch(request, requestSchema, deps));
    reportGaps(result.gaps);
    yield writeObject(responseSchema, { summaries: result.traces.map(toJaegerSummaryJson) });
  };
}

function createFindTracesMethod(schema: MessageSchema): JaegerMethod {
  return async function* (request, reads, deps) {
    const isRaw =
      schema === jaegerRequests.storageSearch ||
      getObjectField(decodeRequest(schema, request), 'query')['rawTraces'] === true;
    const result = await findJaegerTraces(reads, parseSearch(request, schema, deps));
    deps.reportGaps(result.gaps);
    yield* streamTraceMessages(result.traces, isRaw, deps);
  };
}

/** Yields the traces as TracesData messages. A large trace is split across several messages. */
async function* streamTraceMessages(
  traces: Iterable<OpenedTrace> | AsyncIterable<OpenedTrace>,
  isRaw: boolean,
  { executor }: JaegerDeps,
): AsyncGenerator<Uint8Array, void, void> {
  const encodeMessages = function* (page: Uint8Array, isSinglePage: boolean): Generator<void, Uint8Array[], void> {
    return yield* splitTraces(yield* splitSharedSpanIds(page, { isRaw, isSinglePage }), maxMessageBytes);
  };
  for await (const { trace } of traces) {
    if (trace === null) continue;
    const isSinglePage = trace.isLastPage;
    for await (const page of trace.readPagesWithWarnings(warningsAttribute))
      yield* await executor.run(encodeMessages(page, isSinglePage));
  }
}

function parseSearch(request: Uint8Array, schema: MessageSchema, { clock, redaction }: JaegerDeps): JaegerSearch {
  const message = decodeRequest(schema, request);
  if (message['query'] === undefined) throw badRequest('query is required');
  const query = getObjectField(message, 'query');
  for (const name of ['filter', 'pagination'])
    if (query[name] !== undefined) throw badRequest(`query.${name} is not supported`);
  const [fromNs, toNs] = [getTimeFieldNs(query, 'startTimeMin'), getTimeFieldNs(query, 'startTimeMax')];
  if (schema === jaegerRequests.querySearch && (fromNs === null || toNs === null))
    throw badRequest('start_time_min and start_time_max are required');
  const search: JaegerSearch = {
    isV1: false,
    service: getStringField(query, 'serviceName') || null,
    operation: getStringField(query, 'operationName') || null,
    minDurationNs: getTimeFieldNs(query, 'durationMin'),
    maxDurationNs: getTimeFieldNs(query, 'durationMax'),
    tags: parseTags(query),
    time: { fromNs: fromNs ?? 0n, toNs: toNs ?? BigInt(Math.floor(clock.nowMs() + 60_000)) * nsPerMs },
    hasStart: fromNs !== null,
    limit: Math.max(0, Number(query['searchDepth'] ?? 0)) || defaultSearchDepth,
  };
  rejectHashedComparisons({ traces: buildJaegerCondition(search) }, redaction);
  return search;
}

const parseTraceIds = (request: Uint8Array): string[] =>
  getObjectArrayField(decodeRequest(jaegerRequests.storageTraces, request), 'query')
    .map((entry) => getStringField(entry, 'traceId'))
    .filter((id) => id.length === 32);

const parseTags = (query: JsonObject): JaegerSearch['tags'] =>
  getObjectArrayField(query, 'attributes').map((tag) => [getStringField(tag, 'key'), formatValue(tag)]);

/** Formats an attribute's value, which is a string in the query service and an AnyValue in the storage service. */
function formatValue(attribute: JsonObject): string {
  if (typeof attribute['value'] !== 'object') return getStringField(attribute, 'value');
  const bytes = writeObject(keyValue, attribute);
  return formatAttributeValue(decodeAttributeValue(bytes, 0, bytes.length));
}

/** Returns a Timestamp or Duration in nanoseconds, or null if it is unset. Jaeger encodes an unset time as year 1. */
function getTimeFieldNs(object: JsonObject, name: string): bigint | null {
  const { seconds = '0', nanos = 0 } = getObjectField(object, name);
  const ns = BigInt(seconds as string) * nsPerSecond + BigInt(nanos as number);
  return ns > 0n ? ns : null;
}

const toTimestamp = (ns: bigint): JsonObject => ({
  seconds: String(ns / nsPerSecond),
  nanos: Number(ns % nsPerSecond),
});

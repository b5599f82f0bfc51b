/**
 * Jaeger's gRPC services: `api_v3.QueryService` for its clients, and the remote storage v2, by which a stock Jaeger keeps its
 * traces in Quorate (docs/integrations.md). All methods read; spans come in over OTLP.
 */
import { badRequest, QuorateError } from '../../common/errors.ts';
import { nsPerMs, nsPerSecond } from '../../common/units.ts';
import { readAttribute } from '../../otlp/read-trace.ts';
import { splitTraces } from '../../otlp/regroup-spans.ts';
import { keyValue, type MessageSchema } from '../../otlp/schema.ts';
import { type JsonObject, readObject } from '../../otlp/read-object.ts';
import { formatAttributeValue } from '../../otlp/format-value.ts';
import { WireError, WireReader } from '../../otlp/wire.ts';
import { writeObject } from '../../otlp/write-object.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import type { ApiOptions } from '../api-options.ts';
import { getObjectArrayField, getObjectField, getStringField } from '../json/json-fields.ts';
import { Listings } from '../query/listings.ts';
import { type OpenedTrace, openFoundTraces, openTraces, FullTraceReader } from '../query/full-trace-reader.ts';
import { answers, requests } from './grpc-messages.ts';
import { findTraces, type JaegerSearch } from './search.ts';
import { shownService, storedService } from './service-names.ts';
import { partingSharedIds } from './shared-span-ids.ts';
import { summaryObject } from './summaries.ts';
import { parseTraceId } from './trace-id.ts';

/** What the methods need of a node. */
export type JaegerMeans = Pick<ApiOptions, 'clock' | 'executor'>;

/** Answers a request with any number of messages. Until the first one, it can throw a QuorateError. */
export type JaegerMethod = (
  request: Uint8Array,
  reads: TraceReads,
  means: JaegerMeans,
) => AsyncGenerator<Uint8Array, void, void>;

const query = '/jaeger.api_v3.QueryService';
const storage = '/jaeger.storage.v2';
const depthDefault = 100;
/** Clients take messages up to 4 MiB by default. */
const messageBytes = 1024 * 1024;

export const jaegerMethods: ReadonlyMap<string, JaegerMethod> = new Map(
  Object.entries({
    [`${query}/GetServices`]: listServices,
    [`${storage}.TraceReader/GetServices`]: listServices,
    [`${query}/GetOperations`]: listOperations,
    [`${storage}.TraceReader/GetOperations`]: listOperations,
    [`${query}/GetDependencies`]: listDependencies,
    [`${storage}.DependencyReader/GetDependencies`]: listDependencies,
    [`${query}/FindTraceSummaries`]: summarise(requests.querySearch, answers.querySummaries),
    [`${storage}.TraceReader/FindTraceSummaries`]: summarise(requests.storageSearch, answers.storageSummaries),
    [`${storage}.TraceReader/FindTraceIDs`]: async function* (request, reads, { clock }) {
      const found = await findTraces(reads.searches, searchIn(request, requests.storageSearch, clock.nowMs()));
      yield writeObject(answers.traceIds, {
        traceIds: found.traces.map(({ traceId, startNs, durationNs }) => ({
          traceId,
          start: timeObject(startNs),
          end: timeObject(startNs + durationNs),
        })),
      });
    },
    [`${query}/FindTraces`]: findWhole(requests.querySearch),
    [`${storage}.TraceReader/FindTraces`]: findWhole(requests.storageSearch),
    [`${query}/GetTrace`]: async function* (request, reads, means) {
      const asked = read(requests.queryTrace, request);
      const traceId = parseTraceId(getStringField(asked, 'traceId'));
      const trace = await FullTraceReader.openComplete(reads, traceId, null);
      if (trace === null) throw new QuorateError('not-found', 'trace not found');
      yield* sendTraces([{ traceId, trace }], asked['rawTraces'] === true, means);
    },
    [`${storage}.TraceReader/GetTraces`]: async function* (request, reads, means) {
      const asked = getObjectArrayField(read(requests.storageTraces, request), 'query').map((one) =>
        getStringField(one, 'traceId'),
      );
      const ids = asked.filter((id) => id.length === 32);
      yield* sendTraces(openTraces(reads, ids, null), true, means);
    },
    [`${storage}.Capabilities/GetCapabilities`]: async function* () {
      yield writeObject(answers.capabilities, { search: { withoutServiceName: true, sameSpanConjunction: true } });
    },
  } satisfies Record<string, JaegerMethod>),
);

async function* listServices(
  _request: Uint8Array,
  reads: TraceReads,
  { clock }: JaegerMeans,
): AsyncGenerator<Uint8Array, void, void> {
  const services = await new Listings(reads, clock).services();
  yield writeObject(answers.services, { services: services.map(shownService) });
}

async function* listOperations(
  request: Uint8Array,
  reads: TraceReads,
  { clock }: JaegerMeans,
): AsyncGenerator<Uint8Array, void, void> {
  const asked = read(requests.operations, request);
  const [service, kind] = [getStringField(asked, 'service'), getStringField(asked, 'spanKind')];
  const all = service === '' ? [] : await new Listings(reads, clock).operations(storedService(service));
  const operations = all
    .filter((one) => kind === '' || one.kind === kind)
    .map((one) => ({ name: one.name, spanKind: one.kind }));
  yield writeObject(answers.operations, { operations });
}

async function* listDependencies(
  request: Uint8Array,
  reads: TraceReads,
  { clock }: JaegerMeans,
): AsyncGenerator<Uint8Array, void, void> {
  const asked = read(requests.dependencies, request);
  const [from, to] = [timeIn(asked, 'startTime'), timeIn(asked, 'endTime')];
  if (from === null || to === null) throw badRequest('start_time and end_time are missing: give both');
  const found = await new Listings(reads, clock).dependencies(Number(from / nsPerMs), Number(to / nsPerMs));
  const dependencies = found.map(({ parent, child, calls }) => ({
    parent: shownService(parent),
    child: shownService(child),
    callCount: calls,
  }));
  yield writeObject(answers.dependencies, { dependencies });
}

function summarise(schema: MessageSchema, answer: MessageSchema): JaegerMethod {
  return async function* (request, reads, { clock }) {
    const found = await findTraces(reads.searches, searchIn(request, schema, clock.nowMs()));
    yield writeObject(answer, { summaries: found.traces.map(summaryObject) });
  };
}

function findWhole(schema: MessageSchema): JaegerMethod {
  return async function* (request, reads, means) {
    const isRaw =
      schema === requests.storageSearch || getObjectField(read(schema, request), 'query')['rawTraces'] === true;
    const found = await findTraces(reads.searches, searchIn(request, schema, means.clock.nowMs()));
    yield* sendTraces(openFoundTraces(reads, found), isRaw, means);
  };
}

/** A large trace takes several messages. */
async function* sendTraces(
  traces: Iterable<OpenedTrace> | AsyncIterable<OpenedTrace>,
  isRaw: boolean,
  { executor }: JaegerMeans,
): AsyncGenerator<Uint8Array, void, void> {
  const messagesOf = function* (page: Uint8Array): Generator<void, Uint8Array[], void> {
    return yield* splitTraces(yield* partingSharedIds(page, isRaw), messageBytes);
  };
  for await (const { trace } of traces)
    if (trace !== null) for await (const page of trace.pages()) yield* await executor.run(messagesOf(page));
}

function searchIn(request: Uint8Array, schema: MessageSchema, nowMs: number): JaegerSearch {
  const message = read(schema, request);
  if (message['query'] === undefined) throw badRequest('query is missing: say what to search');
  const asked = getObjectField(message, 'query');
  for (const name of ['filter', 'pagination'])
    if (asked[name] !== undefined) throw badRequest(`this node does not know ${name} of a query: leave it out`);
  const [from, to] = [timeIn(asked, 'startTimeMin'), timeIn(asked, 'startTimeMax')];
  if (schema === requests.querySearch && (from === null || to === null))
    throw badRequest('start_time_min and start_time_max are missing: give the time to search');
  return {
    isOfV1: false,
    service: getStringField(asked, 'serviceName') || null,
    operation: getStringField(asked, 'operationName') || null,
    minNs: timeIn(asked, 'durationMin'),
    maxNs: timeIn(asked, 'durationMax'),
    tags: getObjectArrayField(asked, 'attributes').map((one) => [getStringField(one, 'key'), valueText(one)]),
    time: { fromNs: from ?? 0n, toNs: to ?? BigInt(Math.floor(nowMs + 60_000)) * nsPerMs },
    limit: Math.max(0, Number(asked['searchDepth'] ?? 0)) || depthDefault,
  };
}

/** The value of an attribute: a text, or an AnyValue. */
function valueText(attribute: JsonObject): string {
  if (typeof attribute['value'] !== 'object') return getStringField(attribute, 'value');
  const bytes = writeObject(keyValue, attribute);
  return formatAttributeValue(readAttribute(bytes, 0, bytes.length));
}

/** ns of a Timestamp or a Duration; null if there is none. Jaeger sends the year 1 for no time. */
function timeIn(object: JsonObject, name: string): bigint | null {
  const { seconds = '0', nanos = 0 } = getObjectField(object, name);
  const ns = BigInt(seconds as string) * nsPerSecond + BigInt(nanos as number);
  return ns > 0n ? ns : null;
}

const timeObject = (ns: bigint): JsonObject => ({
  seconds: String(ns / nsPerSecond),
  nanos: Number(ns % nsPerSecond),
});

function read(schema: MessageSchema, request: Uint8Array): JsonObject {
  try {
    return readObject(schema, new WireReader(request));
  } catch (error) {
    if (error instanceof WireError) throw badRequest(`the message is no ${schema.name}: ${error.message}`);
    throw error;
  }
}

/**
 * Tempo's trace lookup. Tempo clients do not paginate, so all pages are returned in one response, up to a size limit.
 * The response reports whether the trace is partial, and Grafana displays that.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError, createBugError } from '../../common/errors.ts';
import { describeGaps, paginate } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { joinRecords } from '../../otlp/logs/record-joiner.ts';
import { encodeBytesField, makeTag, wireTypes } from '../../otlp/wire.ts';
import type { PageCursor } from '../../service/lookup.ts';
import type { TraceReadResult, TraceReadApi } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { readRoute } from '../auth/authorizer.ts';
import { sendStream, onDisconnect } from '../http/streaming.ts';
import { setReadHeaders } from '../query/freshness.ts';
import { type CompatibilityRequest, parseTraceId } from '../parameters/parameters.ts';
import { parseOptionalTimeRange } from './parameters.ts';

/** The `PARTIAL` status of Tempo's TraceByIDResponse. */
const partialStatus = 1;

export async function traceByIdRoutes(
  server: FastifyInstance,
  { clock, json, store }: Pick<ApiOptions, 'clock' | 'json'> & QueryDeps,
): Promise<void> {
  const respond = async (
    request: FastifyRequest<CompatibilityRequest>,
    reply: FastifyReply,
    isV2: boolean,
  ): Promise<FastifyReply> => {
    const { params, query, principal } = request;
    // The range is only validated: the whole trace is returned, whichever part of it the range covers.
    parseOptionalTimeRange(query, clock.nowMs());
    const id = parseTraceId(params.traceId);
    const result = await readAllPages(store.getScopedReadApi(principal), Buffer.from(id, 'hex'));
    onDisconnect(reply, result.release);
    setReadHeaders(reply, store.id, result);
    const { trace, gaps } = result;
    const message = gaps.length === 0 ? null : describeGaps(gaps).join(' ');
    if (trace.length === 0 && !isV2) throw new QuorateError('not-found', `trace ${id} not found`);
    if (request.headers.accept?.includes('protobuf') === true)
      return reply.type('application/protobuf').send(isV2 ? encodeV2Response(trace, message) : trace);
    const v2Suffix = message === null ? '}' : `,"status":"PARTIAL","message":${JSON.stringify(message)}}`;
    if (trace.length === 0) return reply.type('application/json').send(`{"trace":{}${v2Suffix}`);
    const body = await json.encode(trace);
    const chunks = typeof body === 'string' ? [Buffer.from(body)] : body;
    const [opening, suffix] = isV2 ? ['{"trace":{"resourceSpans"', v2Suffix] : ['{"batches"', ''];
    return sendStream(reply.type('application/json'), wrapJson(chunks, opening, suffix));
  };
  server.get<CompatibilityRequest>('/api/v2/traces/:traceId', readRoute, (request, reply) =>
    respond(request, reply, true),
  );
  server.get<CompatibilityRequest>('/api/traces/:traceId', readRoute, (request, reply) =>
    respond(request, reply, false),
  );
}

/** Returns the pages up to the size limit as a single page. */
async function readAllPages(
  reads: TraceReadApi,
  traceId: Uint8Array,
): Promise<TraceReadResult & { readonly trace: Uint8Array }> {
  const readPage = (after: PageCursor | null) => reads.read(traceId, null, { after, contents: 'both' });
  const pages: Uint8Array[] = [];
  let totalBytes = 0;
  for await (const page of paginate(readPage)) {
    if (page.trace !== null) pages.push(page.trace);
    totalBytes += page.trace?.length ?? 0;
    if (page.next !== null && totalBytes < limits.tempoTraceBytesMax) {
      page.release();
      continue;
    }
    const joinedPages = await reads.executor.run(joinRecords(pages));
    // Concatenating protobuf messages concatenates their repeated fields.
    return { ...page, trace: pages.length === 1 ? (joinedPages[0] as Uint8Array) : Buffer.concat(joinedPages) };
  }
  throw createBugError('a lookup has no last page');
}

/** Encodes Tempo's TraceByIDResponse { trace = 1, status = 3, message = 4 }. */
function encodeV2Response(trace: Uint8Array, message: string | null): Uint8Array {
  const status = Uint8Array.of(makeTag(3, wireTypes.varint), partialStatus);
  return Buffer.concat([
    encodeBytesField(1, trace),
    ...(message === null ? [] : [status, encodeBytesField(4, Buffer.from(message))]),
  ]);
}

/** Replaces the opening of OTLP JSON, up to and including its first key, and appends `suffix`. */
async function* wrapJson(
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  opening: string,
  suffix: string,
): AsyncGenerator<Uint8Array, void, void> {
  let isFirst = true;
  for await (const chunk of chunks) {
    yield isFirst ? Buffer.concat([Buffer.from(opening), chunk.subarray('{"resourceSpans"'.length)]) : chunk;
    isFirst = false;
  }
  yield Buffer.from(suffix);
}

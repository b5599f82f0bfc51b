/**
 * A trace by its id. Tempo's clients know no pages, so they get all pages at once, up to a limit. The answer says if a part
 * of the trace is missing, and Grafana shows that.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { encodeBytesField, makeTag, wireTypes } from '../../otlp/wire.ts';
import type { PageCursor } from '../../service/lookup.ts';
import type { TraceReadResult, TraceReads } from '../../service/trace-store.ts';
import type { ApiOptions, QueryDeps } from '../api-options.ts';
import { sendStream, onDisconnect } from '../http/streaming.ts';
import { buildFreshnessHeaders } from '../query/freshness.ts';
import { type CompatibilityRequest, parseTraceId } from '../query/parameters.ts';
import { describeArchiveGap } from '../query/full-trace-reader.ts';
import { askedTimeIn } from './parameters.ts';

/** `partial` status of Tempo's TraceByIDResponse. */
const partial = 1;
export async function traceByIdRoutes(
  server: FastifyInstance,
  { clock, json, store }: Pick<ApiOptions, 'clock' | 'json'> & QueryDeps,
): Promise<void> {
  const answer = async (
    request: FastifyRequest<CompatibilityRequest>,
    reply: FastifyReply,
    isV2: boolean,
  ): Promise<FastifyReply> => {
    const { params, query, principal } = request;
    // A trace is shown whole, whatever part of it the range covers.
    askedTimeIn(query, clock.nowMs());
    const id = parseTraceId(params.traceId);
    const found = await wholeTrace(store.getScopedReads(principal.services), Buffer.from(id, 'hex'));
    onDisconnect(reply, found.last.release);
    void reply.headers(buildFreshnessHeaders(store.id, found.last));
    const { trace, missing } = found;
    if (missing !== null) void reply.header('quorate-partial', missing.word);
    if (trace.length === 0 && !isV2) throw new QuorateError('not-found', `no span of trace ${id} is stored`);
    if (request.headers.accept?.includes('protobuf') === true)
      return reply.type('application/protobuf').send(isV2 ? responseMessage(trace, missing?.sentence ?? null) : trace);
    const end = missing === null ? '}' : `,"status":"PARTIAL","message":${JSON.stringify(missing.sentence)}}`;
    const [prefix, suffix] = isV2 ? ['{"trace":', end] : ['', ''];
    if (trace.length === 0) return reply.type('application/json').send(`${prefix}{}${suffix}`);
    const body = await json.encode(trace);
    const chunks = typeof body === 'string' ? [Buffer.from(body)] : body;
    void reply.type('application/json');
    return sendStream(reply, wrapped(chunks, isV2 ? null : 'batches', prefix, suffix));
  };
  const read = { config: { role: 'read' } } as const;
  server.get<CompatibilityRequest>('/api/v2/traces/:traceId', read, (request, reply) => answer(request, reply, true));
  server.get<CompatibilityRequest>('/api/traces/:traceId', read, (request, reply) => answer(request, reply, false));
}

interface Missing {
  readonly word: string;
  readonly sentence: string;
}

async function wholeTrace(
  reads: TraceReads,
  traceId: Uint8Array,
): Promise<{
  readonly trace: Uint8Array;
  readonly missing: Missing | null;
  readonly last: TraceReadResult;
}> {
  const pages: Uint8Array[] = [];
  let bytes = 0;
  let hasExpired = false;
  let archiveGap: string | null = null;
  let after: PageCursor | null = null;
  for (;;) {
    const page = await reads.read(traceId, null, { after });
    if (page.trace !== null) pages.push(page.trace);
    bytes += page.trace?.length ?? 0;
    hasExpired ||= page.expired;
    if (page.lacksArchive === true) archiveGap = describeArchiveGap(page.skippedFiles ?? []);
    after = page.next;
    if (after !== null && bytes < limits.tempoTraceBytesMax) {
      page.release();
      continue;
    }
    const missing =
      after !== null
        ? {
            word: 'page',
            sentence: 'This trace is too large for Grafana: only its first spans are shown. Quorate shows all of it.',
          }
        : archiveGap !== null
          ? { word: 'archive', sentence: archiveGap }
          : hasExpired
            ? { word: 'expired', sentence: 'A part of this trace has expired.' }
            : null;
    // Protobuf messages with lists can be joined by joining their bytes.
    return { trace: pages.length === 1 ? (pages[0] as Uint8Array) : Buffer.concat(pages), missing, last: page };
  }
}

/** Tempo's TraceByIDResponse { trace = 1, status = 3, message = 4 }. */
function responseMessage(trace: Uint8Array, message: string | null): Uint8Array {
  const status = Uint8Array.of(makeTag(3, wireTypes.varint), partial);
  return Buffer.concat([
    encodeBytesField(1, trace),
    ...(message === null ? [] : [status, encodeBytesField(4, Buffer.from(message))]),
  ]);
}

/** OTLP JSON between a prefix and a suffix; `key` replaces the name `resourceSpans` at its beginning. */
async function* wrapped(
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  key: string | null,
  prefix: string,
  suffix: string,
): AsyncGenerator<Uint8Array, void, void> {
  let isFirst = true;
  for await (const chunk of chunks) {
    if (isFirst && key !== null) yield Buffer.from(`{"${key}"`);
    yield isFirst && key !== null
      ? chunk.subarray('{"resourceSpans"'.length)
      : isFirst
        ? Buffer.concat([Buffer.from(prefix), chunk])
        : chunk;
    isFirst = false;
  }
  yield Buffer.from(suffix);
}

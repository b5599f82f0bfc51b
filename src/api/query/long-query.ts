/**
 * Serves a route that takes `timeout`: as one response, or as a stream with progress (docs/explore.md). A stream
 * starts only after the first slice, so a quick query has its usual status and headers.
 */
import { PassThrough } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { badRequest } from '../../common/errors.ts';
import { formatGapFields, parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, selectGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { isStaleSnapshotError, type QueryControl } from '../../service/views/long-query.ts';
import type { LongQueryRunner } from '../../service/trace-store.ts';
import type { ServerOptions } from '../api-options.ts';
import { reauthorize } from '../auth/reauthorization.ts';
import { unbufferedHeader } from '../http/compression.ts';
import { asQuorateError, buildErrorBody } from '../http/error-responses.ts';
import { createDisconnectError, ndjsonContentType } from '../http/streaming.ts';
import { cellQueryHeader, cellStreamContentType, parseCellQuery, snapshotHeader } from './cell-stream.ts';
import type { HeaderSink } from './gap-responses.ts';

declare module 'fastify' {
  interface FastifyInstance {
    readonly queryOptions: Pick<ServerOptions, 'authorizer' | 'logger' | 'maxQueryMs'>;
  }
}

/** An object, the JSON of an object, or bytes whose `content-type` the handler has set. */
type Body = object | string | Uint8Array;

interface QueryResponse {
  readonly headers: Record<string, string>;
  readonly body: Body;
}

export const acceptsLines = ({ request }: FastifyReply): boolean =>
  request.headers.accept?.includes(ndjsonContentType) === true;

/**
 * Sends the result of `handle`, which may be called several times, and must set headers only on its argument. If
 * `timeoutMs` is null, the query has the usual short deadline.
 */
export async function serveLongQuery<Reads extends LongQueryRunner<Reads>>(
  reply: FastifyReply,
  reads: Reads,
  timeoutMs: number | null,
  handle: (reads: Reads, headers: HeaderSink) => Promise<Body>,
): Promise<FastifyReply> {
  const { request, raw } = reply;
  const cellQuery = parseCellQuery(request.headers[cellQueryHeader]);
  const requestedMs = cellQuery?.timeoutMs ?? timeoutMs;
  if (requestedMs === null) return send(reply, await collectResponse((headers) => handle(reads, headers)));

  const { logger, maxQueryMs } = reply.server.queryOptions;
  const streamType = cellQuery !== null ? cellStreamContentType : acceptsLines(reply) ? ndjsonContentType : null;
  const [controller, stream] = [new AbortController(), new PassThrough()];
  const state = { isStreaming: false, snapshotHeaders: {} };
  const control: QueryControl = {
    ...cellQuery,
    timeoutMs: Math.min(requestedMs, maxQueryMs),
    signal: controller.signal,
    wantsPartials: streamType === ndjsonContentType,
    onSnapshot: (index) => (state.snapshotHeaders = index === null ? {} : { [snapshotHeader]: String(index) }),
    onProgress(line) {
      superviseConnection(reply, controller);
      if (streamType === null || controller.signal.aborted) return;
      if (!state.isStreaming) void reply.type(streamType).header(unbufferedHeader, 'no').send(stream);
      state.isStreaming = true;
      if (!stream.writableNeedDrain) stream.write(formatLine(line));
    },
  };
  raw.once('close', () => controller.abort(createDisconnectError()));
  try {
    const response = await runDespiteDeletions(reads, control, {
      read: (attempt) => {
        if (attempt === reads) state.snapshotHeaders = {};
        return collectResponse((headers) => handle(attempt, headers));
      },
      getGaps: ({ headers }) => parseGapHeaders(headers),
    });
    if (cellQuery !== null) Object.assign(response.headers, state.snapshotHeaders);
    const { headers, body } = streamType === ndjsonContentType ? toFinalLine(response) : response;
    if (!state.isStreaming) return await send(reply, { headers, body });
    if (cellQuery !== null) stream.write(formatLine({ headers }));
    stream.end(serialize(body));
  } catch (error) {
    if (!state.isStreaming) throw error;
    stream.end(formatLine(buildErrorBody(asQuorateError(error, logger), request.span)));
  }
  return reply;
}

export interface RepeatableRead<Reads, Result> {
  readonly read: (reads: Reads) => Promise<Result>;
  readonly getGaps: (result: Result) => readonly Gap[];
}

/**
 * Runs a long query. If deletions keep restarting it, runs it as a short one, which they do not restart. That result
 * counts only if it has not timed out.
 */
export async function runDespiteDeletions<Reads extends LongQueryRunner<Reads>, Result>(
  reads: Reads,
  control: QueryControl,
  { read, getGaps }: RepeatableRead<Reads, Result>,
): Promise<Result> {
  try {
    return await reads.runLong(control, read);
  } catch (error) {
    if (!isStaleSnapshotError(error) || control.snapshotIndex !== undefined) throw error;
    const result = await read(reads);
    if (selectGaps(getGaps(result), 'not-searched').some(({ reason }) => reason === 'time')) throw error;
    return result;
  }
}

/** Call this after each slice. It aborts the query if its client has left, or has lost its permissions. */
export function superviseConnection({ raw, request, server }: FastifyReply, controller: AbortController): void {
  // Clients cancel by half-closing the connection. The few that still expect a response get one if it is quick.
  if (raw.closed || raw.socket?.readableEnded === true) return controller.abort(createDisconnectError());
  reauthorize(server.queryOptions.authorizer, request).catch((error: unknown) => controller.abort(error));
  // The connection is not idle while its query runs.
  raw.socket?.setTimeout(limits.idleTimeoutMs);
}

const formatLine = (line: object): string => `${JSON.stringify(line)}\n`;

const send = (reply: FastifyReply, { headers, body }: QueryResponse): FastifyReply =>
  reply.headers(headers).send(serialize(body));

async function collectResponse(handle: (headers: HeaderSink) => Promise<Body>): Promise<QueryResponse> {
  const headers: Record<string, string> = { 'content-type': 'application/json; charset=utf-8' };
  const body = await handle({ getHeaders: () => headers, headers: (values) => Object.assign(headers, values) });
  return { headers, body };
}

const serialize = (body: Body): string | Uint8Array =>
  typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body);

/** Adds the gaps to the body, because the headers may have been sent already. */
function toFinalLine({ headers, body }: QueryResponse): QueryResponse {
  if (body instanceof Uint8Array) throw badRequest(`a binary response cannot be sent as ${ndjsonContentType}`);
  const { gaps } = formatGapFields(parseGapHeaders(headers));
  const field = gaps === undefined ? '' : `,"gaps":${JSON.stringify(gaps)}`;
  const line = typeof body === 'string' ? `${body.slice(0, -1)}${field}}\n` : formatLine({ gaps, ...body });
  return { headers: { ...headers, 'content-type': ndjsonContentType }, body: line };
}

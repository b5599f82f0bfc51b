/**
 * `POST /v1/traces`: OTLP over HTTP, protobuf and JSON. Answers in the encoding of the request, errors
 * as google.rpc.Status.
 */
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { getContentType, encodeExportResponse, type OtlpEncoding, encodeRpcStatus } from '../../otlp/responses.ts';
import { asQuorateError, exportRefusal } from '../http/error-responses.ts';
import type { ServerOptions } from '../api-options.ts';
import { acceptedCoding } from '../http/compression.ts';
import { gatewayHeader, type Principal, failoverHeader } from '../auth/authorizer.ts';
import type { ExportOrigin } from '../../store/blocks/export-list.ts';
import type { Client } from './intake.ts';
import { type Body, bytesOf, codingNames, codingOf, type Coding, fillFrom } from './request-body.ts';
import { noSuchPath } from '../http/wrong-endpoint.ts';

const gzipAsync = promisify(gzip);
/** Compression makes a shorter answer no smaller. */
const gzipBytesMin = 150;

export async function otlpHttp(server: FastifyInstance, options: ServerOptions): Promise<void> {
  // The framework leaves the body as a stream. It is read after admission, with limits of its own.
  server.removeAllContentTypeParsers();
  server.addContentTypeParser('*', (_request, payload, done) => done(null, payload));
  server.setErrorHandler(async (thrown, _request, reply) => sendOtlpError(reply, thrown, options));

  server.all('/v1/traces', { config: { role: 'write' } }, async (request, reply) => {
    if (request.method !== 'POST') {
      void reply.header('allow', 'POST');
      throw new QuorateError(
        'method-not-allowed',
        'traces are sent here with POST, and read at /api/v1/traces/TRACE_ID',
      );
    }
    const encoding = encodingOf(request.headers);
    if (encoding === null) {
      throw new QuorateError(
        'unsupported-media-type',
        'Content-Type must be application/x-protobuf or application/json',
      );
    }
    const coding = codingOf(request.headers['content-encoding']);
    if (coding === undefined) {
      void reply.header('accept-encoding', codingNames);
      throw new QuorateError('unsupported-media-type', `Content-Encoding must be one of ${codingNames}, or none`);
    }
    const { raw, principal } = request;
    return send(reply, await takeExport(raw, () => ({ encoding, coding, principal }), options));
  });

  // These are metrics, logs, profiles, and wrong paths of exporters.
  server.all('/v1/*', { config: { role: 'open' } }, (request) => {
    throw noSuchPath(request, options);
  });
}

/**
 * Takes exports as nearly every exporter sends them: protobuf, uncompressed, with a Content-Length. They bypass the
 * framework, which would cost as much as walking their spans. Returns true when it took the request. All others go to
 * the route, which gives the same answers.
 */
export function takePlainExport(request: IncomingMessage, response: ServerResponse, options: ServerOptions): boolean {
  const { method, url, headers } = request;
  const isPlain =
    method === 'POST' &&
    url === '/v1/traces' &&
    headers['content-type'] === getContentType('protobuf') &&
    headers['content-encoding'] === undefined &&
    headers['content-length'] !== undefined;
  if (isPlain) void answerPlainExport(request, response, options);
  return isPlain;
}

async function answerPlainExport(
  request: IncomingMessage,
  response: ServerResponse,
  options: ServerOptions,
): Promise<void> {
  const { audit, clock, authorizer, meters, selfTraces } = options;
  const sinceMs = clock.monotonicMs();
  const headOf = (): ExportHead => ({
    encoding: 'protobuf',
    coding: null,
    principal: audit.guard(
      () => ({ address: request.socket.remoteAddress, request: 'POST /v1/traces' }),
      () => authorizer.authorize(request, 'write'),
    ),
  });
  const { status, headers, body } = await takeExport(request, headOf, options);
  response.writeHead(status, { ...headers, 'content-length': body.length });
  // With a body, even an empty one, Node.js would write head and body by themselves. Nearly all answers to exports are empty.
  if (body.length === 0) response.end();
  else response.end(body);
  const tookMs = clock.monotonicMs() - sinceMs;
  meters.httpRequest(tookMs, { method: 'POST', route: '/v1/traces', status });
  selfTraces?.exported(request.headers, {
    name: 'POST /v1/traces',
    tookMs,
    attributes: { 'http.response.status_code': status },
    failed: status >= 500,
  });
}

interface ExportHead {
  readonly encoding: OtlpEncoding;
  readonly coding: Coding;
  readonly principal: Principal | Promise<Principal>;
}

/** Stores an export. Resolves with the answer that acknowledges it, or says why not. `headOf` can refuse the client. */
async function takeExport(request: IncomingMessage, headOf: () => ExportHead, options: ServerOptions): Promise<Answer> {
  const { intake, limits, meters } = options;
  try {
    const { encoding, coding, principal: client } = headOf();
    // Nearly all clients are known at once, and a turn of the event loop for each export would cost.
    const principal = client instanceof Promise ? await client : client;
    const body = bodyOf(request, coding);
    const acknowledgement = await intake.take({
      protocol: 'http',
      encoding,
      body,
      client: clientOf(request),
      principal: request.headers[gatewayHeader] === undefined ? principal : { ...principal, origin: originOf(request) },
    });
    meters.answered('http', encoding, acknowledgement.rejectedSpans === 0 ? 'ok' : 'partial');
    return await answerOf(request.headers, encoding, {
      status: 200,
      headers: { 'quorate-mode': acknowledgement.mode },
      body: encodeExportResponse(encoding, acknowledgement),
    });
  } catch (error) {
    drain(request, limits.requestBytesMax);
    return errorAnswer(error, request.headers, options);
  }
}

const originOf = ({ headers }: IncomingMessage): ExportOrigin => ({
  isFromGateway: true,
  isSecondTry: headers[failoverHeader] !== undefined,
});

/** Whether a request has the content type of an exporter, at any path. */
export const isExport = (headers: IncomingHttpHeaders): boolean => encodingOf(headers) === 'protobuf';

export async function sendOtlpError(
  reply: FastifyReply,
  thrown: unknown,
  options: ServerOptions,
): Promise<FastifyReply> {
  return send(reply, await errorAnswer(thrown, reply.request.headers, options));
}

function send(reply: FastifyReply, { status, headers, body }: Answer): FastifyReply {
  return reply.code(status).headers(headers).send(body);
}

interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | number>>;
  readonly body: Uint8Array;
}

async function errorAnswer(
  thrown: unknown,
  headers: IncomingHttpHeaders,
  { logger, meters }: ServerOptions,
): Promise<Answer> {
  const error = asQuorateError(thrown, logger);
  const { http, status, headers: advice } = exportRefusal(error);
  const known = encodingOf(headers);
  const encoding = known ?? 'json';
  meters.answered('http', known ?? 'unknown', error.code);
  meters.refused(error);
  return answerOf(headers, encoding, { status: http, headers: advice, body: encodeRpcStatus(encoding, status) });
}

function encodingOf(headers: IncomingHttpHeaders): OtlpEncoding | null {
  const type = headers['content-type']?.split(';')[0]?.trim().toLowerCase();
  if (type === 'application/x-protobuf') return 'protobuf';
  return type === 'application/json' ? 'json' : null;
}

export function bodyOf(request: IncomingMessage, coding: Coding): Body {
  const length = request.headers['content-length'];
  return {
    source: bytesOf(request),
    coding,
    announcedBytes: length === undefined ? null : Number(length),
    fill: (buffer) => fillFrom(request, buffer),
  };
}

export function clientOf({ socket, headers }: IncomingMessage): Client {
  return { address: socket.remoteAddress, userAgent: headers['user-agent'] };
}

/** The answer with the headers of its body, which is compressed if that is worth it and the client takes it. */
async function answerOf(
  { 'accept-encoding': accepted }: IncomingHttpHeaders,
  encoding: OtlpEncoding,
  { status, headers, body }: Answer,
): Promise<Answer> {
  const type = { 'content-type': getContentType(encoding) };
  if (body.length < gzipBytesMin || acceptedCoding(accepted, ['gzip']) === null)
    return { status, headers: { ...type, ...headers }, body };
  return { status, headers: { ...type, 'content-encoding': 'gzip', ...headers }, body: await gzipAsync(body) };
}

/**
 * Reads and drops the rest of a refused body, because many clients read the answer only after they have sent
 * everything. A body that is larger than any request may be ends the connection.
 */
export function drain(request: IncomingMessage, bytesMax: number): void {
  let bytes = 0;
  request.on('error', () => undefined);
  request.on('data', (chunk: Uint8Array) => {
    bytes += chunk.length;
    if (bytes > bytesMax) request.destroy();
  });
}

/** Turns failures into answers, so that every route answers the same error code with the same words. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, errorCodes, toError, QuorateError, statusesForExport } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { RpcStatus } from '../../otlp/responses.ts';
import type { SpanIds } from '../self-traces/request-span.ts';

/** The answer to metrics, logs and profiles, which SDKs send by default. */
export const tracesOnly =
  'this node stores traces only: set OTEL_METRICS_EXPORTER=none OTEL_LOGS_EXPORTER=none in the application, or send those signals elsewhere';

/** Turns anything thrown into a QuorateError. Logs an unexpected error with its stack, and answers `internal`. */
export function asQuorateError(thrown: unknown, logger: Logger): QuorateError {
  if (thrown instanceof QuorateError) return thrown;
  const error = toError(thrown);
  const status = 'statusCode' in error ? error.statusCode : undefined;
  if (status === 413) return new QuorateError('too-large', error.message);
  if (status === 415) return new QuorateError('unsupported-media-type', error.message);
  if (typeof status === 'number' && status >= 400 && status < 500) return badRequest(error.message);
  logger.error(
    { error: error.stack },
    'a request failed because of a bug in Quorate; this node goes on. Please report this line',
  );
  return new QuorateError(
    'internal',
    'this node could not answer because of a bug in Quorate: ask another node, and report what the log of this node says',
  );
}

/** In seconds: what a client of the API is told to wait if nobody knows how long it takes. */
const usualWait = 1;
/**
 * In seconds. Exporters have few tries, and wait as long as they are told in place of their own back-off, which grows from 1 s
 * to about 9 s in all. Told to wait for less than `least`, they would give up sooner. Told to wait for more than `most`, many
 * would give up at once.
 */
const exportWait = { least: 3, most: 8 } as const;

/** In an answer to an export: the node, or the allowance of the `client`, has no room now. Another node must not be asked. */
export const busyHeader = 'quorate-busy';

/** How an export is refused: its statuses, and its headers over HTTP. */
interface ExportRefusal {
  readonly http: number;
  readonly status: RpcStatus;
  readonly headers: Readonly<Record<string, string>>;
}

/** The error as exporters get it, over HTTP and over gRPC. */
export function exportRefusal(error: QuorateError): ExportRefusal {
  const { code, client, retryAfterSeconds: known } = error;
  const { http, grpc } = statusesForExport(code);
  const isKnown = errorCodes[code].retryable && known !== null && known <= exportWait.most;
  const retryAfterSeconds = isKnown ? Math.max(known, exportWait.least) : null;
  return {
    http,
    status: { ...rpcStatusOf(error), code: grpc, retryAfterSeconds },
    headers: {
      ...(errorCodes[code].retryable ? {} : adviceHeaders(error)),
      ...(retryAfterSeconds === null ? {} : { 'retry-after': String(retryAfterSeconds) }),
      ...(code === 'overloaded' ? { [busyHeader]: client === null ? 'node' : 'client' } : {}),
    },
  };
}

/** The error as other clients get it over gRPC. */
export function rpcStatusOf({ code, message, field, retryAfterSeconds }: QuorateError): RpcStatus {
  const { grpc, retryable } = errorCodes[code];
  return {
    code: grpc,
    message,
    retryAfterSeconds: retryable ? (retryAfterSeconds ?? usualWait) : null,
    ...(code === 'bad-request' ? { badField: field ?? 'body' } : {}),
  };
}

/** Headers that tell a client over HTTP what it can do about an error. */
function adviceHeaders({ code, retryAfterSeconds }: QuorateError): Readonly<Record<string, string>> {
  if (errorCodes[code].retryable) return { 'retry-after': String(retryAfterSeconds ?? usualWait) };
  // Browsers would show a window of their own for `Basic`, and the web UI asks by itself.
  return code === 'unauthenticated' ? { 'www-authenticate': 'Bearer' } : {};
}

/** The error as all other clients get it. */
export const errorBody = ({ code, message, details }: QuorateError, span: SpanIds | null = null): object => ({
  // undefined: JSON leaves it out.
  error: { code, message, ...details, traceId: span?.traceId },
});

/** `bodyOf`: the error as the clients of another tool read it; a text is sent as it is. */
export function sendError(
  reply: FastifyReply,
  thrown: unknown,
  logger: Logger,
  bodyOf?: (message: string, http: number) => object | string,
): FastifyReply {
  const error = asQuorateError(thrown, logger);
  const { http } = errorCodes[error.code];
  const body = bodyOf?.(error.message, http) ?? errorBody(error, reply.request.span);
  return reply
    .code(http)
    .headers(adviceHeaders(error))
    .type(typeof body === 'string' ? 'text/plain' : 'application/json')
    .send(body);
}

/** An error handler for the API of another tool. */
export const answeringErrors =
  (logger: Logger, bodyOf: (message: string, http: number) => object | string) =>
  (thrown: unknown, _request: FastifyRequest, reply: FastifyReply): FastifyReply =>
    sendError(reply, thrown, logger, bodyOf);

/** Converts errors to responses, so that an error code maps to the same status and body on every route. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import { badRequest, errorCodes, toError, QuorateError, getExportStatuses } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { RpcStatus } from '../../otlp/responses.ts';
import type { SpanIds } from '../self-traces/request-span.ts';

/** Returns the error message for a signal that this server does not accept. SDKs send metrics and logs by default. */
export const describeUnsupportedSignal = (signal: string): string =>
  signal === 'logs'
    ? 'this server runs with --logs off, and stores traces only: set OTEL_LOGS_EXPORTER=none in the application, or send logs elsewhere'
    : 'Quorate does not store this signal: set OTEL_METRICS_EXPORTER=none in the application, or send this signal elsewhere';

/** Converts any thrown value to a `QuorateError`. An unexpected error is logged, and becomes `internal`. */
export function asQuorateError(thrown: unknown, logger: Logger): QuorateError {
  if (thrown instanceof QuorateError) return thrown;
  const error = toError(thrown);
  const status = 'statusCode' in error ? error.statusCode : undefined;
  if (status === 413) return new QuorateError('too-large', error.message);
  if (status === 415) return new QuorateError('unsupported-media-type', error.message);
  if (typeof status === 'number' && status >= 400 && status < 500) return badRequest(error.message);
  logger.error({ error: error.stack }, 'request failed because of a bug in Quorate: please report this error');
  return new QuorateError(
    'internal',
    'internal error caused by a bug in Quorate: try another node, and report the error in the server log',
  );
}

/** The Retry-After for API clients if the error does not specify one. */
const defaultRetryAfterSeconds = 1;
/**
 * Bounds of Retry-After for exports. Exporters make few attempts, and Retry-After replaces their own backoff, which
 * starts at 1 s and totals about 9 s. With less than `min` they would give up sooner. With more than `max`, many would
 * give up immediately.
 */
const exportRetryAfterSeconds = { min: 3, max: 8 } as const;

/**
 * Marks an export that was rejected for lack of capacity, and must not be retried on another node. The value is `node`
 * if the node is overloaded, or `client` if the client has exceeded its quota.
 */
export const busyHeader = 'quorate-busy';

/** The HTTP status, RPC status and HTTP headers of a rejected export. */
interface ExportRejection {
  readonly httpStatus: number;
  readonly status: RpcStatus;
  readonly headers: Readonly<Record<string, string>>;
}

/** Converts an error to the response for an exporter, over HTTP or gRPC. */
export function toExportRejection(error: QuorateError): ExportRejection {
  const { code, client, retryAfterSeconds: requestedSeconds } = error;
  const { http: httpStatus, grpc: grpcCode } = getExportStatuses(code);
  const hasUsableDelay =
    errorCodes[code].retryable && requestedSeconds !== null && requestedSeconds <= exportRetryAfterSeconds.max;
  const retryAfterSeconds = hasUsableDelay ? Math.max(requestedSeconds, exportRetryAfterSeconds.min) : null;
  return {
    httpStatus,
    status: { ...toRpcStatus(error), code: grpcCode, retryAfterSeconds },
    headers: {
      ...(errorCodes[code].retryable ? {} : buildErrorHeaders(error)),
      ...(retryAfterSeconds === null ? {} : { 'retry-after': String(retryAfterSeconds) }),
      ...(code === 'overloaded' ? { [busyHeader]: client === null ? 'node' : 'client' } : {}),
    },
  };
}

/** Converts an error to the status for gRPC clients other than exporters. */
export function toRpcStatus({ code, message, field, retryAfterSeconds }: QuorateError): RpcStatus {
  const { grpc, retryable } = errorCodes[code];
  return {
    code: grpc,
    message,
    retryAfterSeconds: retryable ? (retryAfterSeconds ?? defaultRetryAfterSeconds) : null,
    ...(code === 'bad-request' ? { badField: field ?? 'body' } : {}),
  };
}

/** Returns the Retry-After or WWW-Authenticate header for an error. */
function buildErrorHeaders({ code, retryAfterSeconds }: QuorateError): Readonly<Record<string, string>> {
  if (errorCodes[code].retryable) return { 'retry-after': String(retryAfterSeconds ?? defaultRetryAfterSeconds) };
  // `Basic` would make browsers show their own dialog, but the web UI prompts for credentials itself.
  return code === 'unauthenticated' ? { 'www-authenticate': 'Bearer' } : {};
}

/** Returns the JSON error body of the native API. */
export const buildErrorBody = ({ code, message, details }: QuorateError, span: SpanIds | null = null): object => ({
  // JSON serialization omits an undefined `traceId`.
  error: { code, message, ...details, traceId: span?.traceId },
});

/** Builds the error body of a compatibility API. A string is sent as plain text. */
type FormatErrorBody = (message: string, httpStatus: number) => object | string;

export function sendError(
  reply: FastifyReply,
  thrown: unknown,
  logger: Logger,
  formatBody?: FormatErrorBody,
): FastifyReply {
  const error = asQuorateError(thrown, logger);
  const { http: httpStatus } = errorCodes[error.code];
  const body = formatBody?.(error.message, httpStatus) ?? buildErrorBody(error, reply.request.span);
  return reply
    .code(httpStatus)
    .headers(buildErrorHeaders(error))
    .type(typeof body === 'string' ? 'text/plain' : 'application/json')
    .send(body);
}

/** Returns a Fastify error handler for a compatibility API. */
export const createErrorHandler =
  (logger: Logger, formatBody: FormatErrorBody) =>
  (thrown: unknown, _request: FastifyRequest, reply: FastifyReply): FastifyReply =>
    sendError(reply, thrown, logger, formatBody);

/** Converts the failures of nodes and other OTLP endpoints into the errors that the gateway's client receives. */
import { busyHeader } from '../api/http/error-responses.ts';
import { type ErrorCode, errorCodes, QuorateError } from '../common/errors.ts';
import { decodeRpcStatus } from '../otlp/responses.ts';
import { WireError } from '../otlp/wire.ts';
import type { MemberResponse } from './member.ts';

const codesByStatus: Readonly<Record<number, ErrorCode>> = {
  400: 'bad-request',
  401: 'unauthenticated',
  403: 'forbidden',
  413: 'too-large',
  429: 'overloaded',
  500: 'internal',
};
/** Plain-text error bodies are truncated to this length. */
const maxMessageBytes = 500;
/** Statuses which indicate that the same request may succeed later. */
const transientStatuses: ReadonlySet<number> = new Set([408, 429, 502, 503, 504]);

export const isTransientStatus = (status: number): boolean => transientStatuses.has(status);

export const isRetryable = (error: unknown): error is QuorateError =>
  error instanceof QuorateError && errorCodes[error.code].retryable;

/** Whether a retry would fail in the same way. A transport error is not a `QuorateError`, so it is never permanent. */
export const isPermanent = (error: unknown): boolean =>
  error instanceof QuorateError && !errorCodes[error.code].retryable;

/**
 * Waits for all requests that an export has caused, and rejects if any failed. A retryable error takes precedence,
 * because a permanent error makes the client drop the whole export.
 */
export async function awaitAllParts(parts: readonly Promise<unknown>[]): Promise<void> {
  const results = await Promise.allSettled(parts);
  const errors = results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
  if (errors.length > 0) throw errors.find(isRetryable) ?? errors[0];
}

/** Converts the 404 of a node that runs with `--logs off`. */
export const toLogsUnsupportedError = (body: Uint8Array): QuorateError =>
  new QuorateError('no-such-path', parseErrorMessage(body) || 'the nodes do not accept log records');

/**
 * Converts a node's error response. A status that nodes never return came from an intermediary, so it is treated as
 * retryable.
 */
export function toNodeError({ status, headers }: Omit<MemberResponse, 'body'>, body: Uint8Array): QuorateError {
  const busyReason = headers[busyHeader];
  return new QuorateError(
    busyReason === undefined ? (codesByStatus[status] ?? 'unavailable') : 'overloaded',
    parseErrorMessage(body) || `the export failed with status ${status}`,
    { retryAfterSeconds: parseRetryAfter(headers), client: busyReason === 'client' ? 'the client' : null },
  );
}

/**
 * Converts the error response of a metrics or logs endpoint. Unknown statuses are treated as permanent, so that clients
 * do not retry forever.
 */
export function toEndpointError({ status, headers }: Omit<MemberResponse, 'body'>, body: Uint8Array): QuorateError {
  const permanentCode = codesByStatus[status] ?? (status >= 500 ? 'internal' : 'bad-request');
  return new QuorateError(
    isTransientStatus(status) ? 'unavailable' : permanentCode,
    parseErrorMessage(body, headers['content-type']) || `the upstream endpoint returned status ${status}`,
    { retryAfterSeconds: parseRetryAfter(headers) },
  );
}

/** Returns `Retry-After` in seconds, or null if it is absent or a date. */
const parseRetryAfter = ({ 'retry-after': value }: MemberResponse['headers']): number | null =>
  /^\d+$/.test(value ?? '') ? Number(value) : null;

/** Nodes return a google.rpc.Status. Other endpoints may return plain text. */
function parseErrorMessage(body: Uint8Array, contentType = ''): string {
  if (contentType.startsWith('text/plain')) return Buffer.from(body).toString('utf8', 0, maxMessageBytes).trim();
  try {
    return decodeRpcStatus(body).message;
  } catch (error) {
    if (error instanceof WireError) return '';
    throw error;
  }
}

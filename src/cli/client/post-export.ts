/** Sends one OTLP/HTTP export to a node or gateway. */
import { strictTenantsHeader } from '../../common/tenants.ts';
import type { Signal } from '../../otlp/constants.ts';
import { decodeExportResponse, decodeRpcStatus, getContentType } from '../../otlp/responses.ts';
import { CommandError } from '../command.ts';
import { getAuthHeaders } from './credentials.ts';
import {
  assertServerIsSupported,
  type BufferedResponse,
  createConnectionError,
  createNotANodeError,
} from './fetch-json.ts';
import { fetchPreservingMethod } from './redirects.ts';
import { UnsupportedServerError } from './server-version.ts';

const timeoutMs = 30_000;

/**
 * Returns the response, whatever its status, or an error if the connection fails, so that the caller can retry. Throws
 * CommandError for an unsupported server, a redirect that would drop the request's body, and a 200 that is not an
 * acknowledgment.
 */
export async function postExport(
  url: string,
  signal: Signal,
  request: Uint8Array,
  extraHeaders: Readonly<Record<string, string>> = {},
): Promise<(BufferedResponse & { readonly status: number }) | CommandError> {
  const type = getContentType('protobuf');
  const headers = { ...(await getAuthHeaders(url)), ...extraHeaders, [strictTenantsHeader]: '1', 'content-type': type };
  const timeout = AbortSignal.timeout(timeoutMs);
  const connectionError = await assertServerIsSupported(url, timeout, timeoutMs).catch((error: unknown) => {
    if (error instanceof CommandError && !(error instanceof UnsupportedServerError)) return error;
    throw error;
  });
  if (connectionError !== undefined) return connectionError;
  const result = await fetchPreservingMethod(`${url}/v1/${signal}`, {
    method: 'POST',
    headers,
    body: Buffer.from(request),
    signal: timeout,
  })
    .then(async (response) => ({ status: response.status, headers: response.headers, body: await response.bytes() }))
    .catch((error: unknown) => {
      if (error instanceof CommandError) throw error;
      return createConnectionError(url, error, timeoutMs);
    });
  if ('status' in result && result.status === 200 && result.headers.get('content-type')?.startsWith(type) !== true)
    throw createNotANodeError(url, 'an acknowledgment');
  return result;
}

export const itemNames: Readonly<Record<Signal, string>> = { traces: 'span', logs: 'log record' };

/** The spans or log records that the cluster did not store. */
export interface Rejection {
  readonly count: number;
  readonly reason: string;
}

/** Reads the response to an export of `count` items. Returns null if it is an error that concerns the request. */
export function readRejection(
  signal: Signal,
  count: number,
  { status, headers, body }: BufferedResponse & { readonly status: number },
): Rejection | null {
  if (status === 404 && signal === 'logs')
    return {
      count,
      reason: 'the cluster does not accept log records: start its nodes without --logs off',
    };
  if (status !== 200) return null;
  if (signal === 'logs' && !headers.has('quorate-mode'))
    return { count, reason: 'the gateway sends log records only to its --logs-to backend: set --url to a node' };
  // With this header, the body describes only the gateway's --logs-to backend.
  const unstoredCount = headers.get('quorate-unstored-records');
  if (unstoredCount !== null)
    return {
      count: Number(unstoredCount),
      reason: 'the gateway or the nodes did not store them: set --url to a node to see the reason',
    };
  const { rejectedSpans, message } = decodeExportResponse(body);
  return { count: rejectedSpans, reason: message };
}

/** Returns the message of a google.rpc.Status body without its final period, or '' if there is none. */
export function readStatusMessage(body: Uint8Array): string {
  try {
    return decodeRpcStatus(body).message.replace(/\.$/, '');
  } catch {
    return '';
  }
}

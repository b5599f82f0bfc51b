/** What the client of a gateway gets when an OTLP endpoint behind the gateway refuses its export. */
import { busyHeader } from '../api/http/error-responses.ts';
import { type ErrorCode, QuorateError } from '../common/errors.ts';
import { readRpcStatus } from '../otlp/responses.ts';
import { WireError } from '../otlp/wire.ts';
import type { MemberAnswer } from './member.ts';

const codes: Readonly<Record<number, ErrorCode>> = {
  400: 'bad-request',
  401: 'unauthenticated',
  403: 'forbidden',
  413: 'too-large',
  429: 'overloaded',
  500: 'internal',
};
/** Of a text, the client gets this much. */
const textBytesMax = 500;
/** By these statuses an endpoint says that it may take the same request later. */
const passing: ReadonlySet<number> = new Set([408, 429, 502, 503, 504]);

export const isPassing = (status: number): boolean => passing.has(status);

/** What a node has refused. Any status that a node does not give came from something else, so the client may send the export again. */
export function refusalIn({ status, headers }: Omit<MemberAnswer, 'body'>, body: Uint8Array): QuorateError {
  const busy = headers[busyHeader];
  return new QuorateError(
    busy === undefined ? (codes[status] ?? 'unavailable') : 'overloaded',
    messageIn(body) || `the export was answered with ${status}`,
    { retryAfterSeconds: secondsIn(headers), client: busy === 'client' ? 'the client' : null },
  );
}

/** What another endpoint has refused, for example one for logs. The client must not repeat what is never taken. */
export function otherRefusalIn({ status, headers }: Omit<MemberAnswer, 'body'>, body: Uint8Array): QuorateError {
  const final = codes[status] ?? (status >= 500 ? 'internal' : 'bad-request');
  return new QuorateError(
    isPassing(status) ? 'unavailable' : final,
    messageIn(body, headers['content-type']) || `the endpoint behind this gateway answered with ${status}`,
    { retryAfterSeconds: secondsIn(headers) },
  );
}

/** `Retry-After` in seconds; null if there is none, or a date. */
const secondsIn = ({ 'retry-after': text }: MemberAnswer['headers']): number | null =>
  /^\d+$/.test(text ?? '') ? Number(text) : null;

/** Nodes answer with a google.rpc.Status. Others may answer with a text. */
function messageIn(body: Uint8Array, type = ''): string {
  if (type.startsWith('text/plain')) return Buffer.from(body).toString('utf8', 0, textBytesMax).trim();
  try {
    return readRpcStatus(body).message;
  } catch (error) {
    if (error instanceof WireError) return '';
    throw error;
  }
}

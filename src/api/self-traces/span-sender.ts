/**
 * Sends the spans of `--self-traces URL` to an OTLP/HTTP receiver. Failed exports are dropped, and a repeated error is
 * logged only once.
 */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { getContentType } from '../../otlp/responses.ts';
import type { OutboundClient } from '../outbound/outbound-client.ts';

const timeoutMs = 5_000;
const contentType = getContentType('protobuf');
/**
 * The trace flags `00` mark the request as not sampled. Otherwise a receiver that also traces itself could produce
 * spans about spans indefinitely.
 */
const unsampledTraceparent = `00-${'1'.repeat(32)}-${'1'.repeat(16)}-00`;

export function createSpanSender(
  url: string,
  client: OutboundClient,
  logger: Logger,
): (request: Uint8Array) => Promise<void> {
  let lastError = '';
  return async (request) => {
    const error = await send(client, `${url}/v1/traces`, request);
    if (error !== lastError && error !== '')
      logger.warn(
        {},
        `failed to export --self-traces spans to ${url} (${error}), so they were dropped: check the address, and that the receiver is running`,
      );
    lastError = error;
  };
}

/** Resolves with a description of the failure, or an empty string on success. */
async function send(client: OutboundClient, url: string, request: Uint8Array): Promise<string> {
  try {
    const response = await client.send({
      url,
      headers: { 'content-type': contentType, traceparent: unsampledTraceparent },
      body: Buffer.from(request),
      timeoutMs,
      followsRedirects: true,
    });
    await response.body?.cancel();
    // A redirect can turn the request into a GET, for example of a sign-in page, which also succeeds.
    const isAcknowledged =
      !response.redirected || response.headers.get('content-type')?.startsWith(contentType) === true;
    // Omit the query, which can hold a secret, or a nonce that would make every warning look new.
    return isAcknowledged ? '' : `redirected to ${response.url.replace(/[?#].*/, '')}`;
  } catch (error) {
    return toError(error).message;
  }
}

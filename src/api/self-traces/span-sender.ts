/** Sends the spans of `--self-traces URL` to a receiver of OTLP/HTTP. What it does not take is lost, and the log says so once. */
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';

const timeoutMs = 5_000;
/**
 * The last two digits say that nobody records this request. Otherwise a receiver that is a node, too, could make spans about
 * spans without end.
 */
const unrecorded = `00-${'1'.repeat(32)}-${'1'.repeat(16)}-00`;

export function spanSender(url: string, logger: Logger): (request: Uint8Array) => Promise<void> {
  let fault = '';
  return async (request) => {
    const found = await send(`${url}/v1/traces`, request);
    if (found !== fault && found !== '')
      logger.warn(
        {},
        `${url} does not take the spans of --self-traces (${found}), so they are lost: correct the address, or start the receiver`,
      );
    fault = found;
  };
}

/** Resolves with what went wrong; '': nothing. */
async function send(url: string, request: Uint8Array): Promise<string> {
  try {
    const answer = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/x-protobuf', traceparent: unrecorded },
      body: Buffer.from(request),
      signal: AbortSignal.timeout(timeoutMs),
    });
    await answer.body?.cancel();
    return answer.ok ? '' : `status ${answer.status}`;
  } catch (error) {
    const { cause, message } = toError(error);
    return cause instanceof Error && cause.message !== '' ? cause.message : message;
  }
}

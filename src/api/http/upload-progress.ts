/**
 * Reports to a gateway that the body of its request is still arriving, with `102 Processing` responses. The gateway
 * cannot see that itself, because its kernel buffers megabytes, and it must not resend what TCP is still delivering.
 *
 * The gateway opts in through `TE`. Proxies do not forward that hop-by-hop header, and some of them would mistake an
 * interim response for the final one.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';

export const uploadProgressHeaders = { te: 'quorate-progress' } as const;

export function reportUploadProgress(
  request: IncomingMessage,
  response: ServerResponse,
  clock: Pick<Clock, 'after'>,
): void {
  if (request.headers['te'] !== uploadProgressHeaders.te || request.httpVersion !== '1.1') return;
  const { socket } = request;
  let reportedBytes = 0;
  const report = (): void => {
    if (request.complete || response.headersSent || socket.destroyed) return;
    if (socket.bytesRead > reportedBytes) response.writeProcessing();
    reportedBytes = socket.bytesRead;
    cancelTimer = clock.after(limits.uploadProgressMs, report);
  };
  let cancelTimer = clock.after(limits.uploadProgressMs, report);
  response.once('close', () => cancelTimer());
}

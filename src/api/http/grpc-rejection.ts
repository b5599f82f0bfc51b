/**
 * Responds to HTTP/2, usually gRPC, that arrives on the HTTP port, so that the client shows a helpful message instead
 * of a protocol error. Grafana makes such calls if streaming is enabled.
 */
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { failCall, canRespond, grpcStatusNames } from '../otlp/grpc-framing.ts';

/** An idle client is disconnected after this time. */
const idleTimeoutMs = 5_000;

/** Returns the error message for a Tempo gRPC call from Grafana or Kiali, or null for any other path. */
export const getTempoStreamingHint = (path: string): string | null =>
  path.startsWith('/tempopb.')
    ? 'Tempo streaming is not supported: turn off Streaming in the Tempo data source settings, or gRPC in the Kiali settings'
    : null;

/**
 * `firstBytes` is what the client has sent so far. Tempo calls fail permanently. All other calls get `wrongPortMessage`
 * and a retryable status, since they can succeed on the correct port.
 */
export function rejectGrpc(socket: Socket, firstBytes: Uint8Array, wrongPortMessage: string): void {
  const respond = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void => {
    const tempoHint = getTempoStreamingHint(headers[':path'] ?? '');
    stream.on('error', () => undefined);
    if (headers['content-type']?.startsWith('application/grpc') === true)
      failCall(stream, {
        code: grpcStatusNames.indexOf(tempoHint === null ? 'UNAVAILABLE' : 'UNIMPLEMENTED'),
        message: tempoHint ?? wrongPortMessage,
      });
    else if (canRespond(stream)) {
      stream.respond({ ':status': 400, 'content-type': 'text/plain' });
      stream.end(`${wrongPortMessage}\n`);
    }
    stream.resume();
  };
  const server = createServer({ settings: { maxConcurrentStreams: 10 } });
  server.on('sessionError', () => undefined);
  server.on('session', (session) => session.setTimeout(idleTimeoutMs, () => session.destroy()));
  server.on('stream', respond);
  // Adding a listener makes Node.js detach the socket from its HTTP/1 parser. Copy `firstBytes`, because the parser
  // reuses that buffer.
  const firstBytesCopy = Buffer.from(firstBytes);
  socket.on('data', () => undefined).removeAllListeners('data');
  socket.pause().unshift(firstBytesCopy);
  server.emit('connection', socket);
}

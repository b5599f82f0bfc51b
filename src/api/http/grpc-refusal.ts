/**
 * Answers HTTP/2, mostly gRPC, that arrives at the HTTP port, so that the client shows a sentence and not an error of the protocol. Grafana
 * sends such calls if streaming is switched on.
 */
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { failCall, isOpen } from '../otlp/grpc-framing.ts';

const unimplemented = 12;
const unavailable = 14;
/** A client that was answered, or says nothing, is disconnected after this time. */
const idleMs = 5_000;

/** The answer to calls of Grafana's and Kiali's clients for Tempo; null: the path is none of them. */
export const streamingAdvice = (path: string): string | null =>
  path.startsWith('/tempopb.')
    ? 'Quorate streams no results: switch off Streaming in the settings of the Tempo data source, or gRPC in those of Kiali'
    : null;

/** `first`: what the client has sent so far. `advice` is for all other calls, which can be repeated at the right port. */
export function refuseGrpc(socket: Socket, first: Uint8Array, advice: string): void {
  const answer = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void => {
    const streaming = streamingAdvice(headers[':path'] ?? '');
    stream.on('error', () => undefined);
    if (headers['content-type']?.startsWith('application/grpc') === true)
      failCall(stream, { code: streaming === null ? unavailable : unimplemented, message: streaming ?? advice });
    else if (isOpen(stream)) {
      stream.respond({ ':status': 400, 'content-type': 'text/plain' });
      stream.end(`${advice}\n`);
    }
    stream.resume();
  };
  const server = createServer({ settings: { maxConcurrentStreams: 10 } });
  server.on('sessionError', () => undefined);
  server.on('session', (session) => session.setTimeout(idleMs, () => session.destroy()));
  server.on('stream', answer);
  // A listener makes Node.js take the socket from its HTTP/1 parser, which uses the buffer of `first` again.
  const bytes = Buffer.from(first);
  socket.on('data', () => undefined).removeAllListeners('data');
  socket.pause().unshift(bytes);
  server.emit('connection', socket);
}

/**
 * Answers clients that send something wrong to the HTTP port. Most of them are exporters with a typical mistake in
 * their endpoint. They repeat the mistake with every export, and few show the answer, so the node also logs the
 * mistake.
 */
import { STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { manualPage } from '../../common/own-files.ts';
import { tracesOnly } from './error-responses.ts';
import type { ClientWarnings } from './client-warnings.ts';
import { spokenIn } from './first-bytes.ts';
import { refuseGrpc } from './grpc-refusal.ts';

interface Told {
  readonly warnings: ClientWarnings;
  readonly ports: { readonly http: number; readonly grpc: number };
}

/** The error for a request to a path that does not exist. */
export function noSuchPath({ method, url, ip }: FastifyRequest, { warnings, ports }: Told): QuorateError {
  const path = url.replace(/\?.*/s, '').slice(0, 200);
  // By default every SDK sends these once a minute and logs the answer itself, so the node does not log them.
  if (/\/(metrics|logs|profiles)\/?$/.test(path)) return new QuorateError('no-such-path', tracesOnly);
  const message = `there is nothing at ${method} ${path}`;
  if (method !== 'POST') return new QuorateError('no-such-path', `${message}: traces are at /api/v1/traces/TRACE_ID`);
  if (path.startsWith('/api/'))
    return new QuorateError('no-such-path', `${message}: ${manualPage('http')} lists the paths`);
  const isGrpc = path.includes('/opentelemetry.proto.');
  const advice = `${message}: send traces to /v1/traces${isGrpc ? `, or gRPC to port ${ports.grpc}` : ''}`;
  warnings.warn(ip, advice);
  return new QuorateError('no-such-path', advice);
}

/** Answers bytes that are not HTTP/1: those of HTTP/2 in its own words, all others with an HTTP/1 error. */
export function refuseOtherProtocol(socket: Socket, first: Uint8Array, { warnings, ports }: Told): void {
  const client = socket.remoteAddress ?? '';
  const spoken = spokenIn(first);
  if (spoken === 'http/2') {
    const advice = `gRPC goes to port ${ports.grpc}, and OTLP over HTTP takes HTTP/1.1`;
    warnings.warn(client, `a client sent HTTP/2 to the HTTP port: ${advice}`);
    refuseGrpc(socket, first, `this port takes HTTP/1.1: ${advice}`);
    return;
  }
  if (spoken === 'tls')
    warnings.warn(
      client,
      'a client used TLS on the HTTP port, which does not use it: use http:// in the endpoint of the client, or start this node with --tls',
    );
  endWith(socket, 400, 'the request is not valid HTTP/1.1: check the program that sent it');
}

/** Sends an HTTP/1 answer on a socket for which the framework has no request, and closes it. */
export function endWith(socket: Socket, status: number, message: string): void {
  const body = `${message}\n`;
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: close\r\ncontent-type: text/plain\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
  );
}

/**
 * Responds to requests with the wrong path or protocol on the HTTP port. Most come from exporters with a misconfigured
 * endpoint. Few exporters show the response, so the node also logs the error.
 */
import { STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { getManualPagePath } from '../../common/program-files.ts';
import { describeUnsupportedSignal } from './error-responses.ts';
import type { ClientWarnings } from './client-warnings.ts';
import { detectProtocol } from './protocol-detection.ts';
import { rejectGrpc } from './grpc-rejection.ts';

interface EndpointOptions {
  readonly ingestPipeline?: { readonly acceptsLogs: boolean };
  readonly warnings: ClientWarnings;
  readonly ports: { readonly http: number; readonly grpc: number };
}

/** Returns the error for an unknown path, with a hint at the correct one. */
export function createNoSuchPathError(
  { method, url, ip }: FastifyRequest,
  { ingestPipeline, warnings, ports }: EndpointOptions,
): QuorateError {
  const path = url.replace(/\?.*/s, '').slice(0, 200);
  // Not logged: by default, every SDK sends these signals once a minute, and logs the response itself.
  const signal = /\/(metrics|logs|profiles)\/?$/.exec(path)?.[1];
  const isAcceptedLogExport = signal === 'logs' && ingestPipeline?.acceptsLogs === true;
  if (signal !== undefined && !isAcceptedLogExport)
    return new QuorateError('no-such-path', describeUnsupportedSignal(signal));
  const message = `no route for ${method} ${path}`;
  if (method !== 'POST')
    return new QuorateError('no-such-path', `${message}: to read a trace, use /api/v1/traces/TRACE_ID`);
  if (path.startsWith('/api/'))
    return new QuorateError('no-such-path', `${message}: see ${getManualPagePath('http')} for the available routes`);
  const isGrpc = path.includes('/opentelemetry.proto.');
  const hint = `${message}: send ${isAcceptedLogExport ? 'log records to /v1/logs' : 'traces to /v1/traces'}${isGrpc ? `, or use port ${ports.grpc} for gRPC` : ''}`;
  warnings.warn(ip, hint);
  return new QuorateError('no-such-path', hint);
}

/** Rejects input that is not HTTP/1. HTTP/2 clients get an HTTP/2 error, and all others an HTTP/1 error. */
export function rejectOtherProtocol(
  socket: Socket,
  firstBytes: Uint8Array,
  { warnings, ports }: EndpointOptions,
): void {
  const clientAddress = socket.remoteAddress ?? '';
  const protocol = detectProtocol(firstBytes);
  if (protocol === 'http/2') {
    const hint = `use port ${ports.grpc} for gRPC, or HTTP/1.1 for OTLP/HTTP`;
    warnings.warn(clientAddress, `rejected HTTP/2 connection on the HTTP port: ${hint}`);
    rejectGrpc(socket, firstBytes, `this port does not support HTTP/2: ${hint}`);
    return;
  }
  if (protocol === 'tls')
    warnings.warn(
      clientAddress,
      'rejected TLS connection on the plaintext HTTP port: use http:// in the client endpoint, or start this node with --tls',
    );
  sendRawResponse(socket, 400, 'malformed HTTP/1.1 request');
}

/** Writes an HTTP/1 response to a socket for which Fastify has no request, and closes it. */
export function sendRawResponse(socket: Socket, status: number, message: string): void {
  const body = `${message}\n`;
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: close\r\ncontent-type: text/plain\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
  );
}

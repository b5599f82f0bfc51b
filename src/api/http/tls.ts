/**
 * Adds TLS to a client-facing server. Plaintext clients get an error that explains the problem. Handshake failures are
 * logged, because the client often reports only a closed connection.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Server, Socket } from 'node:net';
import type { Server as TlsServer, TlsOptions } from 'node:tls';
import type { ClientLimits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Protocol } from '../metrics/server-metrics.ts';
import type { ClientWarnings } from './client-warnings.ts';
import { lingerAndClose, sniffConnections, type DetectedProtocol } from './protocol-detection.ts';
import { sendRawResponse } from './wrong-endpoint.ts';

/** The TLS configuration for client connections. */
export interface ClientTls {
  /** Creates a server that does not listen, but performs the handshake on the sockets of its `connection` events. */
  createServer(options: Pick<TlsOptions, 'ALPNProtocols' | 'handshakeTimeout'>): TlsServer;
  /** Whether plaintext connections are accepted too. */
  readonly allowsPlaintext: boolean;
}

const protocolInfo = {
  http: { port: 'HTTP port', alpn: 'http/1.1' },
  grpc: { port: 'gRPC port', alpn: 'h2' },
} as const satisfies Record<Protocol, object>;

interface RequireTlsOptions {
  readonly clock: Clock;
  readonly limits: ClientLimits;
  readonly warnings: ClientWarnings;
  readonly protocol: Protocol;
}

/** Makes `server` emit `secureConnection` for each TLS connection, like Node.js's HTTPS server. */
export function requireTls(server: Server, tls: ClientTls, options: RequireTlsOptions): void {
  const { clock, warnings, limits, protocol } = options;
  const { port: portName, alpn } = protocolInfo[protocol];
  const tlsServer = tls.createServer({ ALPNProtocols: [alpn], handshakeTimeout: limits.headersTimeoutMs });
  // A socket no longer has its remote address after a failed handshake.
  const clientAddressStorage = new AsyncLocalStorage<string>();
  for (const listener of server.listeners('connection')) server.on('secureConnection', listener as () => void);
  tlsServer.on('secureConnection', (socket) => server.emit('secureConnection', socket));
  tlsServer.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    // Node.js does not destroy the socket, even after a timeout.
    socket.destroy();
    const message = describeHandshakeError(error.code ?? '', protocol);
    if (message !== null)
      warnings.warn(clientAddressStorage.getStore() ?? '', `TLS handshake failed on the ${portName}: ${message}`);
  });
  sniffConnections(server, {
    clock,
    idleTimeoutMs: limits.headersTimeoutMs,
    intercept: (socket, detectedProtocol) => {
      if (detectedProtocol !== 'tls') return !tls.allowsPlaintext && rejectPlaintext(socket, detectedProtocol, options);
      clientAddressStorage.run(socket.remoteAddress ?? '', () => tlsServer.emit('connection', socket));
      return true;
    },
  });
}

/** Explains a handshake error code. Returns null if the client merely disconnected. */
function describeHandshakeError(code: string, protocol: Protocol): string | null {
  if (code === 'ECONNRESET' || code === 'EPIPE') return null;
  if (/ALERT_(UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_UNKNOWN)$/.test(code))
    return 'the client does not trust the server certificate. Configure the client with ca.crt, for example through OTEL_EXPORTER_OTLP_CERTIFICATE, and connect to a host name that the certificate lists';
  if (code.endsWith('ALERT_CERTIFICATE_EXPIRED')) return 'the client reports that the server certificate has expired';
  if (code === 'ERR_SSL_NO_APPLICATION_PROTOCOL')
    return protocol === 'http'
      ? 'the client supports only HTTP/2, but this port requires HTTP/1.1'
      : 'the client does not support HTTP/2';
  if (code === 'ERR_TLS_HANDSHAKE_TIMEOUT') return 'timed out waiting for the client';
  return code || 'unknown error';
}

export const tlsRequiredMessage = 'this port requires TLS: use https:// in the endpoint';

/**
 * Rejects a connection without TLS, and returns true. Returns false for a gRPC client, which understands only gRPC
 * errors, so the server must reject each of its calls instead.
 */
function rejectPlaintext(
  socket: Socket,
  detectedProtocol: DetectedProtocol,
  { clock, warnings, protocol }: RequireTlsOptions,
): boolean {
  if (detectedProtocol !== 'unknown')
    warnings.warn(
      socket.remoteAddress ?? '',
      `rejected plaintext connection on the ${protocolInfo[protocol].port}: use https:// in the client endpoint`,
    );
  if (protocol === 'grpc' && detectedProtocol === 'http/2') return false;
  sendRawResponse(socket, 400, tlsRequiredMessage);
  lingerAndClose(socket, clock);
  return true;
}

/**
 * Makes a server of clients speak TLS. A client that connects without TLS gets an answer that says so. What goes
 * wrong in a handshake is logged, because the client often shows no more than a closed connection.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Server, Socket } from 'node:net';
import type { Server as TlsServer, TlsOptions } from 'node:tls';
import type { ClientLimits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Protocol } from '../metrics/meters.ts';
import type { ClientWarnings } from './client-warnings.ts';
import { linger, lookFirst, type Spoken } from './first-bytes.ts';
import { endWith } from './wrong-endpoint.ts';

/** The certificates that clients see. */
export interface ClientTls {
  /** A server that does not listen, and speaks TLS on the connections that its event `connection` gives it. */
  createServer(options: Pick<TlsOptions, 'ALPNProtocols' | 'handshakeTimeout'>): TlsServer;
  /** Whether clients without TLS get in, too. */
  readonly allowsPlain: boolean;
}

const names = {
  http: { port: 'HTTP port', alpn: 'http/1.1' },
  grpc: { port: 'gRPC port', alpn: 'h2' },
} as const satisfies Record<Protocol, object>;

interface TlsDoorOptions {
  readonly clock: Clock;
  readonly limits: ClientLimits;
  readonly warnings: ClientWarnings;
  readonly protocol: Protocol;
}

/** `server` emits `secureConnection` for each connection with TLS, as the HTTPS server of Node.js does. */
export function requireTls(server: Server, tls: ClientTls, options: TlsDoorOptions): void {
  const { clock, warnings, limits, protocol } = options;
  const { port, alpn } = names[protocol];
  const layer = tls.createServer({ ALPNProtocols: [alpn], handshakeTimeout: limits.headersTimeoutMs });
  // A socket whose handshake failed does not know its client any more.
  const clients = new AsyncLocalStorage<string>();
  for (const listener of server.listeners('connection')) server.on('secureConnection', listener as () => void);
  layer.on('secureConnection', (socket) => server.emit('secureConnection', socket));
  layer.on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    // Node.js leaves this to its caller, also after a timeout.
    socket.destroy();
    const message = mistakeIn(error.code ?? '', protocol);
    if (message !== null) warnings.warn(clients.getStore() ?? '', `the ${port} refused a client: ${message}`);
  });
  lookFirst(server, {
    clock,
    silenceMs: limits.headersTimeoutMs,
    takes: (socket, spoken) => {
      if (spoken === 'tls') clients.run(socket.remoteAddress ?? '', () => layer.emit('connection', socket));
      else return !tls.allowsPlain && refusePlain(socket, spoken, options);
      return true;
    },
  });
}

/** What a client did wrong, by the code of a failed handshake; null if it only went away. */
function mistakeIn(code: string, protocol: Protocol): string | null {
  if (code === 'ECONNRESET' || code === 'EPIPE') return null;
  if (/ALERT_(UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_UNKNOWN)$/.test(code))
    return 'it does not trust the certificate of this node. Give it ca.crt, for example by OTEL_EXPORTER_OTLP_CERTIFICATE, and use a name of the node that is in the certificate';
  if (code.endsWith('ALERT_CERTIFICATE_EXPIRED')) return 'the certificate of this node has expired for it';
  if (code === 'ERR_SSL_NO_APPLICATION_PROTOCOL')
    return protocol === 'http' ? 'it speaks only HTTP/2, and this port takes HTTP/1.1' : 'it does not speak HTTP/2';
  if (code === 'ERR_TLS_HANDSHAKE_TIMEOUT') return 'it did not finish the TLS handshake in time';
  return `the TLS handshake failed (${code})`;
}

/** What a client without TLS is told. */
export const useTls = 'this port takes only TLS: use https:// in the endpoint';

/** False if the server itself must refuse each call, because a client of gRPC understands no other answer. */
function refusePlain(socket: Socket, spoken: Spoken, { clock, warnings, protocol }: TlsDoorOptions): boolean {
  if (spoken !== 'unknown')
    warnings.warn(
      socket.remoteAddress ?? '',
      `a client connected to the ${names[protocol].port} without TLS and was refused: use https:// in its endpoint`,
    );
  if (protocol === 'grpc' && spoken === 'http/2') return false;
  endWith(socket, 400, useTls);
  linger(socket, clock);
  return true;
}

/**
 * Detects a client's protocol from the first bytes of its connection. A client on the wrong port cannot parse that
 * port's protocol, so it gets an error in the protocol that it used.
 */
import type { Server, Socket } from 'node:net';
import type { Clock } from '../../platform/clock.ts';

/** `unknown` means another protocol, or too few bytes. */
export type DetectedProtocol = 'http/1' | 'http/2' | 'tls' | 'unknown';

/** HTTP/2 starts with `PRI`, and HTTP/1 with a method such as `PUT`. */
const prefixSizeBytes = 3;
const tlsHandshakeRecordType = 0x16;

export function detectProtocol(firstBytes: Uint8Array): DetectedProtocol {
  if (firstBytes[0] === tlsHandshakeRecordType) return 'tls';
  const prefix = Buffer.from(firstBytes.subarray(0, prefixSizeBytes)).toString('latin1');
  if (prefix === 'PRI') return 'http/2';
  return /^[A-Z]{3}$/.test(prefix) ? 'http/1' : 'unknown';
}

export interface SniffOptions {
  readonly clock: Clock;
  /** A connection that sends nothing for this long is closed. */
  readonly idleTimeoutMs: number;
  /**
   * Returns true if it has taken over the connection. Otherwise the server receives the connection, including its first
   * bytes.
   */
  readonly intercept: (socket: Socket, protocol: DetectedProtocol) => boolean;
}

/** Detects the protocol of each connection to `server`, and offers the connection to `intercept` first. */
export function sniffConnections(server: Server, { clock, idleTimeoutMs, intercept }: SniffOptions): void {
  const listeners = server.listeners('connection');
  server.removeAllListeners('connection');
  server.on('connection', (socket: Socket) => {
    if (socket.destroyed) return;
    socket.on('error', () => undefined);
    const cancelIdleTimer = clock.after(idleTimeoutMs, () => socket.destroy());
    socket.once('close', cancelIdleTimer);
    const sniff = (): void => {
      const firstBytes = socket.read(prefixSizeBytes) as Buffer | null;
      if (firstBytes === null) {
        socket.once('readable', sniff);
        return;
      }
      cancelIdleTimer();
      socket.unshift(firstBytes);
      if (!intercept(socket, detectProtocol(firstBytes)))
        for (const listener of listeners) listener.call(server, socket);
    };
    sniff();
  });
}

/** A rejected connection is destroyed after this time if the client has not closed it. */
const lingerMs = 2_000;

/**
 * Lingering close: discards further input from a rejected client. Unread bytes would reset the connection, and the
 * client could lose the response.
 */
export function lingerAndClose(socket: Socket, clock: Clock): void {
  socket.resume();
  const cancel = clock.after(lingerMs, () => socket.destroy());
  socket.once('close', cancel);
}

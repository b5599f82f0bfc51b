/**
 * Recognises the protocol of a client by the first bytes of its connection. A client on the wrong port cannot read an
 * answer in the protocol of that port, so it gets an answer in its own protocol.
 */
import type { Server, Socket } from 'node:net';
import type { Clock } from '../../platform/clock.ts';

/** `unknown`: another protocol, or too few bytes. */
export type Spoken = 'http/1' | 'http/2' | 'tls' | 'unknown';

/** HTTP/2 begins with `PRI`, HTTP/1 with a method such as `PUT`. */
const tellingBytes = 3;
const tlsHandshake = 0x16;

export function spokenIn(first: Uint8Array): Spoken {
  if (first[0] === tlsHandshake) return 'tls';
  const text = Buffer.from(first.subarray(0, tellingBytes)).toString('latin1');
  if (text === 'PRI') return 'http/2';
  return /^[A-Z]{3}$/.test(text) ? 'http/1' : 'unknown';
}

export interface FirstLook {
  readonly clock: Clock;
  /** A connection that says nothing for this long is closed. */
  readonly silenceMs: number;
  /** Returns true when it takes the connection. Otherwise `server` gets it, with its first bytes. */
  readonly takes: (socket: Socket, spoken: Spoken) => boolean;
}

/** Offers each connection of `server` to `takes` first. */
export function lookFirst(server: Server, { clock, silenceMs, takes }: FirstLook): void {
  const listeners = server.listeners('connection');
  server.removeAllListeners('connection');
  server.on('connection', (socket: Socket) => {
    if (socket.destroyed) return;
    socket.on('error', () => undefined);
    const cancelSilence = clock.after(silenceMs, () => socket.destroy());
    socket.once('close', cancelSilence);
    const look = (): void => {
      const first = socket.read(tellingBytes) as Buffer | null;
      if (first === null) {
        socket.once('readable', look);
        return;
      }
      cancelSilence();
      socket.unshift(first);
      if (!takes(socket, spokenIn(first))) for (const listener of listeners) listener.call(server, socket);
    };
    look();
  });
}

/** A connection that was refused is destroyed after this time, if the client has not closed it. */
const lingerMs = 2_000;

/** Drops what a refused client still sends. Unread bytes would reset the connection, and the client might lose the answer. */
export function linger(socket: Socket, clock: Clock): void {
  socket.resume();
  const cancel = clock.after(lingerMs, () => socket.destroy());
  socket.once('close', cancel);
}

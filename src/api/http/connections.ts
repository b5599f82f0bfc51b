/**
 * Listens for connections, and limits how many one remote address may hold: a client that leaks connections must not
 * shut out the others. All addresses together must not use up the files that the node may open.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Address } from '../../platform/pipe.ts';
import type { Meters, Protocol } from '../metrics/meters.ts';

export interface ConnectionsOptions {
  readonly clock: Clock;
  readonly protocol: Protocol;
  readonly perSourceMax: number;
  /** Of all addresses together. */
  readonly max: number;
  readonly meters: Meters;
}

/** The connections of one server. */
export interface Connections {
  /**
   * Listens at `address` by calling `listen`. `localhost` means 127.0.0.1 and ::1, because some clients try only one of
   * them. Resolves with the address and its real port. Rejects when a port is taken.
   */
  readonly listenAt: (address: Address, listen: (address: Address) => Promise<unknown>) => Promise<Address>;
  /** Also takes connections at this address. Resolves with its real port. Rejects when the port is taken. */
  readonly alsoListenAt: (address: Address) => Promise<number>;
  /**
   * Closes the server by calling `end`, and the listeners that were added to it. Requests in progress may finish. After
   * `patienceMs`, all connections that are left are closed: Node.js does not apply its request timeout while a server closes, so a
   * body that never ends would block the stop for ever.
   */
  readonly close: (end: () => Promise<unknown>, timeoutMs?: number) => Promise<void>;
}

/** Limits the connections of `server`. A connection above the limit is closed at once. */
export function boundConnections(
  server: Server,
  { clock, protocol, perSourceMax, max, meters }: ConnectionsOptions,
): Connections {
  const bySource = new Map<string, number>();
  const sockets = new Set<Socket>();
  // This listener runs before the server's own, which would begin to read.
  server.prependListener('connection', (socket: Socket) => {
    const source = socket.remoteAddress ?? '';
    const open = bySource.get(source) ?? 0;
    if (open >= perSourceMax) {
      meters.refused({ limit: 'connectionsPerSourceMax' });
      socket.destroy();
      return;
    }
    bySource.set(source, open + 1);
    sockets.add(socket);
    meters.connections(protocol, 1);
    socket.once('close', () => {
      sockets.delete(socket);
      const left = (bySource.get(source) ?? 1) - 1;
      if (left === 0) bySource.delete(source);
      else bySource.set(source, left);
      meters.connections(protocol, -1);
    });
  });
  // With TLS, only the socket inside it knows whether the client has sent anything.
  server.on('secureConnection', (socket: Socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
  });
  const limitAll = (listener: Server): void => {
    listener.maxConnections = max;
    listener.on('drop', () => meters.refused({ limit: 'connectionsPercentMax' }));
  };
  limitAll(server);
  const added: Server[] = [];
  const add = async (address: Address): Promise<number> => {
    const other = await listenToo(server, address, protocol);
    limitAll(other);
    added.push(other);
    return (other.address() as AddressInfo).port;
  };
  /** On a machine without IPv6, 127.0.0.1 must do. */
  const addIpv6 = (port: number): Promise<unknown> =>
    add({ host: '::1', port }).catch((error: unknown) => {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'EADDRNOTAVAIL' && code !== 'EAFNOSUPPORT') throw error;
    });
  return {
    listenAt: async (address, listen) => {
      const isEveryLoopback = address.host === 'localhost';
      await listen(isEveryLoopback ? { ...address, host: '127.0.0.1' } : address);
      const { port } = server.address() as AddressInfo;
      if (isEveryLoopback) await addIpv6(port);
      return { host: address.host, port };
    },
    alsoListenAt: async ({ host, port }) => {
      if (host !== 'localhost') return add({ host, port });
      const real = await add({ host: '127.0.0.1', port });
      await addIpv6(real);
      return real;
    },
    close: async (end, timeoutMs = limits.stopPatienceMs) => {
      const cancel = clock.after(timeoutMs, () => {
        for (const socket of sockets) socket.destroy();
      });
      // A client that has sent nothing waits for no answer.
      for (const socket of sockets) if (socket.bytesRead === 0) socket.destroy();
      const closed = added.map((other) => once(other, 'close'));
      for (const other of added) other.close();
      await Promise.all([end(), ...closed]);
      cancel();
    },
  };
}

/** Listens and passes the connections on to `server`. */
async function listenToo(server: Server, address: Address, protocol: Protocol): Promise<Server> {
  // An HTTP client may close its side and still wait for the answer. gRPC clients do not do this, and nobody would
  // close the server's side of their connections.
  const options = { allowHalfOpen: protocol === 'http', noDelay: true };
  const other = createServer(options, (socket) => server.emit('connection', socket));
  other.listen(address);
  await once(other, 'listening');
  return other;
}

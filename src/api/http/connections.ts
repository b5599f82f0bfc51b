/**
 * Listens for connections and limits their number. The limit per remote address keeps a client that leaks connections
 * from locking out the others. The total limit keeps the node from running out of file descriptors.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { allInterfaces } from '../../platform/hosts.ts';
import type { Address } from '../../platform/pipe.ts';
import type { ServerMetrics, Protocol } from '../metrics/server-metrics.ts';

export interface ConnectionManagerOptions {
  readonly clock: Clock;
  readonly protocol: Protocol;
  /** Maximum number of connections from one remote address, and from all addresses together. */
  readonly maxPerSource: number;
  readonly maxTotal: number;
  readonly metrics: ServerMetrics;
}

/** Manages the listeners and connections of one server. */
export interface ConnectionManager {
  /**
   * Binds `address` by calling `bind`. `localhost` binds both 127.0.0.1 and ::1, because some clients try only one of
   * them. Resolves with the address and the bound port. Rejects if the port is in use.
   */
  readonly listen: (address: Address, bind: (address: Address) => Promise<unknown>) => Promise<Address>;
  /** Accepts connections on an additional address. Resolves with the bound port. Rejects if the port is in use. */
  readonly addListener: (address: Address) => Promise<number>;
  /**
   * Calls `closeServer` and closes the additional listeners. Requests in progress may finish, but the remaining
   * connections are destroyed after `timeoutMs`. Node.js does not enforce its request timeout while a server is
   * closing, so an unfinished body would otherwise block shutdown forever.
   */
  readonly close: (closeServer: () => Promise<unknown>, timeoutMs?: number) => Promise<void>;
}

/**
 * The hosts that cover both IP families, with one listener each. A single dual-stack socket would fail on a machine
 * without IPv6, and would report IPv4 clients as `::ffff:10.0.0.1` in the audit log.
 */
const dualStackHosts = new Map([
  ['localhost', { ipv4: '127.0.0.1', ipv6: '::1' }],
  [allInterfaces, { ipv4: '0.0.0.0', ipv6: allInterfaces }],
]);

/** Enforces the connection limits on `server`. A connection above a limit is closed immediately. */
export function limitConnections(
  server: Server,
  { clock, protocol, maxPerSource, maxTotal, metrics }: ConnectionManagerOptions,
): ConnectionManager {
  const countBySource = new Map<string, number>();
  const sockets = new Set<Socket>();
  // This listener must run before the server's own, which would start reading.
  server.prependListener('connection', (socket: Socket) => {
    const source = socket.remoteAddress ?? '';
    const openCount = countBySource.get(source) ?? 0;
    if (openCount >= maxPerSource) {
      metrics.countRejection({ limit: 'connectionsPerSourceMax' });
      socket.destroy();
      return;
    }
    countBySource.set(source, openCount + 1);
    sockets.add(socket);
    metrics.trackConnections(protocol, 1);
    socket.once('close', () => {
      sockets.delete(socket);
      const remainingCount = (countBySource.get(source) ?? 1) - 1;
      if (remainingCount === 0) countBySource.delete(source);
      else countBySource.set(source, remainingCount);
      metrics.trackConnections(protocol, -1);
    });
  });
  // With TLS, only the decrypted socket shows whether the client has sent a request.
  server.on('secureConnection', (socket: Socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
  });
  const configureListener = (listener: Server): void => {
    // A failed accept, such as EMFILE, must not stop the process. Bind errors still reach the caller's own listener.
    listener.on('error', () => undefined);
    listener.maxConnections = maxTotal;
    listener.on('drop', () => metrics.countRejection({ limit: 'connectionsPercentMax' }));
  };
  configureListener(server);
  const extraListeners: Server[] = [];
  const addListener = async (address: Address): Promise<number> => {
    const listener = await createForwardingListener(server, address, protocol);
    configureListener(listener);
    extraListeners.push(listener);
    return (listener.address() as AddressInfo).port;
  };
  /** Returns the bound port. */
  const listenOnEachFamily = async (address: Address, bind: (address: Address) => Promise<number>): Promise<number> => {
    const hosts = dualStackHosts.get(address.host);
    if (hosts === undefined) return bind(address);
    const port = await bind({ ...address, host: hosts.ipv4 });
    await addListener({ host: hosts.ipv6, port }).catch((error: unknown) => {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'EADDRNOTAVAIL' && code !== 'EAFNOSUPPORT') throw error;
    });
    return port;
  };
  return {
    listen: async (address, bind) => {
      const port = await listenOnEachFamily(address, async (bindAddress) => {
        await bind(bindAddress);
        return (server.address() as AddressInfo).port;
      });
      return { host: address.host, port };
    },
    addListener: (address) => listenOnEachFamily(address, addListener),
    close: async (closeServer, timeoutMs = limits.stopPatienceMs) => {
      const cancelTimeout = clock.after(timeoutMs, () => {
        for (const socket of sockets) socket.destroy();
      });
      // A client that has sent nothing is not waiting for a response.
      for (const socket of sockets) if (socket.bytesRead === 0) socket.destroy();
      const closePromises = extraListeners.map((listener) => once(listener, 'close'));
      for (const listener of extraListeners) listener.close();
      await Promise.all([closeServer(), ...closePromises]);
      cancelTimeout();
    },
  };
}

/** Listens on `address` and passes its connections to `server`. */
async function createForwardingListener(server: Server, address: Address, protocol: Protocol): Promise<Server> {
  // An HTTP client may half-close and still wait for the response. gRPC clients never do, and their half-open
  // connections would leak.
  const options = { allowHalfOpen: protocol === 'http', noDelay: true };
  const listener = createServer(options, (socket) => server.emit('connection', socket));
  listener.listen({ ...address, ipv6Only: address.host === allInterfaces });
  await once(listener, 'listening');
  return listener;
}

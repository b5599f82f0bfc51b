/** Connection handling: listen addresses, connection limits, and shutdown with misbehaving clients. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, Server } from 'node:net';
import { networkInterfaces } from 'node:os';
import { Readable } from 'node:stream';
import Fastify, { type FastifyInstance } from 'fastify';
import { describe, expect, test, vi } from 'vitest';
import { allocatePort } from '../../../src/cli/dev/local-ports.ts';
import { limitConnections, type ConnectionManager } from '../../../src/api/http/connections.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { ChunkReader } from '../../../src/api/otlp/chunk-reader.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

async function collectChunks(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const collected: Uint8Array[] = [];
  for await (const chunk of chunks) collected.push(chunk);
  return collected;
}

/** Starts a server with one request whose body never completes. `readError` resolves when reading the body fails. */
async function startWithStalledRequest(): Promise<{
  server: FastifyInstance;
  connections: ConnectionManager;
  readError: Promise<unknown>;
}> {
  const server = Fastify({ forceCloseConnections: 'idle' });
  const connections = limitConnections(server.server, {
    ...{ clock: realClock, protocol: 'http', maxPerSource: 9, maxTotal: 9, metrics: new ServerMetrics() },
  });
  const { promise: started, resolve: start } = Promise.withResolvers<{ readonly body: Promise<Uint8Array[]> }>();
  server.removeAllContentTypeParsers();
  server.addContentTypeParser('*', (_request, payload, done) => done(null, payload));
  server.route({
    method: 'POST',
    url: '/',
    handler: (request) => {
      const body = collectChunks(new ChunkReader(request.raw));
      start({ body });
      return body;
    },
  });
  await server.listen({ host: '127.0.0.1', port: 0 });
  const socket = connect((server.server.address() as AddressInfo).port, '127.0.0.1');
  socket.on('error', () => undefined);
  await once(socket, 'connect');
  socket.write('POST / HTTP/1.1\r\nhost: n1\r\ncontent-type: a/b\r\ncontent-length: 9\r\n\r\nx');
  const { body } = await started;
  return { server, connections, readError: body.catch((error: unknown) => error) };
}

test('shutdown does not wait indefinitely for a body that never completes', async () => {
  const { server, connections, readError } = await startWithStalledRequest();
  await connections.close(() => server.close(), 50);
  expect(await readError).toMatchObject({ code: 'unavailable' });
});

test('an aborted body results in a retryable error', async () => {
  const stream = new Readable({ read: () => undefined });
  const body = collectChunks(new ChunkReader(stream));
  stream.destroy(new Error('aborted'));
  await expect(body).rejects.toMatchObject({ code: 'unavailable', message: expect.stringContaining('retry') });
});

describe('listening', () => {
  const hasIpv6 = Object.values(networkInterfaces()).some((interfaces) =>
    interfaces?.some(({ address }) => address === '::1'),
  );

  test.each([
    ['localhost', hasIpv6 ? ['127.0.0.1', '::1'] : ['127.0.0.1']],
    ['127.0.0.1', ['127.0.0.1']],
  ])('on %s accepts connections at %j until it is closed', async (host, reachable) => {
    const server = createServer((socket) => socket.end('served'));
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 9,
      metrics: new ServerMetrics(),
    });
    const address = await connections.listen({ host, port: await allocatePort() }, (bindAddress) =>
      once(server.listen(bindAddress), 'listening'),
    );
    expect(address).toEqual({ host, port: (server.address() as AddressInfo).port });
    const listReachable = async (): Promise<string[]> => {
      const probes = ['127.0.0.1', '::1'].map(async (target) => {
        const socket = connect(address.port, target);
        const data = await once(socket, 'data').catch(() => null);
        socket.destroy();
        return data === null ? [] : [target];
      });
      return (await Promise.all(probes)).flat();
    };
    expect(await listReachable()).toEqual(reachable);
    await connections.close(async () => server.close());
    expect(await listReachable()).toEqual([]);
  });

  test.each([null, 'EAFNOSUPPORT'])('on :: binds each IP family separately (IPv6 error: %s)', async (code) => {
    using listen = vi.spyOn(Server.prototype, 'listen').mockImplementation(function (this: Server) {
      queueMicrotask(() =>
        this.emit(code === null ? 'listening' : 'error', Object.assign(new Error('failed'), { code })),
      );
      return this;
    });
    using _ = vi.spyOn(Server.prototype, 'address').mockReturnValue({ address: '', family: '', port: 4318 });
    const options = { clock: realClock, maxPerSource: 9, maxTotal: 9, metrics: new ServerMetrics() };
    const bind = vi.fn<() => Promise<void>>();
    await limitConnections(createServer(), { ...options, protocol: 'http' }).listen({ host: '::', port: 0 }, bind);
    expect(bind.mock.calls).toEqual([[{ host: '0.0.0.0', port: 0 }]]);
    expect(listen.mock.calls).toEqual([[{ host: '::', port: 4318, ipv6Only: true }]]);
  });

  test('survives a failed accept on the main listener and on an additional one', async () => {
    const server = createServer();
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 9,
      metrics: new ServerMetrics(),
    });
    const listen = vi.spyOn(Server.prototype, 'listen');
    try {
      const address = { host: '127.0.0.1', port: 0 };
      await connections.listen(address, (bindAddress) => once(server.listen(bindAddress), 'listening'));
      await connections.addListener(address);
      const listeners = listen.mock.contexts.filter((context) => context instanceof Server);
      expect(listeners).toHaveLength(2);
      for (const listener of listeners) expect(() => listener.emit('error', new Error('accept EMFILE'))).not.toThrow();
    } finally {
      listen.mockRestore();
      await connections.close(async () => server.close());
    }
  });

  test('enforces the total connection limit across all source addresses', async () => {
    const server = createServer((socket) => socket.write('served'));
    const metrics = new ServerMetrics();
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 2,
      metrics,
    });
    const { host, port } = await connections.listen({ host: '127.0.0.1', port: 0 }, (bindAddress) =>
      once(server.listen(bindAddress), 'listening'),
    );
    const sockets = Array.from({ length: 2 }, () => connect(port, host));
    await Promise.all(sockets.map(async (socket) => once(socket, 'data')));
    const third = connect(port, host);
    await once(third, 'close');
    expect(third.bytesRead).toBe(0);
    expect(await metrics.registry.metrics()).toContain('quorate_limits_met_total{limit="connectionsPercentMax"} 1');
    for (const socket of sockets) socket.destroy();
    server.close();
  });

  test.runIf(hasIpv6)('does not leak connections from gRPC clients that disconnect from ::1', async () => {
    const server = createServer((socket) => socket.resume());
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'grpc',
      maxPerSource: 9,
      maxTotal: 9,
      metrics: new ServerMetrics(),
    });
    const { port } = await connections.listen({ host: 'localhost', port: await allocatePort() }, (bindAddress) =>
      once(server.listen(bindAddress), 'listening'),
    );
    const socket = connect(port, '::1').resume().end();
    // The test times out here if the server leaves the connection half-open.
    await once(socket, 'end');
    await connections.close(async () => server.close());
  });

  test.runIf(hasIpv6)('on localhost fails if another program holds the port on ::1', async () => {
    const blocker = createServer().listen({ host: '::1', port: await allocatePort() });
    await once(blocker, 'listening');
    const { port } = blocker.address() as AddressInfo;
    const server = createServer();
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 9,
      metrics: new ServerMetrics(),
    });
    const listening = connections.listen({ host: 'localhost', port }, (bindAddress) =>
      once(server.listen(bindAddress), 'listening'),
    );
    await expect(listening).rejects.toMatchObject({ code: 'EADDRINUSE' });
    server.close();
    blocker.close();
  });
});

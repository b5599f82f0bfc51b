/** The HTTP server against clients that do not behave. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { Readable } from 'node:stream';
import Fastify, { type FastifyInstance } from 'fastify';
import { describe, expect, test } from 'vitest';
import { limitConnections, type Connections } from '../../src/api/http/connections.ts';
import { Meters } from '../../src/api/metrics/meters.ts';
import { readChunks } from '../../src/api/otlp/request-body.ts';
import { realClock } from '../../src/platform/real/clock.ts';

async function everything(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return all;
}

/** A server with one request on it whose body never ends. */
async function withEndlessRequest(): Promise<{
  server: FastifyInstance;
  connections: Connections;
  reading: Promise<unknown>;
}> {
  const server = Fastify({ forceCloseConnections: 'idle' });
  const connections = limitConnections(server.server, {
    ...{ clock: realClock, protocol: 'http', maxPerSource: 9, maxTotal: 9, meters: new Meters() },
  });
  const { promise: started, resolve: start } = Promise.withResolvers<{ readonly body: Promise<Uint8Array[]> }>();
  server.removeAllContentTypeParsers();
  server.addContentTypeParser('*', (_request, payload, done) => done(null, payload));
  server.route({
    method: 'POST',
    url: '/',
    handler: (request) => {
      const body = everything(readChunks(request.raw));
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
  return { server, connections, reading: body.catch((error: unknown) => error) };
}

test('a stop does not wait for ever for a body that never ends', async () => {
  const { server, connections, reading } = await withEndlessRequest();
  await connections.close(() => server.close(), 50);
  expect(await reading).toMatchObject({ code: 'unavailable' });
});

test('a body that is cut off can be sent again', async () => {
  const stream = new Readable({ read: () => undefined });
  const body = everything(readChunks(stream));
  stream.destroy(new Error('aborted'));
  await expect(body).rejects.toMatchObject({ code: 'unavailable', message: expect.stringContaining('send it again') });
});

describe('where a server listens', () => {
  const hasIpv6 = Object.values(networkInterfaces()).some((of) => of?.some(({ address }) => address === '::1'));

  test.each([
    ['localhost', hasIpv6 ? ['127.0.0.1', '::1'] : ['127.0.0.1']],
    ['127.0.0.1', ['127.0.0.1']],
  ])('at %s it is reached at %j, until it is closed', async (host, reached) => {
    const server = createServer((socket) => socket.end('served'));
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 9,
      meters: new Meters(),
    });
    const address = await connections.listenAt({ host, port: 0 }, (one) => once(server.listen(one), 'listening'));
    expect(address).toEqual({ host, port: (server.address() as AddressInfo).port });
    const answers = async (): Promise<string[]> => {
      const served = ['127.0.0.1', '::1'].map(async (to) => {
        const socket = connect(address.port, to);
        const answer = await once(socket, 'data').catch(() => null);
        socket.destroy();
        return answer === null ? [] : [to];
      });
      return (await Promise.all(served)).flat();
    };
    expect(await answers()).toEqual(reached);
    await connections.close(async () => server.close());
    expect(await answers()).toEqual([]);
  });

  test('all addresses together hold no more connections than it may have', async () => {
    const server = createServer((socket) => socket.write('served'));
    const meters = new Meters();
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 2,
      meters,
    });
    const { host, port } = await connections.listenAt({ host: '127.0.0.1', port: 0 }, (one) =>
      once(server.listen(one), 'listening'),
    );
    const sockets = Array.from({ length: 2 }, () => connect(port, host));
    await Promise.all(sockets.map(async (socket) => once(socket, 'data')));
    const third = connect(port, host);
    await once(third, 'close');
    expect(third.bytesRead).toBe(0);
    expect(await meters.registry.metrics()).toContain('quorate_limits_met_total{limit="connectionsPercentMax"} 1');
    for (const socket of sockets) socket.destroy();
    server.close();
  });

  test.runIf(hasIpv6)('gRPC clients that leave ::1 leave no connection behind', async () => {
    const server = createServer((socket) => socket.resume());
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'grpc',
      maxPerSource: 9,
      maxTotal: 9,
      meters: new Meters(),
    });
    const { port } = await connections.listenAt({ host: 'localhost', port: 0 }, (one) =>
      once(server.listen(one), 'listening'),
    );
    const socket = connect(port, '::1').resume().end();
    await once(socket, 'end');
    await connections.close(async () => server.close());
  });

  test.runIf(hasIpv6)('at localhost it does not begin while another program has the port at ::1', async () => {
    const other = createServer().listen({ host: '::1', port: 0 });
    await once(other, 'listening');
    const { port } = other.address() as AddressInfo;
    const server = createServer();
    const connections = limitConnections(server, {
      clock: realClock,
      protocol: 'http',
      maxPerSource: 9,
      maxTotal: 9,
      meters: new Meters(),
    });
    const listening = connections.listenAt({ host: 'localhost', port }, (one) => once(server.listen(one), 'listening'));
    await expect(listening).rejects.toMatchObject({ code: 'EADDRINUSE' });
    server.close();
    other.close();
  });
});

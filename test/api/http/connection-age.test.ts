/** The node closes connections gracefully at their maximum age, so clients reconnect without losing a request. */
import { once } from 'node:events';
import { Agent, request } from 'node:http';
import { connect as connectHttp2, createServer as createHttp2Server, type ServerHttp2Session } from 'node:http2';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { drainSession } from '../../../src/api/otlp/grpc-server.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const random = new SeededRandom(5);
let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ maxConnectionAgeMs: 100 });
});
afterAll(async () => node.stop());

test('HTTP clients reconnect without a failed request', async () => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const sockets = new Set<Socket>();
  while (sockets.size < 3) {
    const status = await new Promise((resolve, reject) => {
      request(`${node.url}/livez`, { agent }, (response) =>
        response.resume().once('end', () => resolve(response.statusCode)),
      )
        .once('socket', (socket) => sockets.add(socket))
        .once('error', reject)
        .end();
    });
    expect(status).toBe(200);
  }
  agent.destroy();
});

test('gRPC clients reconnect without a failed call', async () => {
  let connections = 0;
  const proxy = createServer((socket) => {
    connections += 1;
    const upstream = connect(Number(node.grpcAddress.split(':').at(-1)), '127.0.0.1');
    socket.pipe(upstream).pipe(socket);
    for (const endpoint of [socket, upstream]) endpoint.on('error', () => undefined);
  });
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  const client = new GrpcClient(`127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  while (connections < 3) {
    const calls = Array.from({ length: 10 }, async () => client.export(createSmallExport(random, { spans: 1 }).body));
    for (const response of await Promise.all(calls)) expect(response).toMatchObject({ code: 0, message: '' });
  }
  client.close();
  proxy.close();
});

test('draining a gRPC session that has just been destroyed does not throw', async () => {
  const server = createHttp2Server().listen(0, '127.0.0.1');
  const sessionStarted = once(server, 'session') as Promise<[ServerHttp2Session]>;
  await once(server, 'listening');
  const client = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  client.on('error', () => undefined);
  const [session] = await sessionStarted;
  session.destroy();
  expect(() => drainSession(session, new ManualClock())).not.toThrow();
  client.destroy();
  server.close();
});

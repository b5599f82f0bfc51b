/** Clients are asked to connect again after a time, and lose no request by it. */
import { once } from 'node:events';
import { Agent, request } from 'node:http';
import { connect as connectHttp2, createServer as createHttp2Server, type ServerHttp2Session } from 'node:http2';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { drainSession } from '../../../src/api/otlp/grpc-server.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { smallExport } from '../../support/otlp-workload.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const random = new SeededRandom(5);
let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start({ connectionAgeMs: 100 });
});
afterAll(async () => node.stop());

test('HTTP', async () => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const sockets = new Set<Socket>();
  while (sockets.size < 3) {
    const status = await new Promise((resolve, reject) => {
      request(`${node.url}/livez`, { agent }, (answer) => answer.resume().once('end', () => resolve(answer.statusCode)))
        .once('socket', (socket) => sockets.add(socket))
        .once('error', reject)
        .end();
    });
    expect(status).toBe(200);
  }
  agent.destroy();
});

test('gRPC', async () => {
  let connections = 0;
  const between = createServer((socket) => {
    connections += 1;
    const onward = connect(Number(node.grpcAddress.split(':').at(-1)), '127.0.0.1');
    socket.pipe(onward).pipe(socket);
    for (const one of [socket, onward]) one.on('error', () => undefined);
  });
  await new Promise<void>((resolve) => between.listen(0, '127.0.0.1', resolve));
  const client = new GrpcClient(`127.0.0.1:${(between.address() as AddressInfo).port}`);
  while (connections < 3) {
    const calls = Array.from({ length: 10 }, async () => client.export(smallExport(random, { spans: 1 }).body));
    for (const answer of await Promise.all(calls)) expect(answer).toMatchObject({ code: 0, message: '' });
  }
  client.close();
  between.close();
});

test('a gRPC connection that breaks in the same moment ends nothing else', async () => {
  const server = createHttp2Server().listen(0, '127.0.0.1');
  const begun = once(server, 'session') as Promise<[ServerHttp2Session]>;
  await once(server, 'listening');
  const client = connectHttp2(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  client.on('error', () => undefined);
  const [session] = await begun;
  session.destroy();
  expect(() => drainSession(session, new ManualClock())).not.toThrow();
  client.destroy();
  server.close();
});

/** Events over a WebSocket. An upgrade request is handled like any other request until the node accepts it. */
import { once } from 'node:events';
import { request } from 'node:http';
import { createConnection } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type ClientOptions, WebSocket } from 'ws';
import { bytesField, fixed64Field, messageField } from '../../support/protobuf-writer.ts';
import { TestNode, shopOrigin } from '../test-node.ts';

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

/** Exports a trace with one span, and returns its ID. */
async function store(trace: number): Promise<string> {
  const id = Buffer.alloc(16, trace);
  const times = [fixed64Field(7, 1n), fixed64Field(8, 2n)];
  const span = messageField(2, [bytesField(1, id), bytesField(2, id.subarray(8)), ...times]);
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(messageField(1, [messageField(2, [span])]));
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  return id.toString('hex');
}

const connect = (path: string, options: ClientOptions = {}): WebSocket =>
  new WebSocket(node.url.replace('http', 'ws') + path, options);

interface CommitEvent {
  readonly id: string;
  readonly data: { readonly traceIds: readonly string[] };
}
async function receiveEvent(socket: WebSocket): Promise<CommitEvent> {
  const [message] = (await once(socket, 'message')) as [Buffer];
  return JSON.parse(message.toString()) as CommitEvent;
}

/** Returns the HTTP status with which the node responds instead of upgrading. */
async function getNonUpgradeStatus(path: string, options?: ClientOptions): Promise<number | undefined> {
  const socket = connect(path, options);
  const [, response] = (await once(socket, 'unexpected-response')) as [unknown, { readonly statusCode?: number }];
  socket.on('error', () => undefined).terminate();
  return response.statusCode;
}

test("sends each event as a message, and resumes after the client's last event", async () => {
  const first = await store(1);
  const socket = connect('/api/v1/events?after=0');
  const event = await receiveEvent(socket);
  expect(event.data.traceIds).toEqual([first]);
  socket.close();
  const second = await store(2);
  const resumed = connect(`/api/v1/events?after=${event.id}`);
  expect((await receiveEvent(resumed)).data.traceIds).toEqual([second]);
  const third = store(3);
  expect((await receiveEvent(resumed)).data.traceIds).toEqual([await third]);
  resumed.close();
});

test('responds with plain HTTP to an invalid request, or on a route without WebSocket support', async () => {
  expect(await getNonUpgradeStatus('/api/v1/events?after=no-place')).toBe(400);
  expect(await getNonUpgradeStatus('/api/v1/services')).toBe(200);
  expect(await getNonUpgradeStatus('/api/v1/nothing')).toBe(404);
});

test("accepts only the node's own origin and allowed origins", async () => {
  expect(await getNonUpgradeStatus('/api/v1/events', { origin: 'https://elsewhere.example' })).toBe(403);
  for (const origin of [node.url, shopOrigin]) {
    const socket = connect('/api/v1/events', { origin });
    await once(socket, 'open');
    socket.close();
  }
});

test('ignores an h2c upgrade offer, and responds over HTTP/1.1', async () => {
  const headers = { connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c', 'http2-settings': '' };
  const [response] = (await once(request(`${node.url}/readyz`, { headers }).end(), 'response')) as [
    { readonly statusCode: number; resume(): void },
  ];
  response.resume();
  expect(response.statusCode).toBe(200);
});

test('closes WebSockets with code 1001 on shutdown', async () => {
  const stoppingNode = await TestNode.start();
  const socket = new WebSocket(`${stoppingNode.url.replace('http', 'ws')}/api/v1/events`);
  await once(socket, 'open');
  const [[code]] = await Promise.all([once(socket, 'close') as Promise<[number]>, stoppingNode.stop()]);
  expect(code).toBe(1001);
});

test.each([
  ['an oversized message', Buffer.alloc(2_000, 'a'), 1009],
  ['invalid UTF-8', Buffer.of(0xff), 1007],
])('closes the WebSocket without an uncaught exception after %s', async (_, message, expectedCode) => {
  const socket = connect('/api/v1/events');
  await once(socket, 'open');
  socket.send(message, { binary: false });
  const [code] = (await once(socket, 'close')) as [number];
  expect(code).toBe(expectedCode);
});

test('closes a connection that requests an upgrade before its previous response is complete', async () => {
  const socket = createConnection(node.node.http.port, '127.0.0.1');
  const head = 'GET /livez HTTP/1.1\r\nHost: n1\r\n';
  socket.on('error', () => undefined).resume();
  socket.write(`${head}\r\n${head}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n`);
  await new Promise((resolve) => socket.once('close', resolve));
  expect((await fetch(`${node.url}/livez`)).status).toBe(200);
});

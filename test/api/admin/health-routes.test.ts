/** Health probes as proxies and load balancers send them with their default settings. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../test-node.ts';

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

/** Sends a raw request line and headers, and returns the status code of the response. */
async function requestStatus(head: string): Promise<string> {
  const socket = connect(Number(new URL(node.url).port), '127.0.0.1');
  await once(socket, 'connect');
  socket.end(`${head}\r\nConnection: close\r\n\r\n`);
  return (await text(socket)).slice(9, 12);
}

test.each([
  ['HAProxy', 'OPTIONS / HTTP/1.0'],
  ['HAProxy with a path', 'OPTIONS /readyz HTTP/1.0'],
  ['HAProxy with HTTP/1.1 and no host', 'GET /livez HTTP/1.1'],
  ['Apache', 'OPTIONS * HTTP/1.0\r\nHost: n1:4318'],
  ['Amazon and Google load balancers', 'GET / HTTP/1.1\r\nHost: n1\r\nAccept: */*'],
  ['an Amazon Classic Load Balancer', 'GET /index.html HTTP/1.1\r\nHost: n1'],
  ['an Alibaba load balancer', 'HEAD / HTTP/1.0'],
  ['a monitor', 'HEAD /livez HTTP/1.1\r\nHost: n1'],
  ['a proxy that sends absolute URLs', 'GET http://n1:4318/readyz HTTP/1.1\r\nHost: n1:4318'],
  ['a proxy that sends an absolute URL without a path', 'GET http://n1:4318 HTTP/1.1\r\nHost: n1:4318'],
])('returns 200 for the probe from %s: %j', async (_client, head) => expect(await requestStatus(head)).toBe('200'));

test('at the root path, redirects a browser to the web UI and returns 404 to an exporter', async () => {
  expect(await requestStatus('GET / HTTP/1.1\r\nHost: n1\r\nAccept: text/html')).toBe('302');
  expect(await requestStatus('POST / HTTP/1.1\r\nHost: n1\r\nContent-Length: 0')).toBe('404');
});

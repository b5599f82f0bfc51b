/** Requests to outside services follow the proxy variables, and other requests never do. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createOutboundFetch } from '../../src/platform/real/outbound-fetch.ts';

const respondWith = (text: string): Server =>
  createServer((_, response) => response.setHeader('connection', 'close').end(text));
const getPort = (server: Server): number => (server.address() as AddressInfo).port;
const [origin, proxy] = [respondWith('direct'), respondWith('proxied')];
// The proxy connects every CONNECT tunnel back to itself, so a tunneled request also gets the response `proxied`.
proxy.on('connect', (_, socket) => {
  const inner = connect(getPort(proxy), '127.0.0.1').on('error', () => socket.destroy());
  socket.on('error', () => inner.destroy()).write('HTTP/1.1 200 OK\r\n\r\n');
  socket.pipe(inner).pipe(socket);
});

beforeAll(() => Promise.all([origin, proxy].map((server) => once(server.listen(0, '127.0.0.1'), 'listening'))));
afterAll(() => {
  for (const server of [origin, proxy]) server.close().closeAllConnections();
});

test.each<[Record<string, string>, string]>([
  [{}, 'direct'],
  [{ HTTP_PROXY: 'http://PROXY', NO_PROXY: '' }, 'proxied'],
  [{ http_proxy: 'PROXY\n', no_proxy: 'example.com' }, 'proxied'],
  [{ HTTP_PROXY: 'http://PROXY', NO_PROXY: 'example.com, 127.0.0.1' }, 'direct'],
  [{ HTTP_PROXY: 'http://PROXY', NO_PROXY: '*' }, 'direct'],
  [{ HTTP_PROXY: 'http://PROXY' }, 'direct'],
  [{ HTTPS_PROXY: 'http://PROXY', NO_PROXY: '' }, 'direct'],
])('with %j, a plain HTTP request to the loopback interface is %s', async (variables, expected) => {
  const address = `127.0.0.1:${getPort(proxy)}`;
  const environment = Object.fromEntries(
    Object.entries(variables).map(([name, value]) => [name, value.replace('PROXY', address)]),
  );
  const url = `http://127.0.0.1:${getPort(origin)}/`;
  expect(await (await createOutboundFetch(null, environment)(url)).text()).toBe(expected);
  expect(await (await fetch(url)).text()).toBe('direct');
});

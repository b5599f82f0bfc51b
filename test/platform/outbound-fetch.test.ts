/** Requests to outside services follow the proxy variables, and other requests never do. */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createOutboundFetch, describeProxy } from '../../src/platform/real/outbound-fetch.ts';

const respondWith = (text: string): Server =>
  createServer((_, response) => response.setHeader('connection', 'close').end(text));
const getPort = (server: Server): number => (server.address() as AddressInfo).port;
const [origin, proxy] = [respondWith('direct'), respondWith('proxied')];
// Like Squid, the proxy denies CONNECT to ports other than 443.
proxy.on('connect', (_, socket) => socket.on('error', () => undefined).end('HTTP/1.1 403 Forbidden\r\n\r\n'));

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
  [{ HTTP_PROXY: 'http://PROXY', NO_PROXY: '.svc,127.0.0.0/8' }, 'direct'],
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

test.each([
  ['10.0.0.0/8', 'http://10.1.2.3:9093', true],
  ['10.0.0.0/8', 'http://11.1.2.3', false],
  ['10.0.0.0/8', 'http://ten.example', false],
  ['10.0.0.0/99', 'http://10.1.2.3', false],
  ['fd00::/8', 'https://[fd12::1]:9093', true],
  ['::1', 'http://[::1]', true],
  ['[::1]:80', 'http://[::1]', true],
  ['[::1]:80', 'http://[::1]:81', false],
  ['a.example, *', 'http://b.example', true],
  ['*.SVC', 'http://alertmanager.monitoring.svc', true],
  ['example.com', 'http://notexample.com', false],
  ['example.com:443', 'https://a.example.com', true],
  ['example.com:443', 'http://example.com', false],
])('NO_PROXY=%s covers %s: %s', (exceptions, url, isDirect) => {
  const environment = { HTTP_PROXY: 'me:s3cret@proxy.example:3128', NO_PROXY: exceptions };
  expect(describeProxy(url, environment)).toBe(isDirect ? null : 'the proxy proxy.example:3128');
});

test('the cause of a failure names the proxy', async () => {
  const address = `127.0.0.1:${getPort(proxy)}`;
  const outboundFetch = createOutboundFetch(null, { HTTPS_PROXY: address, NO_PROXY: '' });
  await expect(outboundFetch(`https://127.0.0.1:${getPort(origin)}/`)).rejects.toMatchObject({
    cause: { message: expect.stringMatching(new RegExp(`403.*${address}`)) },
  });
});

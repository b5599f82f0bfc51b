/** Content coding negotiation, and cleanup of a compressed streaming response when either end fails. */
import { once } from 'node:events';
import { get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import Fastify from 'fastify';
import { expect, test } from 'vitest';
import { negotiateCoding, compressResponse } from '../../../src/api/http/compression.ts';

test.each([
  ['gzip', 'gzip'],
  ['gzip, deflate, br, zstd', 'zstd'],
  ['gzip;q=1.0, zstd;q=0.8', 'gzip'],
  ['X-GZIP', 'gzip'],
  ['*', 'gzip'],
  ['*, gzip ; q=0', null],
  ['identity', null],
  ['gzip;q=x', null],
  [undefined, null],
])('Accept-Encoding "%s" selects %s', (header, coding) => {
  expect(negotiateCoding(header, ['zstd', 'gzip'])).toBe(coding);
});

test.each(['its source fails', 'its client disconnects'])(
  'closes a compressed response and its source when %s',
  async (failure) => {
    const source = new Readable({ read: () => undefined });
    const server = Fastify();
    server.addHook('onSend', compressResponse);
    server.get('/', async (_request, reply) => reply.send(source));
    await server.listen({ host: '127.0.0.1', port: 0 });
    const { port } = server.server.address() as AddressInfo;
    const request = get({ host: '127.0.0.1', port, headers: { 'accept-encoding': 'gzip' }, agent: false });
    const responded = once(request, 'response') as Promise<[NodeJS.ReadableStream]>;
    // The headers are sent with the first compressed bytes.
    source.push(Buffer.alloc(1 << 22));
    const [response] = await responded;
    const failed = once(response, 'error').catch((error: unknown) => [error]);
    response.resume();
    const closed = once(source, 'close').catch(() => undefined);
    if (failure === 'its source fails') source.destroy(new Error('cut short'));
    else request.destroy();
    expect(await failed).toMatchObject([{ code: 'ECONNRESET' }]);
    await closed;
    await server.close();
  },
);

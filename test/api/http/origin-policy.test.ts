/** What pages may do where no origin is named, and where any is. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { expect, test } from 'vitest';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import { OriginPolicy } from '../../../src/api/http/origin-policy.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const warnings = new ClientWarnings({ clock: realClock, logger: silentLogger });
const origin = 'https://shop.example';

test.each([
  [[], { '/v1/traces': [null, null], '/api/v1/cluster': [null, null] }],
  [['*'], { '/v1/traces': [origin, 'true'], '/api/v1/cluster': [origin, null] }],
  [[origin], { '/v1/traces': [origin, 'true'], '/api/v1/cluster': [origin, 'true'] }],
])('with %j the page reads answers, and where it sends its cookies', async (corsOrigins, expected) => {
  const pages = new OriginPolicy({ corsOrigins, warnings });
  const server = createServer((request, response) => {
    if (!pages.applyCors(request, response)) response.end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  for (const [path, allowed] of Object.entries(expected)) {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`;
    const { headers } = await fetch(url, { headers: { origin } });
    const names = ['access-control-allow-origin', 'access-control-allow-credentials'];
    expect(names.map((name) => headers.get(name))).toEqual(allowed);
  }
  server.close();
});

test('a page of any origin may not change the cluster, unless it is named', () => {
  const change = changeOf(origin);
  expect(() => new OriginPolicy({ corsOrigins: ['*'], warnings }).checkOrigin(change)).toThrow(
    'tried to change this cluster',
  );
  expect(() => new OriginPolicy({ corsOrigins: ['*', origin], warnings }).checkOrigin(change)).not.toThrow();
});

test('a page that was opened from a file is not told to name its origin: it has none', () => {
  const pages = new OriginPolicy({ corsOrigins: [], warnings });
  expect(() => pages.checkOrigin(changeOf('null'))).toThrow('open it from a web server');
});

function changeOf(page: string): FastifyRequest {
  const headers = { origin: page };
  const routeOptions = { url: '/api/v1/cluster/leader' };
  return { method: 'POST', headers, raw: { socket: {}, headers }, routeOptions } as FastifyRequest;
}

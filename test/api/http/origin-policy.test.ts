/** The CORS policy with no allowed origins, a wildcard, or a specific origin. */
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
])('with the origins %j, sets the expected CORS origin and credentials headers', async (corsOrigins, expected) => {
  const policy = new OriginPolicy({ corsOrigins, warnings });
  const server = createServer((request, response) => {
    if (!policy.applyCors(request, response)) response.end();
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

test('the wildcard does not allow cluster changes: the origin must be listed explicitly', () => {
  const request = createAdminRequest(origin);
  expect(() => new OriginPolicy({ corsOrigins: ['*'], warnings }).checkOrigin(request)).toThrow(
    'not allowed to modify this cluster',
  );
  expect(() => new OriginPolicy({ corsOrigins: ['*', origin], warnings }).checkOrigin(request)).not.toThrow();
});

test('advises serving a page from a web server if it was opened from a file and has no origin', () => {
  const policy = new OriginPolicy({ corsOrigins: [], warnings });
  expect(() => policy.checkOrigin(createAdminRequest('null'))).toThrow('serve it from a web server');
});

function createAdminRequest(pageOrigin: string): FastifyRequest {
  const headers = { origin: pageOrigin };
  const routeOptions = { url: '/api/v1/cluster/leader', config: { role: 'admin' } };
  return { method: 'POST', headers, raw: { socket: {}, headers }, routeOptions } as FastifyRequest;
}

test.each([
  ['/zipkin/api/v2/spans', 'write'],
  ['/mcp', 'read'],
])('allows POST %s from an unlisted origin only with the wildcard', (url, role) => {
  const request = Object.assign(createAdminRequest(origin), { routeOptions: { url, config: { role } } });
  expect(() => new OriginPolicy({ corsOrigins: ['*'], warnings }).checkOrigin(request)).not.toThrow();
  expect(() => new OriginPolicy({ corsOrigins: [], warnings }).checkOrigin(request)).toThrow('not allowed');
});

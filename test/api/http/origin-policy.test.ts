/** The CORS policy with no allowed origins, a wildcard, or a specific origin, and the check of host names. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { expect, test } from 'vitest';
import { ClientWarnings } from '../../../src/api/http/client-warnings.ts';
import { OriginPolicy } from '../../../src/api/http/origin-policy.ts';
import { anonymousPrincipal } from '../../../src/api/auth/authorizer.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realClock } from '../../../src/platform/real/clock.ts';

const warnings = new ClientWarnings({ clock: realClock, logger: silentLogger });
const deps = { warnings, hostRules: { isEnforced: true, names: ['proxy.example'] } };
const origin = 'https://shop.example';

test.each([
  [[], { '/v1/traces': [null, null], '/api/v1/cluster': [null, null] }],
  [['*'], { '/v1/traces': [origin, 'true'], '/api/v1/cluster': [origin, null] }],
  [[origin], { '/v1/traces': [origin, 'true'], '/api/v1/cluster': [origin, 'true'] }],
])('with the origins %j, sets the expected CORS origin and credentials headers', async (corsOrigins, expected) => {
  const policy = new OriginPolicy({ corsOrigins, ...deps });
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
  expect(() => new OriginPolicy({ corsOrigins: ['*'], ...deps }).checkOrigin(request)).toThrow(
    'not allowed to modify this cluster',
  );
  expect(() => new OriginPolicy({ corsOrigins: ['*', origin], ...deps }).checkOrigin(request)).not.toThrow();
});

test('advises serving a page from a web server if it was opened from a file and has no origin', () => {
  const policy = new OriginPolicy({ corsOrigins: [], ...deps });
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
  expect(() => new OriginPolicy({ corsOrigins: ['*'], ...deps }).checkOrigin(request)).not.toThrow();
  expect(() => new OriginPolicy({ corsOrigins: [], ...deps }).checkOrigin(request)).toThrow('not allowed');
});

test.each([
  ['localhost:4318', true],
  ['LOCALHOST.', true],
  ['ui.localhost:4318', true],
  ['127.0.0.1:4318', true],
  ['[::1]:4318', true],
  ['proxy.example:8080', true],
  ['host.docker.internal:4318', true],
  [undefined, true],
  ['page.example:4318', false],
  ['localhost.page.example', false],
  ['127.0.0.1.page.example', false],
  ['page.proxy.example', false],
])('the host %s is allowed: %s', (host, isAllowed) => {
  const request = { headers: { host }, socket: {} } as FastifyRequest['raw'];
  expect(new OriginPolicy({ corsOrigins: [], ...deps }).isHostAllowed(request)).toBe(isAllowed);
  const hostRules = { isEnforced: false, names: [] };
  expect(new OriginPolicy({ corsOrigins: [], warnings, hostRules }).isHostAllowed(request)).toBe(true);
});

test.each([
  ['a listed origin', origin, '127.0.0.1', anonymousPrincipal.name, false],
  ["a listed origin with an administrator's token", origin, '127.0.0.1', 'ops', true],
  ['the web UI behind an allowed proxy', 'http://proxy.example', 'proxy.example', anonymousPrincipal.name, true],
  ['the web UI at a listed origin', 'http://ui.example', 'ui.example', anonymousPrincipal.name, true],
])('whether %s may administer the cluster', (_page, pageOrigin, host, name, isAllowed) => {
  const request = Object.assign(createAdminRequest(pageOrigin), { principal: { ...anonymousPrincipal, name } });
  request.raw.headers.host = host;
  const hostRules = { ...deps.hostRules, isEnforced: false };
  const policy = new OriginPolicy({ corsOrigins: [origin, 'http://ui.example'], warnings, hostRules });
  policy.checkOrigin(request);
  if (isAllowed) expect(() => policy.checkAdministration(request)).not.toThrow();
  else expect(() => policy.checkAdministration(request)).toThrow('admin role');
});

/** A multi-cell gateway enforces the `--auth` file, and exposes no more than a node would. */
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Route } from '../../src/api/v1/route.ts';
import { routes } from '../../src/api/v1/routes.ts';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { TestGateway } from './test-gateway.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId } from '../support/json-spans.ts';

const hashToken = (token: string): string => createHash('sha256').update(token).digest('hex');

test("a client restricted to one service finds that service's spans in all cells, and no others", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-cells-auth-'));
  const auth = join(directory, 'auth.json');
  const tokens = [
    { name: 'gateway', sha256: hashToken('own'), roles: ['write', 'read'] },
    { name: 'shop', sha256: hashToken('all'), roles: ['write', 'read'] },
    { name: 'operator', sha256: hashToken('admin'), roles: ['admin'] },
    { name: 'cart-team', sha256: hashToken('few'), roles: ['read'], services: ['cart'] },
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  const nodes = await Promise.all([TestNode.start({ auth }), TestNode.start({ auth })]);
  const cells = join(directory, 'cells.json');
  const cellConfigs = nodes.map(({ url }, index) => ({ name: `c${index}`, state: 'write', urls: [url] }));
  writeFileSync(cells, JSON.stringify({ cells: cellConfigs }));
  const gateway = await TestGateway.start({
    cells,
    auth,
    nodeCredentials: { token: 'own', ca: null, certificate: null },
  });
  onTestFinished(async () => {
    await gateway.stop();
    await Promise.all(nodes.map((node) => node.stop()));
    rmSync(directory, { recursive: true });
  });
  const send = (url: string, token: string | null, body?: object): Promise<Response> =>
    fetch(url, {
      headers: {
        ...(token === null ? {} : { authorization: `Bearer ${token}` }),
        ...(body === undefined ? {} : { 'content-type': 'application/json' }),
      },
      ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
    });

  const traceId = 'a'.repeat(32);
  for (const [index, service] of ['cart', 'payment', 'cart'].entries()) {
    const attributes = [{ key: 'service.name', value: { stringValue: service } }];
    const spans = [
      { traceId, spanId: `${index}`.repeat(16).replaceAll('0', 'f'), startTimeUnixNano: '1', endTimeUnixNano: '2' },
    ];
    const body = { resourceSpans: [{ resource: { attributes }, scopeSpans: [{ spans }] }] };
    expect((await send(`${nodes[index % 2]?.url}/v1/traces`, 'all', body)).status).toBe(200);
  }
  const searchTraces = async (token: string): Promise<unknown> =>
    ((await (await send(`${gateway.url}/api/v1/traces`, token)).json()) as { readonly traces: unknown }).traces;
  expect(await searchTraces('all')).toMatchObject([{ traceId, spans: 3 }]);
  expect(await searchTraces('few')).toMatchObject([{ traceId, spans: 2, services: [['cart', '1', '1']] }]);
  const rejected = [
    await send(`${gateway.url}/api/v1/traces`, null),
    await send(`${gateway.url}/v1/traces`, 'few', {}),
  ];
  expect(rejected.map(({ status }) => status)).toEqual([401, 403]);

  const records = ['cart', 'payment'].map((service) => ({
    trace: 'logged',
    span: service,
    service,
    eventName: 'noted',
    values: { note: `from-${service}` },
  }));
  await sendLogs(gateway.url, records, { authorization: 'Bearer all' });
  for (const path of ['/api/v1/traces/ID/logs', '/jaeger/api/traces/ID']) {
    const text = await (await send(gateway.url + path.replace('ID', deriveTraceId('logged')), 'few')).text();
    expect([text.includes('from-cart'), text.includes('from-payment')]).toEqual([true, false]);
  }
  for (const [token, count] of [
    ['all', 1],
    ['few', 0],
  ] as const)
    expect(await (await send(`${gateway.url}/api/v1/traces?q=note%3Dfrom-payment`, token)).json()).toHaveProperty(
      'traces.length',
      count,
    );
  // The operator lacks the read role, which the gateway needs to join spans to their log records. A deletion preview
  // (`deletions/found`) therefore accepts only a condition that needs no join.
  for (const [where, status] of [
    ['note=from-cart', 200],
    ['name=pay note=from-cart', 403],
  ] as const)
    expect((await send(`${gateway.url}/api/v1/deletions/found`, 'admin', { where })).status).toBe(status);
});

test('holds, proofs and deletions across cells need an admin of all services, even if only the gateway has --auth', async () => {
  const directory = createTestDirectory('cells-admin');
  const [auth, cells] = [join(directory, 'auth.json'), join(directory, 'cells.json')];
  const tokens = [
    { name: 'reader', sha256: hashToken('reader'), roles: ['read'] },
    { name: 'limited', sha256: hashToken('limited'), roles: ['read', 'admin'], services: ['cart'] },
    { name: 'admin', sha256: hashToken('admin'), roles: ['admin'] },
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  const node = await TestNode.start();
  writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [node.url] }] }));
  const gateway = await TestGateway.start({ cells, auth });
  onTestFinished(async () => {
    await gateway.stop();
    await node.stop();
  });
  const traceId = 'a'.repeat(32);
  for (const [method, path, body, adminStatus] of [
    ['GET', 'cluster/holds', null, 200],
    ['GET', 'cluster/holds?cell=a', null, 200],
    ['POST', 'cluster/holds', { traceId, ticket: 'x' }, 404],
    ['DELETE', `cluster/holds/${traceId}`, null, 404],
    ['GET', `cluster/proofs/${traceId}`, null, 404],
    ['GET', 'deletions/traces', null, 200],
    ['POST', 'deletions', { traceId }, 200],
  ] as const) {
    const statuses: number[] = [];
    for (const token of ['unknown', 'reader', 'limited', 'admin']) {
      const headers = { authorization: `Bearer ${token}`, ...(body && { 'content-type': 'application/json' }) };
      const response = await fetch(`${gateway.url}/api/v1/${path}`, {
        method,
        headers,
        body: body && JSON.stringify(body),
      });
      await response.arrayBuffer();
      statuses.push(response.status);
    }
    expect(statuses, `${method} ${path}`).toEqual([401, 403, 403, adminStatus]);
  }

  const unscopedRoutes = Object.values<Route>(routes).filter((route) => route.requiresAllServices !== undefined);
  expect(unscopedRoutes.length).toBeGreaterThan(10);
  for (const { method, path } of unscopedRoutes) {
    const response = await fetch(`${gateway.url}${path.replace(':traceId', traceId).replace(/:\w+/, '1')}?cell=a`, {
      method,
      headers: { authorization: 'Bearer limited', ...(method === 'POST' && { 'content-type': 'application/json' }) },
      body: method === 'POST' ? '{}' : null,
    });
    expect([response.status, await response.text()], `${method} ${path}`).toEqual([
      403,
      expect.stringContaining('restricted to specific services'),
    ]);
  }
});

/** Clients of a gateway with several clusters may do what the file of --auth says, and see no more than on a node. */
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { directoryForTest } from '../support/for-test.ts';
import { OneGateway } from './one-gateway.ts';

const hashOf = (token: string): string => createHash('sha256').update(token).digest('hex');

test('a client that may read one service finds its spans in all cells, and no others', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-cells-auth-'));
  const auth = join(directory, 'auth.json');
  const tokens = [
    { name: 'gateway', sha256: hashOf('own'), roles: ['write', 'read'] },
    { name: 'shop', sha256: hashOf('all'), roles: ['write', 'read'] },
    { name: 'cart-team', sha256: hashOf('few'), roles: ['read'], services: ['cart'] },
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  const nodes = await Promise.all([OneNode.start({ auth }), OneNode.start({ auth })]);
  const cells = join(directory, 'cells.json');
  const named = nodes.map(({ url }, at) => ({ name: `c${at}`, state: 'write', urls: [url] }));
  writeFileSync(cells, JSON.stringify({ cells: named }));
  const gateway = await OneGateway.start({ cells, auth, access: { token: 'own', ca: null, certificate: null } });
  onTestFinished(async () => {
    await gateway.stop();
    await Promise.all(nodes.map((node) => node.stop()));
    rmSync(directory, { recursive: true });
  });
  const ask = (url: string, token: string | null, body?: object): Promise<Response> =>
    fetch(url, {
      headers: {
        ...(token === null ? {} : { authorization: `Bearer ${token}` }),
        ...(body === undefined ? {} : { 'content-type': 'application/json' }),
      },
      ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
    });

  const traceId = 'a'.repeat(32);
  for (const [at, service] of ['cart', 'payment', 'cart'].entries()) {
    const attributes = [{ key: 'service.name', value: { stringValue: service } }];
    const spans = [
      { traceId, spanId: `${at}`.repeat(16).replaceAll('0', 'f'), startTimeUnixNano: '1', endTimeUnixNano: '2' },
    ];
    const body = { resourceSpans: [{ resource: { attributes }, scopeSpans: [{ spans }] }] };
    expect((await ask(`${nodes[at % 2]?.url}/v1/traces`, 'all', body)).status).toBe(200);
  }
  const found = async (token: string): Promise<unknown> =>
    ((await (await ask(`${gateway.url}/api/v1/traces`, token)).json()) as { readonly traces: unknown }).traces;
  expect(await found('all')).toMatchObject([{ traceId, spans: 3 }]);
  expect(await found('few')).toMatchObject([{ traceId, spans: 2, services: [['cart', '1', '1']] }]);
  const refused = [await ask(`${gateway.url}/api/v1/traces`, null), await ask(`${gateway.url}/v1/traces`, 'few', {})];
  expect(refused.map(({ status }) => status)).toEqual([401, 403]);
});

test('holds, proofs and deletions across cells need an admin of all services, even if only the gateway has --auth', async () => {
  const directory = directoryForTest('cells-admin');
  const [auth, cells] = [join(directory, 'auth.json'), join(directory, 'cells.json')];
  const tokens = [
    { name: 'reader', sha256: hashOf('reader'), roles: ['read'] },
    { name: 'limited', sha256: hashOf('limited'), roles: ['read', 'admin'], services: ['cart'] },
    { name: 'admin', sha256: hashOf('admin'), roles: ['admin'] },
  ];
  writeFileSync(auth, JSON.stringify({ tokens }));
  const node = await OneNode.start();
  writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [node.url] }] }));
  const gateway = await OneGateway.start({ cells, auth });
  onTestFinished(async () => {
    await gateway.stop();
    await node.stop();
  });
  const traceId = 'a'.repeat(32);
  for (const [method, path, body, allowed] of [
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
    expect(statuses, `${method} ${path}`).toEqual([401, 403, 403, allowed]);
  }
});

/** A deletion names the tenants that it searched and reports those that it omitted, on nodes and through gateways. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { DeletionCoverage } from '../../../src/common/api-types.ts';
import { implicitTenantValue, strictTenantsHeader, tenantHeader } from '../../../src/common/tenants.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('tenant-scope', afterAll);
const roles = ['read', 'write', 'admin'];
const auth = writeAuthFile(join(directory, 'auth.json'), {
  tokens: [
    createTokenEntry('any', roles, { tenants: ['*'] }),
    createTokenEntry('shop', roles, { tenants: ['shop'] }),
    createTokenEntry('home', roles, { tenants: ['default'] }),
    createTokenEntry('plain', roles),
    createTokenEntry('empty', roles, { tenants: ['empty'] }),
  ],
});
const createHeaders = (client: string, tenant: string | null): Record<string, string> => ({
  ...asClient(client),
  ...(tenant !== null && { [tenantHeader]: tenant }),
});
const urls = new Map<string, string>();
const servers: (TestNode | TestGateway)[] = [];

beforeAll(async () => {
  const nodes = await Promise.all([TestNode.start({ auth }), TestNode.start({ trustsTenantHeader: true })]);
  servers.push(...nodes);
  const [startNs, values] = [toNs(Date.now()), { user: 'ada' }];
  for (const { url } of nodes) {
    for (const tenant of ['default', 'shop'])
      await sendSpans(url, [{ trace: tenant, id: 's', startNs, endNs: startNs, values }], createHeaders('any', tenant));
    const record = { trace: 'logs', span: 's', timeNs: startNs, values: { ...values, 'exception.type': 'Error' } };
    await sendLogs(url, [record], createHeaders('any', 'logs'));
  }
  const emptyNode = await TestNode.start({ trustsTenantHeader: true });
  const cells = join(directory, 'cells.json');
  const entries = [emptyNode, nodes[1]].map(({ url }, index) => ({ name: `c${index}`, state: 'write', urls: [url] }));
  writeFileSync(cells, JSON.stringify({ cells: entries }));
  servers.push(emptyNode);
  urls.set('a node', nodes[0].url);
  for (const [name, options] of Object.entries({
    'a gateway': { members: [nodes[0].url] },
    'a gateway with --auth': { members: [nodes[1].url], auth },
    'a gateway with cells': { cells, auth },
  })) {
    const gateway = await TestGateway.start(options);
    servers.unshift(gateway);
    urls.set(name, gateway.url);
  }
});
afterAll(async () => {
  for (const server of servers) await server.stop();
});

describe.each(['a node', 'a gateway', 'a gateway with --auth', 'a gateway with cells'])('on %s', (server) => {
  const request = async (path: string, headers: Record<string, string>, body?: object): Promise<DeletionCoverage> => {
    const response = await fetch(`${urls.get(server)}/api/v1/${path}`, {
      headers: { ...headers, 'content-type': 'application/json' },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    expect(response.status).toBe(200);
    return (await response.json()) as DeletionCoverage;
  };

  test.each([
    ['any', 'default', 'user=ada', 'default', []],
    ['any', 'logs', 'user=bob', 'logs', []],
    ['any', 'shpo', 'user=ada', 'shpo', ['unknown-tenant shpo']],
    ['shop', null, 'user=ada', 'shop', []],
    ['home', null, 'user=ada', 'default', []],
  ])(
    'client %s with tenant %s and %s searches %s and reports %j',
    async (...[client, tenant, where, searched, expected]) => {
      const { tenants, complete, gaps } = await request('deletions/found', createHeaders(client, tenant), { where });
      expect(tenants).toEqual([searched]);
      expect(
        gaps.filter(({ reason }) => reason !== 'backups').map(({ reason, names }) => [reason, ...names].join(' ')),
      ).toEqual(expected);
      expect(complete).toBe(expected.length === 0);
    },
  );

  test('a deletion by ID in a misspelled tenant is incomplete', async () => {
    const traceId = deriveTraceId('shop');
    expect(await request('deletions', createHeaders('any', 'sohp'), { traceId })).toMatchObject({ complete: false });
    const response = await fetch(`${urls.get(server)}/api/v1/deletions`, {
      method: 'POST',
      headers: { ...createHeaders('any', 'sohp'), 'content-type': 'application/octet-stream' },
      body: Buffer.from(traceId, 'hex'),
    });
    expect(await response.json()).toMatchObject({ complete: false });
  });

  test.each([
    ['deletions/found', { where: 'user=ada' }],
    ['deletions', { traceId: deriveTraceId('default') }],
    ['cluster/holds', { traceId: deriveTraceId('default'), ticket: 'case 12' }],
  ])('POST %s requires a client with all tenants to select one', async (path, body) => {
    for (const tenant of [null, '*']) {
      const response = await fetch(`${urls.get(server)}/api/v1/${path}`, {
        method: 'POST',
        headers: { ...createHeaders('any', tenant), 'content-type': 'application/json' },
        body: JSON.stringify(body),
      });
      expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('single tenant')]);
    }
  });

  test('a read without a tenant covers all tenants of a client with *', async () => {
    const { groups } = (await request('aggregate?by=quorate.tenant', asClient('any'))) as unknown as {
      groups: { key: string[] }[];
    };
    expect(groups.map(({ key }) => key[0])).toEqual(expect.arrayContaining(['default', 'shop']));
  });

  test.each(['traces', 'aggregate', 'alerts', 'deletions', 'cluster/holds'])(
    'GET %s rejects a tenant that the entry of the client cannot select',
    async (path) => {
      const response = await fetch(`${urls.get(server)}/api/v1/${path}`, { headers: createHeaders('plain', 'shop') });
      expect(response.status).toBe(403);
    },
  );

  test.each([
    ['any', ['default', 'logs', 'shop']],
    ['plain', ['default', 'logs', 'shop']],
    ['shop', ['shop']],
    ['home', ['default']],
  ])('client %s lists %j, even if it claims to be a gateway', async (client, tenants) => {
    const headers = { ...asClient(client), [strictTenantsHeader]: implicitTenantValue };
    expect(await request('tenants/stored', headers)).toEqual({ tenants, complete: true, gaps: [] });
  });
});

test.each([
  ['home', 'members'],
  ['home', 'cells'],
  ['plain', 'members'],
])('a deletion fails if only the gateway grants all tenants to client %s (--%s)', async (client, flag) => {
  const [members, cells] = [[urls.get('a node') ?? ''], join(directory, 'one-cell.json')];
  writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: members }] }));
  const gateway = await TestGateway.start({
    ...(flag === 'cells' ? { cells } : { members }),
    auth: writeAuthFile(join(directory, `${client}-${flag}.json`), {
      tokens: [createTokenEntry(client, roles, { tenants: ['*'] })],
    }),
  });
  servers.unshift(gateway);
  const tokenFile = join(directory, `${client}.token`);
  writeFileSync(tokenFile, deriveTestToken(client));
  const args = ['trace', 'delete', '--where', 'user=bob', '--url', gateway.url, '--token-file', tokenFile];
  for (const scope of [[], ['--all-tenants']]) {
    const { code, stdout, stderr } = await runCli([...args, ...scope]);
    expect([code, stdout + stderr]).toEqual([
      1,
      expect.stringContaining(scope.length === 0 ? 'single tenant' : 'tenants'),
    ]);
  }
  expect(await runCli([...args, '--tenant', 'default'])).toMatchObject({ code: 0 });
});

test.each([
  ['empty', 0],
  ['shpo', 1],
])('a deletion in tenant %s, which has no data, exits with code %i', async (tenant, code) => {
  const tokenFile = join(directory, 'any.token');
  writeFileSync(tokenFile, deriveTestToken('any'));
  const flags = ['--tenant', tenant, '--url', urls.get('a node') ?? '', '--token-file', tokenFile];
  expect(await runCli(['trace', 'delete', '--where', 'user=ada', ...flags])).toMatchObject({ code });
});

test('--all-tenants deletes in every tenant, and fails if the client cannot reach one', async () => {
  const run = (client: string, ...args: string[]) => {
    const tokenFile = join(directory, `${client}.token`);
    writeFileSync(tokenFile, deriveTestToken(client));
    return runCli([...args, '--url', urls.get('a gateway with cells') ?? '', '--token-file', tokenFile]);
  };
  const args = ['trace', 'delete', '--where', 'user=ada', '--all-tenants'];
  expect(await run('plain', ...args)).toMatchObject({ code: 1, stdout: '' });
  const { code, stdout } = await run('any', ...args, '--confirm', '3');
  expect([code, stdout]).toEqual([0, expect.stringContaining('tenants default, logs, shop')]);
  expect(await run('any', 'tenants')).toMatchObject({ code: 0, stdout: '' });
});

test('a deletion fails if the nodes have tenants but the gateway has none', async () => {
  const gateway = await TestGateway.start({
    members: [urls.get('a node') ?? ''],
    auth: writeAuthFile(join(directory, 'no-tenants.json'), { tokens: [createTokenEntry('any', roles)] }),
  });
  servers.unshift(gateway);
  const tokenFile = join(directory, 'any.token');
  writeFileSync(tokenFile, deriveTestToken('any'));
  const args = ['trace', 'delete', '--where', 'user=bob', '--url', gateway.url, '--token-file', tokenFile];
  for (const scope of [[], ['--all-tenants']]) {
    const { code, stdout, stderr } = await runCli([...args, ...scope]);
    expect([code, stdout + stderr]).toEqual([
      1,
      expect.stringContaining(scope.length === 0 ? 'single tenant' : 'logs'),
    ]);
  }
});

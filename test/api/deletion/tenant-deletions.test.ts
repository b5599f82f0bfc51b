/** The deletion routes act on one tenant: on a node, in its archive, and through a gateway with several cells. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { Deletion } from '../../../src/common/api-types.ts';
import { splitByScope } from '../../../src/otlp/logs/scoped-spans.ts';
import { readTenant } from '../../../src/otlp/provenance.ts';
import { decodeDeletions } from '../../../src/store/log/deletion-list.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';

interface Server {
  readonly url: string;
}

const directory = createTestDirectory('tenant-deletions', afterAll);
const roles = ['read', 'write', 'admin'];
const tenants = ['a', 'b', 'default'];
const auth = writeAuthFile(join(directory, 'auth.json'), {
  tokens: [
    createTokenEntry('a', roles, { tenants: ['a'] }),
    createTokenEntry('b', roles, { tenants: ['b'] }),
    createTokenEntry('default', roles),
    createTokenEntry('all', roles, { tenants }),
  ],
});
const archive = { everyMs: 1_000, keep: [], duckdb: null };
let node: TestNode;

beforeAll(async () => {
  node = await TestNode.start({ auth });
});
afterAll(async () => node.stop());

function storeTrace({ url }: Server, tenant: string, trace: string, user = 'ada'): Promise<string> {
  const startNs = toNs(Date.now());
  return sendSpans(url, [{ trace, id: 'root', startNs, endNs: startNs + 1n, values: { user } }], asClient(tenant));
}

async function call({ url }: Server, client: string, path: string, body?: object) {
  const response = await fetch(`${url}/api/v1/${path}`, {
    headers: { ...asClient(client), 'content-type': 'application/json' },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  return { status: response.status, body: (await response.json()) as Record<string, unknown> };
}

/** Returns the tenants in which the trace is readable. */
async function listOwners({ url }: Server, trace: string): Promise<string[]> {
  const response = await fetch(`${url}/api/v1/traces/${deriveTraceId(trace)}`, {
    headers: { ...asClient('all'), accept: 'application/x-protobuf' },
  });
  expect([200, 404]).toContain(response.status);
  const scopes = response.status === 404 ? [] : [...splitByScope(await response.bytes())];
  return [...new Set(scopes.map(({ scope }) => readTenant(scope)))].toSorted();
}

const listDeletions = async (server: Server, client: string): Promise<Deletion[]> =>
  (await call(server, client, 'deletions')).body['deletions'] as Deletion[];

async function startGateway(name: string, cells: readonly Server[], options: { auth?: string }): Promise<Server> {
  const file = join(directory, `${name}.json`);
  const entries = cells.map(({ url }, index) => ({ name: `c${index}`, state: 'write', urls: [url] }));
  writeFileSync(file, JSON.stringify({ cells: entries }));
  const gateway = await TestGateway.start({ cells: file, ...options });
  onTestFinished(async () => gateway.stop());
  return gateway;
}

test("a deletion by ID rejects later spans and records, and is listed, only in the caller's tenant", async () => {
  for (const tenant of tenants) await storeTrace(node, tenant, 'by-id');
  const { body } = await call(node, 'a', 'deletions', { traceId: deriveTraceId('by-id') });
  expect(body).toMatchObject({ tenant: 'a', traces: 1, spans: 1, found: true });
  expect(await listOwners(node, 'by-id')).toEqual(['b', 'default']);
  for (const tenant of tenants) {
    const records = [{ trace: 'by-id', span: 'root', eventName: 'noted' }];
    const download = await fetch(`${node.url}/api/v1/deletions/tombstones`, { headers: asClient(tenant) });
    // Each observation is true only if the tenant is affected by the deletion, or can see it.
    const observations = [
      (await storeTrace(node, tenant, 'by-id')).includes('was deleted'),
      (await sendLogs(node.url, records, asClient(tenant))).partialSuccess !== undefined,
      (await listDeletions(node, tenant)).length > 0,
      (await call(node, tenant, `deletions/${String(body['deletion'])}`)).status !== 404,
      decodeDeletions(await download.bytes(), 'the list').parts.length > 0,
    ];
    expect([tenant, ...observations]).toEqual([tenant, ...observations.map(() => tenant === 'a')]);
  }
  expect((await call(node, 'a', 'deletions/traces')).status).toBe(403);
  expect((await call(node, 'all', 'deletions', { traceId: deriveTraceId('by-id') })).status).toBe(400);
});

test("a condition matches only the caller's spans", async () => {
  await storeTrace(node, 'a', 'by-user', 'bob');
  await storeTrace(node, 'b', 'by-user', 'eve');
  await storeTrace(node, 'default', 'by-user', 'bob');
  await storeTrace(node, 'default', 'only-default', 'bob');
  for (const where of ['user=bob', 'quorate.tenant:a'])
    expect((await call(node, 'b', 'deletions/found', { where })).body).toMatchObject({ traces: 0 });
  const byId = await call(node, 'b', 'deletions', { traceId: deriveTraceId('only-default') });
  expect(byId.body).toMatchObject({ found: false, spans: 0 });
  const { body } = await call(node, 'a', 'deletions', { where: 'user=bob', confirm: 1 });
  expect(body).toMatchObject({ traces: 1, spans: 1 });
  expect(await listOwners(node, 'by-user')).toEqual(['b', 'default']);
  expect(await listOwners(node, 'only-default')).toEqual(['default']);
});

test("the archive keeps other tenants' spans, and only a tenant's own hold blocks its deletion", async () => {
  const location = join(directory, 'archive');
  const options = { auth, archive: { ...archive, location } };
  let archived = await TestNode.start(options);
  onTestFinished(async () => archived.stop());
  const traceId = deriveTraceId('old');
  await Promise.all(tenants.map((tenant) => storeTrace(archived, tenant, 'old')));
  const getArchive = async (): Promise<{ spans: number; archivedTo: number }> =>
    (await getJson<{ archive: never }>(`${archived.url}/api/v1/cluster`, {}, asClient('default'))).archive;
  await eventually('the traces to be archived', async () => (await getArchive()).spans === 3);
  const { archivedTo } = await getArchive();
  await archived.stopAndKeepData();
  await trimLog(archived.dataDir, archivedTo);
  archived = await TestNode.start(options, archived.dataDir);

  expect((await call(archived, 'b', 'cluster/holds', { traceId, ticket: 'case 12' })).status).toBe(200);
  const remove = async (tenant: string): Promise<number> => {
    const response = await fetch(`${archived.url}/api/v1/deletions`, {
      method: 'POST',
      headers: { ...asClient(tenant), 'content-type': 'application/octet-stream' },
      body: Buffer.from(traceId, 'hex'),
    });
    await response.body?.cancel();
    return response.status;
  };
  expect([await remove('b'), await remove('a')]).toEqual([409, 200]);
  expect(await listOwners(archived, 'old')).toEqual(['b', 'default']);
  await eventually(
    'the archive to be purged',
    async () => (await listDeletions(archived, 'a'))[0]?.archive?.sinceMs != null,
  );
  expect((await getArchive()).spans).toBe(2);
  expect(await listOwners(archived, 'old')).toEqual(['b', 'default']);
});

test("a gateway deletes in the caller's tenant, and completes only that tenant's unfinished deletions", async () => {
  const cells = await Promise.all([TestNode.start({ auth }), TestNode.start({ auth })]);
  onTestFinished(async () => void (await Promise.all(cells.map((cell) => cell.stop()))));
  const gateway = await startGateway('cells', cells, { auth });
  for (const cell of cells)
    for (const tenant of tenants) for (const trace of ['x', 'y']) await storeTrace(cell, tenant, trace, trace);
  // This deletion is unfinished, because it reaches only the first cell.
  await call(cells[0], 'b', 'deletions', { traceId: deriveTraceId('y') });
  expect((await call(gateway, 'a', 'deletions/found', { where: 'user=x' })).body).not.toHaveProperty('unfinished');
  expect((await call(gateway, 'a', 'deletions', { where: 'user=x', confirm: 1 })).body).toMatchObject({ tenant: 'a' });
  expect(await listOwners(gateway, 'x')).toEqual(['b', 'default']);
  expect(await listOwners(cells[1], 'y')).toEqual(tenants);
  expect((await listDeletions(gateway, 'a')).map(({ tenant }) => tenant)).toEqual(['a', 'a']);
  expect((await call(gateway, 'b', 'deletions', { traceId: deriveTraceId('x') })).status).toBe(200);
  expect(await listOwners(gateway, 'x')).toEqual(['default']);
  expect(await listOwners(cells[1], 'y')).toEqual(['a', 'default']);
});

test('a gateway deletes nothing if a cell would use the default tenant instead', async () => {
  const cellWithoutTenants = await TestNode.start();
  onTestFinished(async () => cellWithoutTenants.stop());
  const gateway = await startGateway('mixed-cells', [node, cellWithoutTenants], {});
  for (const cell of [node, cellWithoutTenants]) await storeTrace(cell, 'a', 'mixed');
  expect((await call(gateway, 'a', 'deletions', { traceId: deriveTraceId('mixed') })).status).toBe(409);
  expect([await listOwners(node, 'mixed'), await listOwners(cellWithoutTenants, 'mixed')]).toEqual([
    ['a'],
    ['default'],
  ]);
});

/** A new cell accepts exports only once it has the tombstones and legal holds of every tenant. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import type { GatewayConfig } from '../../src/config/gateway-flags.ts';
import { TestNode } from '../api/test-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deriveTraceId, getJson, postSpans, toNs } from '../support/json-spans.ts';
import { fetchMetric } from '../support/metrics.ts';
import { eventually } from '../support/quorate-client.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { startCell, startCellGateway } from './changing-cells.ts';
import { createExport, createTraceId, ProxiedCells, requestJson } from './proxied-cells.ts';

const directory = createTestDirectory('cell-admission', afterAll);
const auth = writeAuthFile(join(directory, 'auth.json'), {
  tokens: [
    createTokenEntry('root', ['read', 'write', 'admin'], { tenants: ['*'] }),
    createTokenEntry('legacy-admin', ['read', 'write', 'admin']),
    createTokenEntry('gateway', ['read', 'write']),
  ],
});
/** One tenant has only a deletion, and one only a hold. */
const [deletingTenants, holdingTenants] = [
  ['default', 'prod'],
  ['default', 'legal'],
];

const withToken = (name: string | null): Partial<GatewayConfig> => ({
  nodeCredentials: { token: name && deriveTestToken(name), ca: null, certificate: null },
});

const startArchivingCell = (): Promise<TestNode> =>
  startCell({
    auth,
    archive: { location: createTestDirectory('archive'), everyMs: 3_600_000, keep: [], duckdb: null },
  });

const send = (url: string, trace: string, tenant = 'default'): Promise<Response> =>
  postSpans(url, [{ trace, id: 's', startNs: toNs(Date.now()), endNs: toNs(Date.now()) }], asClient('root', tenant));

async function post(url: string, tenant: string, body: object): Promise<number> {
  const headers = { ...asClient('root', tenant), 'content-type': 'application/json' };
  return (await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })).status;
}

async function startUsedCell(): Promise<TestNode> {
  const node = await startArchivingCell();
  for (const tenant of deletingTenants) {
    await send(node.url, 'deleted', tenant);
    expect(await post(`${node.url}/api/v1/deletions`, tenant, { traceId: deriveTraceId('deleted') })).toBe(200);
  }
  for (const tenant of holdingTenants) {
    await send(node.url, 'held', tenant);
    const hold = { traceId: deriveTraceId('held'), ticket: 'case 12' };
    await eventually('the hold', async () => (await post(`${node.url}/api/v1/cluster/holds`, tenant, hold)) === 200);
  }
  return node;
}

/** Cell b must be the only writable cell. */
async function expectUpToDate(url: string): Promise<void> {
  await eventually('the new cell to accept spans', async () => (await send(url, 'other')).ok);
  for (const tenant of ['default', 'prod', 'legal']) {
    const headers = asClient('root', tenant);
    await send(url, 'deleted', tenant);
    const { status } = await fetch(`${url}/api/v1/traces/${deriveTraceId('deleted')}`, { headers });
    expect(status, tenant).toBe(deletingTenants.includes(tenant) ? 404 : 200);
    expect(await getJson(`${url}/api/v1/cluster/holds`, {}, headers), tenant).toMatchObject({
      holds: holdingTenants.includes(tenant) ? [{ ticket: 'case 12', cells: ['a', 'b'] }] : [],
    });
  }
}

test.each(['at startup', 'by a reload', 'as a read cell first', 'with spans of its own'])(
  'a gateway with the admin role copies everything to a cell that is added %s',
  async (how) => {
    const [a, b] = await Promise.all([startUsedCell(), startArchivingCell()]);
    const cells = { a: [a, 'read'], b: [b] } as const;
    if (how === 'with spans of its own') await send(b.url, 'own');
    const { url, setCells } = await startCellGateway(how === 'at startup' ? cells : { a: [a] }, withToken('root'));
    if (how === 'as a read cell first') await setCells({ a: [a], b: [b, 'read'] });
    await setCells(cells);
    await expectUpToDate(url);
  },
);

test('a gateway that may not copy names the command, after which those with a token admit the cell too', async () => {
  const [a, b] = await Promise.all([startUsedCell(), startArchivingCell()]);
  const gateways = await Promise.all(
    [null, 'gateway', 'legacy-admin'].map((name) => startCellGateway({ a: [a] }, withToken(name))),
  );
  for (const { url, setCells } of gateways) {
    await setCells({ a: [a], b: [b, 'write', 1_000] });
    expect((await send(url, 'fails over')).status).toBe(200);
    await setCells({ a: [a, 'read'], b: [b] });
    await eventually('the advice', async () => {
      const response = await send(url, 'deleted');
      expect(response.status).toBe(503);
      return (await response.text()).includes('quorate cluster sync-cells');
    });
    expect(await fetchMetric(url, 'quorate_gateway_cell_admitted{cell="b"}')).toBe(0);
  }
  expect(await getJson(`${b.url}/api/v1/cluster/cell-summary`, {}, asClient('gateway'))).toMatchObject({
    isEmpty: true,
  });

  const tokenFile = join(directory, 'token');
  writeFileSync(tokenFile, deriveTestToken('root'));
  expect(
    await runCli(['cluster', 'sync-cells', '--url', `${gateways[0]?.url}`, '--token-file', tokenFile]),
  ).toMatchObject({ code: 0, stderr: '' });
  // The command ran against the gateway without a token.
  for (const { url } of gateways) await expectUpToDate(url);
});

async function expectBlocked(url: string, advice: string): Promise<void> {
  expect((await send(url, 'deleted')).status).toBe(503);
  await eventually('the advice', async () => (await (await send(url, 'deleted')).text()).includes(advice));
}

test('gateways without a valid token block a cell that is added at startup, until it has been synchronized', async () => {
  const [a, b] = await Promise.all([startUsedCell(), startArchivingCell()]);
  const gateways = await Promise.all(
    [null, 'revoked'].map((name) => startCellGateway({ a: [a, 'read'], b: [b] }, withToken(name))),
  );
  for (const { url } of gateways) await expectBlocked(url, 'quorate cluster sync-cells');
  expect(await post(`${gateways[0]?.url}/api/v1/cluster/sync-cells`, 'default', {})).toBe(200);
  for (const gateway of gateways) await expectUpToDate(gateway.url);
});

test('an anonymous client cannot distinguish a cell with tenants, deletions and holds from one without', async () => {
  const [a, b] = await Promise.all([startUsedCell(), startArchivingCell()]);
  await send(b.url, 'own');
  for (const { url } of [a, b]) {
    for (const cellSummary of ['stale', 'linearizable'])
      expect(await getJson(`${url}/readyz`, { cellSummary })).toEqual({ isEmpty: false });
    expect((await fetch(`${url}/api/v1/cluster/cell-summary`)).status).toBe(401);
  }
});

test.each([true, false])(
  'a gateway without a token admits its cells if all or none have spans (%s)',
  async (hasSpans) => {
    const [a, b] = await Promise.all([startCell({ auth }), startCell({ auth })]);
    if (hasSpans) for (const { url } of [a, b]) await send(url, 'own');
    const { url } = await startCellGateway({ a: [a], b: [b] });
    for (const cell of ['a', 'b'])
      await eventually(
        'admission',
        async () => (await fetchMetric(url, `quorate_gateway_cell_admitted{cell="${cell}"}`)) === 1,
      );
  },
);

test.each(['at startup', 'by a reload'])('a cell that is added %s waits for a gone cell', async (how) => {
  const [a, b] = await Promise.all([startUsedCell(), startArchivingCell()]);
  const cells = { a: [a, 'gone'], b: [b] } as const;
  const { url, setCells } = await startCellGateway(how === 'at startup' ? cells : { a: [a] }, withToken('root'));
  await setCells(cells);
  await expectBlocked(url, 'gone');
  await setCells({ a: [a, 'read'], b: [b] });
  await expectUpToDate(url);
});

test('an administrator can admit a cell without a gone cell, and a later gateway does not block it', async () => {
  const cells = { a: [await startCell(), 'gone'], b: [await startCell()] } as const;
  const { url } = await startCellGateway(cells);
  await expectBlocked(url, 'quorate cluster sync-cells');
  expect(await post(`${url}/api/v1/cluster/sync-cells`, 'default', {})).toBe(409);
  expect((await send(url, 'other')).status).toBe(200);
  const laterGateway = await startCellGateway(cells);
  await eventually('an acknowledgement', async () => (await send(laterGateway.url, 'other')).ok);
});

test('the deletions of former tenants are skipped and reported, but only if no cell has tenants', async () => {
  const original = await TestNode.start({ trustsTenantHeader: true });
  for (const tenant of deletingTenants) {
    await send(original.url, 'deleted', tenant);
    expect(await post(`${original.url}/api/v1/deletions`, tenant, { traceId: deriveTraceId('deleted') })).toBe(200);
  }
  await original.stopAndKeepData();
  const a = await TestNode.start({ policyConfirmations: ['tenants:1'] }, original.dataDir);
  onTestFinished(() => a.stop());
  const { url, setCells } = await startCellGateway({ a: [a, 'read'], b: [await startCell()] });
  expect(await runCli(['cluster', 'sync-cells', '--url', url])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('prod'),
  });
  expect((await send(url, 'other')).status).toBe(200);

  await setCells({ a: [a, 'read'], c: [await startCell()] });
  await eventually('the new cell to accept spans', async () => (await send(url, 'deleted')).ok);
  expect((await fetch(`${url}/api/v1/traces/${deriveTraceId('deleted')}`)).status).toBe(404);

  await setCells({ a: [a, 'read'], d: [await startCell({ trustsTenantHeader: true })] });
  expect(await post(`${url}/api/v1/cluster/sync-cells`, 'default', {})).toBe(403);
  expect((await send(url, 'deleted', 'prod')).status).toBe(503);
});

test('a cell that cannot record holds accepts no exports', async () => {
  const [a, b] = await Promise.all([startUsedCell(), startCell({ auth })]);
  const { url } = await startCellGateway({ a: [a, 'read'], b: [b] }, withToken('root'));
  expect(await post(`${url}/api/v1/cluster/sync-cells`, 'default', {})).toBe(409);
  expect((await send(url, 'held')).status).toBe(503);
});

test('cells that already have spans keep accepting exports, and are brought up to date if the gateway may do so', async () => {
  const [a, b] = await Promise.all([startUsedCell(), startArchivingCell()]);
  await send(b.url, 'own');
  for (const name of [null, 'gateway', 'root']) {
    const { url } = await startCellGateway({ a: [a, 'read'], b: [b] }, withToken(name));
    await eventually('an acknowledgement', async () => (await send(url, 'other')).ok);
  }
  const fetchSummary = async ({ url }: TestNode): Promise<string> =>
    JSON.stringify(await getJson(`${url}/api/v1/cluster/cell-summary`, {}, asClient('gateway')));
  await eventually('equal digests', async () => (await fetchSummary(a)) === (await fetchSummary(b)));
});

test('a new cell waits for a cell that is down, and copies from one that has no digests', async () => {
  const setup = await ProxiedCells.start({ a: null, b: null });
  onTestFinished(() => setup.stop());
  const [{ a, b }, traceId] = [setup.cells, createTraceId()];
  await a.storeTrace(traceId);
  await a.requestJson('POST', '/api/v1/deletions', { traceId });
  a.fault = () => 'drop';
  const { url } = await setup.startGateway({ a: 'read', b: 'write' });
  const resend = async (): Promise<number> =>
    (await requestJson(url, 'POST', '/v1/traces', createExport([traceId]))).status;
  expect(await resend()).toBe(503);
  const logs = {
    resourceLogs: [{ scopeLogs: [{ logRecords: [{ traceId, spanId: traceId.slice(16), eventName: 'late' }] }] }],
  };
  expect(await requestJson(url, 'POST', '/v1/logs', logs)).toMatchObject({ status: 503 });
  a.fault = null;
  await eventually('the new cell to accept spans', async () => (await resend()) === 200);
  expect(await b.hasTrace(traceId)).toBe(false);
});

/** Rate limits, admission, usage metrics and audit records of tenants on a real node. */
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { getJson, type JsonSpan, postSpans, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('tenant-limits', afterAll);
const [auth, audit] = [join(directory, 'auth.json'), join(directory, 'audit.log')];
const file = {
  tokens: [
    createTokenEntry('proxy', ['read', 'write'], { tenants: ['*'] }),
    createTokenEntry('cart', ['read', 'write'], { tenants: ['shop'], writes: ['cart'] }),
  ],
  anonymous: ['metrics'],
};
const admissionBytesMax = 12 * MiB;
const startNs = toNs(Date.now());
const createSpan = (service: string): JsonSpan => ({ trace: 't', id: service, service, startNs, endNs: startNs + 1n });

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ auth: writeAuthFile(auth, file), audit, admissionBytesMax, requestBytesMax: 8 * MiB });
});
afterAll(async () => node.stop());

const readUsage = (name: string, tenant: string, server = node): Promise<number> =>
  server.readMetric(`quorate_tenant_${name}_total{tenant="${tenant}"}`);

/** Starts an export that declares `bytes`, and sends none of them. */
function startStalledExport({ url }: TestNode, headers: Record<string, string>, bytes: number): void {
  const outgoing = request(`${url}/v1/traces`, {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/x-protobuf', 'content-length': bytes },
  });
  outgoing.on('error', () => undefined).flushHeaders();
  onTestFinished(() => void outgoing.destroy());
}

/**
 * Checks that a limit of 1 MB/s rejects one tenant and not another. A stalled export that declares 60 MiB uses up the
 * first tenant's quota for a minute.
 */
async function expectRateLimit(
  server: TestNode,
  getHeaders: (tenant: string) => Record<string, string>,
): Promise<void> {
  startStalledExport(server, getHeaders('limited'), 60 * MiB);
  await eventually('admission', async () => (await server.readMetric('quorate_admitted_bytes')) > 0);
  const response = await postSpans(server.url, [createSpan('pay')], getHeaders('limited'));
  expect([response.status, response.headers.get('quorate-busy'), await response.text()]).toEqual([
    503,
    'client',
    expect.stringContaining('limited\\" exceeded its rate limit of 1000000 bytes'),
  ]);
  await sendSpans(server.url, [createSpan('pay')], getHeaders('other'));
  expect([await readUsage('limited', 'limited', server), await readUsage('limited', 'other', server)]).toEqual([1, 0]);
}

test('a limit that is added to the --auth file applies to each tenant separately', async () => {
  const path = writeAuthFile(join(directory, 'reloaded.json'), file);
  const server = await TestNode.start({ auth: path, admissionBytesMax: 1_024 * MiB });
  onTestFinished(() => server.stop());
  writeAuthFile(path, { ...file, tenantLimits: [{ tenants: ['*'], bytesPerSecond: '1MB' }] });
  await server.node.reloadFiles();
  await expectRateLimit(server, (tenant) => asClient('proxy', tenant));
});

test('--tenant-bytes-per-second applies to each tenant separately', async () => {
  const options = { trustsTenantHeader: true, tenantBytesPerSecond: 1e6, admissionBytesMax: 1_024 * MiB };
  const server = await TestNode.start(options);
  onTestFinished(() => server.stop());
  await expectRateLimit(server, (tenant) => ({ 'x-scope-orgid': tenant }));
});

test('a tenant that exhausts its memory does not block another tenant behind the same token', async () => {
  startStalledExport(node, asClient('proxy', 'busy'), 8 * MiB);
  await eventually('admission', async () => (await node.readMetric('quorate_admitted_bytes')) > 0);
  expect((await postSpans(node.url, [createSpan('pay')], asClient('proxy', 'busy'))).status).toBe(503);
  await sendSpans(node.url, [createSpan('pay')], asClient('proxy', 'quiet'));
  expect([await readUsage('shed', 'busy'), await readUsage('shed', 'quiet')]).toEqual([1, 0]);
});

test('counts the spans, records, bytes and queries of each tenant', async () => {
  const headers = asClient('cart');
  await sendSpans(node.url, ['cart', 'pay', 'mail'].map(createSpan), headers);
  const record = { trace: 't', span: 'cart', eventName: 'added', timeNs: startNs };
  await sendLogs(
    node.url,
    ['cart', 'cart', 'pay'].map((service) => ({ ...record, service })),
    headers,
  );
  await getJson(`${node.url}/api/v1/traces`, {}, headers);
  const names = ['spans_accepted', 'spans_rejected', 'log_records_accepted', 'log_records_rejected', 'queries'];
  const readAll = (tenant: string): Promise<number[]> => Promise.all(names.map((name) => readUsage(name, tenant)));
  expect([await readAll('shop'), await readAll('default')]).toEqual([
    [1, 2, 2, 1, 1],
    [0, 0, 0, 0, 0],
  ]);
  const storedBytes = await readUsage('stored_bytes', 'shop');
  expect(storedBytes).toBeGreaterThan(0);
  expect(await readUsage('received_bytes', 'shop')).toBeGreaterThan(storedBytes);
});

test('audit records name the selected tenants, over HTTP and gRPC', async () => {
  await getJson(`${node.url}/api/v1/traces`, {}, asClient('proxy', 'a|b'));
  const grpc = new GrpcClient(node.grpcAddress);
  onTestFinished(() => grpc.close());
  const getServices = '/jaeger.api_v3.QueryService/GetServices';
  await grpc.call(getServices, Buffer.alloc(0), { timeoutMs: 30_000, headers: asClient('proxy', 'c') });
  await postSpans(node.url, [createSpan('cart')], asClient('cart', 'd'));
  const readRecords = (): unknown[] =>
    readFileSync(audit, 'utf8')
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line) as unknown);
  await eventually('the last audit record', async () => readFileSync(audit, 'utf8').includes('"refused"'));
  expect(readRecords()).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ audit: 'read', client: 'proxy', tenants: ['a', 'b'] }),
      expect.objectContaining({ audit: 'read', request: getServices, tenants: ['c'] }),
      expect.objectContaining({ audit: 'refused', client: 'cart', tenants: ['d'], status: 403 }),
    ]),
  );
  // The tenants a, b and c have exported nothing and are not listed in the file, so they share one series.
  expect(await readUsage('queries', '(other)')).toBe(3);
});

test('a node without tenants exposes no tenant metrics', async () => {
  const server = await TestNode.start();
  onTestFinished(() => server.stop());
  await sendSpans(server.url, [createSpan('pay')], { 'x-scope-orgid': 'prod' });
  await getJson(`${server.url}/api/v1/traces`, {}, { 'x-scope-orgid': 'default' });
  expect(await (await fetch(`${server.url}/metrics`)).text()).not.toMatch(/^quorate_tenant_/m);
});

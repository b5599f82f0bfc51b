/**
 * Tenants on a real node: which clients may select which tenant with X-Scope-OrgID, and the provenance (tenant and
 * writing client) that the node records for each span.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { selectTenants } from '../../../src/api/auth/tenant-access.ts';
import type { Permissions } from '../../../src/config/client-roles.ts';
import { splitByScope } from '../../../src/otlp/logs/scoped-spans.ts';
import { type Provenance, readProvenance } from '../../../src/otlp/provenance.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { deriveTraceId, getJson, type JsonSpan, postSpans, sendSpans, toNs } from '../../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

type RequestHeaders = Record<string, string>;

const startMs = getFixtureStartMs(10);
const createSpan = (trace: string, service: string, attributes = {}): JsonSpan => ({
  trace,
  id: service,
  service,
  values: attributes,
  startNs: toNs(startMs),
  endNs: toNs(startMs + 1),
});
const roles = ['read', 'write', 'admin'];
const tokens = [
  // A token that lists no tenants belongs to the default tenant, whichever header its exports have.
  createTokenEntry('legacy', roles),
  createTokenEntry('legacy-reader', ['read']),
  createTokenEntry('global-reader', ['read'], { tenants: ['*'] }),
  createTokenEntry('prod', roles, { tenants: ['prod'] }),
  // A second writer in `prod`, whose name sorts before that of the first.
  createTokenEntry('a-prod', roles, { tenants: ['prod'] }),
  createTokenEntry('both', roles, { tenants: ['prod', 'staging'] }),
  createTokenEntry('proxy', roles, { tenants: ['*'] }),
  createTokenEntry('cart', ['write'], { tenants: ['restricted'], writes: ['cart'] }),
];

let directory: string;
let node: TestNode;

const listServices = async (headers: RequestHeaders, { url } = node): Promise<unknown> =>
  (await getJson<{ data: string[] }>(`${url}/jaeger/api/services`, {}, headers)).data;
const search = async (q: string, headers: RequestHeaders): Promise<string[]> =>
  (await getJson<{ traces: { traceId: string }[] }>(`${node.url}/api/v1/traces`, { q }, headers)).traces.map(
    ({ traceId }) => traceId,
  );
async function readTrace(trace: string, headers: RequestHeaders): Promise<Uint8Array<ArrayBuffer>> {
  const response = await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}`, {
    headers: { ...headers, accept: 'application/x-protobuf' },
  });
  expect(response.status).toBe(200);
  return new Uint8Array(await response.arrayBuffer());
}
const listProvenance = async (trace: string, headers: RequestHeaders): Promise<Provenance[]> =>
  Array.from(splitByScope(await readTrace(trace, headers)), ({ scope }) => readProvenance(scope));

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-tenants-'));
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) });
  await sendSpans(node.url, [createSpan('shared', 'old')], asClient('legacy', 'prod'));
  await sendSpans(node.url, [createSpan('shared', 'pay')], asClient('prod'));
  await sendSpans(node.url, [createSpan('shared', 'test')], asClient('both', 'staging'));
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

test.each([
  ['legacy', 200],
  ['proxy', 200],
  ['global-reader', 200],
  ['legacy-reader', 403],
  ['prod', 403],
])('a digest request by %s gets status %i, because digests cover all tenants', async (client, status) => {
  const response = await fetch(`${node.url}/api/v1/cluster/digest?index=1`, { headers: asClient(client) });
  expect(response.status).toBe(status);
});

describe('tenant selection', () => {
  test.each([
    ['legacy', undefined, ['old']],
    ['legacy', 'default', ['old']],
    ['prod', undefined, ['pay']],
    ['prod', 'prod', ['pay']],
    ['both', 'staging', ['test']],
    ['both', 'prod|staging', ['pay', 'test']],
    ['both', undefined, ['pay', 'test']],
    ['proxy', undefined, ['old', 'pay', 'test']],
    ['proxy', '*', ['old', 'pay', 'test']],
    ['proxy', 'default|staging', ['old', 'test']],
    ['proxy', 'unused', []],
  ])('%s with the header %s sees the services %j', async (client, header, services) => {
    expect(await listServices(asClient(client, header))).toEqual(services);
  });

  test.each([
    ['prod', 'staging'],
    ['prod', 'default'],
    ['prod', 'prod|staging'],
    ['prod', '*'],
    ['proxy', '*|prod'],
    ['proxy', '../x'],
    ['both', 'prod,staging'],
  ])('%s may not select %s', async (client, header) => {
    const headers = asClient(client, header);
    expect((await fetch(`${node.url}/api/v1/traces`, { headers })).status).toBe(403);
    expect((await postSpans(node.url, [createSpan('denied', 'pay')], headers)).status).toBe(403);
  });

  describe.each(['read', 'write', 'admin'] as const)('the %s role in the default tenant', (role) => {
    const inProd: Permissions = { roles: new Set(['metrics']), services: null, tenants: new Set(['prod']) };
    test.each([
      ['an entry without tenants', [inProd, { roles: new Set([role]), services: null }]],
      ['anonymous access', [inProd]],
    ])('does not extend to another tenant when granted by %s', (_, grants) => {
      const select = (tenant: string) => {
        const request = { headers: { 'x-scope-orgid': tenant }, rawHeaders: [], socket: undefined };
        return selectTenants({ name: 'ada', services: null, quota: null }, grants, role, request).tenants;
      };
      expect(() => select('prod')).toThrow(`does not have the ${role} role in tenant "prod"`);
      for (const header of ['', 'default']) expect(select(header)).toEqual(new Set(['default']));
    });
  });

  test.each([undefined, 'prod|staging'])('rejects an export with an ambiguous tenant (header %s)', async (header) => {
    const response = await postSpans(node.url, [createSpan('denied', 'pay')], asClient('both', header));
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('X-Scope-OrgID')]);
  });

  test.each([
    ['legacy', 200],
    ['proxy', 200],
    ['prod', 403],
  ])('a backup request by %s gets status %d', async (client, status) => {
    const response = await fetch(`${node.url}/api/v1/log`, { headers: asClient(client) });
    await response.arrayBuffer();
    expect(response.status).toBe(status);
  });

  test.each(['prod', '*', 'not a name'])('an entry without tenants cannot read %s', async (header) => {
    expect((await fetch(`${node.url}/api/v1/traces`, { headers: asClient('legacy', header) })).status).toBe(403);
  });

  test('a node without tenants stores an export for a tenant, but neither reads nor deletes for one', async () => {
    const openNode = await TestNode.start();
    onTestFinished(() => openNode.stop());
    await sendSpans(openNode.url, [createSpan('open', 'pay')], { 'x-scope-orgid': 'team-a' });
    const headers = { 'x-scope-orgid': 'team-b', 'content-type': 'application/json' };
    for (const [path, body] of [
      ['/api/v1/traces', null],
      ['/tempo/api/search', null],
      ['/mcp', {}],
      ['/api/v1/deletions', { where: 'service:pay', confirm: 1 }],
      ['/api/v1/cluster/holds', { traceId: deriveTraceId('open'), ticket: 'case 12' }],
    ] as const) {
      const request = { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) };
      expect((await fetch(openNode.url + path, request)).status, path).toBe(403);
    }
    for (const tenant of ['', 'default', '*'])
      expect(await listServices({ 'x-scope-orgid': tenant }, openNode)).toEqual(['pay']);
  });
});

describe('provenance', () => {
  test('each span has its tenant and writer, and both can be searched', async () => {
    const headers = asClient('proxy', 'default|prod|staging');
    expect((await listProvenance('shared', headers)).toSorted((a, b) => a.tenant.localeCompare(b.tenant))).toEqual([
      { tenant: 'default', writer: 'legacy' },
      { tenant: 'prod', writer: 'prod' },
      { tenant: 'staging', writer: 'both' },
    ]);
    expect(await search('service:test quorate.tenant:staging quorate.writer:both', headers)).toHaveLength(1);
    expect(await search('quorate.tenant:staging', asClient('prod'))).toEqual([]);
    expect(await search('quorate.writer:legacy', asClient('prod'))).toEqual([]);
  });

  test('span attributes cannot forge the tenant or writer', async () => {
    // The service name imitates the format of block summaries, in which \u0001 delimits the tenant.
    const forged = { 'quorate.tenant': 'prod', 'quorate.writer': 'forged' };
    await sendSpans(node.url, [createSpan('forged', '\u0001prod\u0001pay', forged)], asClient('proxy', 'forger'));
    expect(await listProvenance('forged', asClient('proxy', 'forger'))).toEqual([
      { tenant: 'forger', writer: 'proxy' },
    ]);
    expect(await search('quorate.writer:forged', asClient('proxy', 'forger|prod'))).toEqual([]);
  });

  test("a service name cannot add a service to another tenant's index", async () => {
    await sendSpans(node.url, [createSpan('named', '\u0001victim\u0001pay')], asClient('legacy'));
    expect(await listServices(asClient('proxy', 'victim'))).toEqual([]);
    expect(await listServices(asClient('legacy'))).toContain('\u0001victim\u0001pay');
  });

  test('exporting a stored span again replaces its tenant and writer', async () => {
    const response = await fetch(`${node.url}/v1/traces`, {
      method: 'POST',
      headers: { ...asClient('proxy', 'copy'), 'content-type': 'application/x-protobuf' },
      body: await readTrace('shared', asClient('prod')),
    });
    expect(response.status).toBe(200);
    expect(await listProvenance('shared', asClient('proxy', 'copy'))).toEqual([{ tenant: 'copy', writer: 'proxy' }]);
  });

  test('the first copy of a span determines its writer, and a copy in another tenant is another span', async () => {
    const spans = [createSpan('resent', 'pay')];
    for (const headers of [asClient('prod'), asClient('a-prod'), asClient('both', 'staging')])
      await sendSpans(node.url, spans, headers);
    expect(await listProvenance('resent', asClient('prod'))).toEqual([{ tenant: 'prod', writer: 'prod' }]);
    expect(await listProvenance('resent', asClient('both'))).toHaveLength(2);
  });

  test('spans of a service that the client may not write are rejected individually', async () => {
    const body = await sendSpans(node.url, [createSpan('cart', 'cart'), createSpan('cart', 'pay')], asClient('cart'));
    expect(JSON.parse(body)).toMatchObject({
      partialSuccess: {
        rejectedSpans: '1',
        errorMessage: expect.stringContaining('span 1: this client may not write'),
      },
    });
    expect(await listServices(asClient('proxy', 'restricted'))).toEqual(['cart']);
  });
});

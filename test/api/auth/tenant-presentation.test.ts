/** How the API presents tenants and writers: the list of a client's tenants, JSON responses, and MCP tools. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { withStrictAccessCheck } from '../../../src/api/auth/strict-tenants.ts';
import { describeTenants } from '../../../src/api/auth/tenant-routes.ts';
import { selectTenants } from '../../../src/api/auth/tenant-access.ts';
import { limits } from '../../../src/common/limits.ts';
import type { Permissions } from '../../../src/config/client-roles.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveSpanId, deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('tenant-presentation', afterAll);
const startMs = getFixtureStartMs(1);
const createSpan = (trace: string, id: string, values = {}): JsonSpan => ({
  trace,
  id,
  values,
  startNs: toNs(startMs),
  endNs: toNs(startMs + 1),
});
const roles = ['read', 'write'];
const tokens = [
  // A token that lists no tenants belongs to the default tenant.
  createTokenEntry('legacy', roles),
  createTokenEntry('shop', roles, { tenants: ['prod'] }),
  createTokenEntry('both', roles, { tenants: ['staging', 'prod'] }),
  createTokenEntry('proxy', roles, { tenants: ['*'] }),
];
const traceId = deriveTraceId('order');
let auth: string;
let node: TestNode;

const post = (path: string, body: object, headers: Record<string, string>): Promise<Response> =>
  fetch(node.url + path, {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
type Resources = Record<string, Record<string, unknown>[]>;
async function listProvenance(path: string, headers: Record<string, string>): Promise<unknown[]> {
  const resources = Object.values(await getJson<Resources>(node.url + path, {}, headers)).flat();
  return resources.map(({ quorateTenant, quorateWriter }) => [quorateTenant, quorateWriter]);
}

beforeAll(async () => {
  auth = writeAuthFile(join(directory, 'auth.json'), { tokens });
  node = await TestNode.start({ auth, logs: 'all' });
  await sendSpans(node.url, [createSpan('order', 'pay', { 'quorate.writer': 'forged' })], asClient('shop'));
  await sendSpans(node.url, [createSpan('order', 'old')], asClient('legacy'));
  const logRecords = [{ traceId, spanId: deriveSpanId('pay'), timeUnixNano: String(toNs(startMs)) }];
  expect((await post('/v1/logs', { resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, asClient('shop'))).status).toBe(
    200,
  );
});
afterAll(() => node.stop());

describe('GET /api/v1/tenants', () => {
  // Each case has a client, its X-Scope-OrgID header, and the expected response.
  const cases = [
    ['legacy', 'default', { tenants: ['default'], canSelectAny: false, selected: ['default'] }],
    ['shop', undefined, { tenants: ['prod'], canSelectAny: false, selected: ['prod'] }],
    ['both', undefined, { tenants: ['prod', 'staging'], canSelectAny: false, selected: ['prod', 'staging'] }],
    ['both', 'staging', { tenants: ['prod', 'staging'], canSelectAny: false, selected: ['staging'] }],
    ['proxy', undefined, { tenants: [], canSelectAny: true, selected: ['*'] }],
    ['proxy', 'new', { tenants: [], canSelectAny: true, selected: ['new'] }],
  ] as const;

  const servers = ['a node', 'a gateway', 'a gateway with --auth', 'a gateway with cells'];

  test.each(servers)("%s lists the client's allowed and selected tenants", async (server) => {
    const cells = join(directory, 'cells.json');
    writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [node.url] }] }));
    const gateway =
      server === 'a node'
        ? null
        : await TestGateway.start({
            ...(server.endsWith('cells') ? { cells } : { members: [node.url] }),
            auth: server.endsWith('--auth') ? auth : null,
          });
    onTestFinished(() => gateway?.stop());
    const url = `${(gateway ?? node).url}/api/v1/tenants`;
    for (const [client, header, expected] of cases)
      expect(await getJson(url, {}, asClient(client, header)), client).toEqual({
        ...expected,
        client: { id: expect.stringMatching(/^[\da-f]{32}$/), name: client, isAnonymous: false },
      });
    expect((await fetch(url, { headers: asClient('shop', 'staging') })).status).toBe(403);
  });

  test.each([
    ['no headers', {}],
    ['a strict selection', { 'x-scope-orgid': 'prod|staging', 'quorate-strict-tenants': '1' }],
  ])('lists the tenants of a user who cannot read them together, given %s', async (_, headers) => {
    const grants: Permissions[] = [
      { roles: new Set(['read']), services: new Set(['cart']), tenants: new Set(['prod']) },
      { roles: new Set(['read']), services: null, tenants: new Set(['staging']) },
    ];
    const user = { name: 'ada', services: null, quota: null };
    const authorizer = withStrictAccessCheck({
      authorize: (metadata) => selectTenants(user, grants, 'read', metadata),
    });
    const request = { headers, rawHeaders: [], socket: undefined };
    expect(() => authorizer.authorize(request, 'read')).toThrow('different services');
    const principal = await authorizer.authorize({ ...request, readsNoSpans: true }, 'read');
    expect(describeTenants(principal, false)).toEqual({
      tenants: ['prod', 'staging'],
      canSelectAny: false,
      selected: [],
    });
  });
});

describe.each([
  ['/v1/traces', `/api/v1/traces/${traceId}`],
  ['/v1/logs', `/api/v1/traces/${traceId}/logs`],
])('the JSON of data sent to %s', (exportPath, path) => {
  test('names the tenant and writer', async () => {
    expect(await listProvenance(path, asClient('shop'))).toEqual([['prod', 'shop']]);
  });

  test('can be exported again without a warning, and cannot set the tenant or writer', async () => {
    const body = await getJson<object>(node.url + path, {}, asClient('shop'));
    const response = await post(exportPath, body, asClient('both', 'staging'));
    expect([response.status, await response.json()]).toEqual([200, {}]);
    expect(await listProvenance(path, asClient('both', 'staging'))).toEqual([['staging', 'both']]);
  });
});

test('JSON omits the default tenant', async () => {
  expect(await listProvenance(`/api/v1/traces/${traceId}`, asClient('legacy'))).toEqual([[undefined, 'legacy']]);
});

test('a large trace, which a worker thread encodes, names its tenant and writer only in the native API', async () => {
  const values = { text: 'x'.repeat(limits.jsonInlineBytesMax / 16) };
  const spans = Array.from({ length: 17 }, (_, index) => createSpan('large', `span ${index}`, values));
  await sendSpans(node.url, spans, asClient('shop'));
  expect(await listProvenance(`/api/v1/traces/${deriveTraceId('large')}`, asClient('shop'))).toContainEqual([
    'prod',
    'shop',
  ]);
  const response = await fetch(`${node.url}/tempo/api/traces/${deriveTraceId('large')}`, { headers: asClient('shop') });
  expect([response.status, /quorate[TW]/.test(await response.text())]).toEqual([200, false]);
});

test.each([
  '/tempo/api/traces',
  '/tempo/api/v2/traces',
  '/jaeger/api/traces',
  '/jaeger/api/v3/traces',
  '/zipkin/api/v2/trace',
])('%s adds no fields that a strict parser would reject', async (path) => {
  const response = await fetch(`${node.url}${path}/${traceId}`, { headers: asClient('shop') });
  expect(response.status).toBe(200);
  expect(await response.text()).not.toMatch(/quorate[TW]|"tenant"|"writer"|"prod"/);
});

test.each([{}, { spanId: deriveSpanId('pay') }])('the MCP tool read_trace names the writer with %j', async (args) => {
  const client = new Client({ name: 'test', version: '1' });
  const requestInit = { headers: asClient('shop') };
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`), { requestInit }));
  onTestFinished(() => client.close());
  const { content } = await client.callTool({ name: 'read_trace', arguments: { traceId, ...args } });
  expect(content).toMatchObject([{ text: expect.stringMatching(/^ *Written by "shop" in tenant "prod"$/m) as string }]);
});

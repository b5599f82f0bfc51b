/** A gateway fails a tenant's request whenever the nodes would apply it to other tenants than the client's. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { GatewayConfig } from '../../src/config/gateway-flags.ts';
import { strictTenantsHeader, tenantHeader } from '../../src/common/tenants.ts';
import { TestNode } from '../api/test-node.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../support/certificates.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { asClient } from '../support/tenants.ts';
import { FakeMember } from './fake-members.ts';
import { TestGateway } from './test-gateway.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-strict-tenants-'));
const authority = await TestAuthority.create();
const random = new SeededRandom(9);
const roles = ['read', 'write'];
const auth = writeAuthFile(join(directory, 'auth.json'), {
  tokens: [
    createTokenEntry('legacy', roles),
    createTokenEntry('prod', roles, { tenants: ['prod'] }),
    createTokenEntry('admin', ['admin'], { tenants: ['prod'] }),
    createTokenEntry('proxy', roles, { tenants: ['*'] }),
  ],
  certificates: [
    { name: 'old', san: 'old', roles },
    { name: 'shop', san: 'shop', roles, tenants: ['prod'] },
    { name: 'cart', san: 'cart', roles, tenants: ['prod'], writes: ['no-such-service'] },
  ],
});
const [ok, permissionDenied, unavailable] = [0, 7, 14];
let node: TestNode;

beforeAll(async () => {
  writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
  trustAuthorities(authority);
  node = await TestNode.start({ auth });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

async function startGateway(config: Partial<GatewayConfig>): Promise<TestGateway> {
  const gateway = await TestGateway.start({ auth, ...config });
  onTestFinished(() => gateway.stop());
  return gateway;
}

const exportSpan = (url: string, headers: Record<string, string>): Promise<Response> =>
  fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/x-protobuf' },
    body: new Uint8Array(createSmallExport(random, { spans: 1 }).body),
  });

test.each([
  { client: 'shop', header: null, token: 'proxy', code: ok, storedIn: ['prod'] },
  { client: 'shop', header: 'staging', token: 'proxy', code: permissionDenied, storedIn: [] },
  { client: 'old', header: 'prod', token: 'proxy', code: ok, storedIn: ['default'] },
  { client: 'cart', header: null, token: 'proxy', code: ok, storedIn: [] },
  { client: 'shop', header: null, token: 'legacy', code: unavailable, storedIn: [] },
  { client: 'old', header: null, token: 'prod', code: unavailable, storedIn: [] },
])(
  'certificate $client with header $header and gateway token $token writes to $storedIn',
  async ({ client, header, token, code, storedIn }) => {
    const gateway = await startGateway({
      members: [node.url],
      tls: { directory, mode: 'require', clientCertificates: 'optional' },
      nodeCredentials: { token: deriveTestToken(token), ca: null, certificate: null },
    });
    const grpc = new GrpcClient(gateway.grpcAddress, { keyPair: await authority.issueClientCertificate(client) });
    const { body, traceId } = createSmallExport(random, { spans: 1 });
    const headers = header === null ? {} : { [tenantHeader]: header };
    expect(await grpc.export(body, { headers })).toMatchObject({ code });
    const services = await grpc.call('/jaeger.api_v3.QueryService/GetServices', Buffer.alloc(0), { headers });
    expect(services.code).toBe(code === ok && header === null ? ok : permissionDenied);
    grpc.close();
    const found: string[] = [];
    for (const tenant of ['default', 'prod', 'staging'])
      if ((await fetch(`${node.url}/api/v1/traces/${traceId}`, { headers: asClient('proxy', tenant) })).ok)
        found.push(tenant);
    expect(found).toEqual(storedIn);
  },
);

test('nodes without tenants serve only the default tenant', async () => {
  const plainNode = await TestNode.start();
  onTestFinished(() => plainNode.stop());
  const { url } = await startGateway({ members: [plainNode.url] });
  for (const [client, status] of [
    ['legacy', 200],
    ['prod', 403],
  ] as const) {
    expect((await exportSpan(url, asClient(client))).status).toBe(status);
    expect((await fetch(`${url}/api/v1/traces`, { headers: asClient(client) })).status).toBe(status);
  }
});

test('every request that an administrative operation sends to the cells names the tenant', async () => {
  const members = await Promise.all(['a', 'b'].map((id) => FakeMember.start(id)));
  const selections: unknown[] = [];
  for (const member of members) {
    onTestFinished(() => member.stop());
    member.onRequest = ({ headers }, response) => {
      selections.push([headers[tenantHeader], headers[strictTenantsHeader]]);
      response.writeHead(409, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ error: { code: 'conflict', message: 'rejected by the test' } }));
    };
  }
  const cells = join(directory, 'admin-cells.json');
  const cellList = members.map(({ id, url }) => ({ name: id, state: 'write', urls: [url] }));
  writeFileSync(cells, JSON.stringify({ cells: cellList }));
  const traceId = 'a'.repeat(32);
  for (const config of [{ members: cellList[0]?.urls ?? [] }, { cells }]) {
    const { url } = await startGateway(config);
    for (const [method, path, body] of [
      ['GET', 'cluster/holds'],
      ['POST', 'cluster/holds', { traceId, ticket: 'case 12' }],
      ['DELETE', `cluster/holds/${traceId}`],
      ['GET', `cluster/proofs/${traceId}`],
      ['GET', 'deletions'],
      ['POST', 'deletions/found', { where: `trace:${traceId}` }],
    ] as const) {
      selections.length = 0;
      const headers = { ...asClient('admin'), ...(body && { 'content-type': 'application/json' }) };
      await (await fetch(`${url}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) })).text();
      expect(new Set(selections.map(String)), `${method} ${path}`).toEqual(new Set(['prod,1']));
    }
  }
});

/** A gateway and a node that share an `--auth` file, with TLS on every connection. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../support/certificates.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TestGateway } from './test-gateway.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-auth-and-tls-'));
const authority = await TestAuthority.create();
const random = new SeededRandom(3);
let node: TestNode;
let gateway: TestGateway;

beforeAll(async () => {
  writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
  trustAuthorities(authority);
  const auth = writeAuthFile(join(directory, 'auth.json'), {
    tokens: [
      createTokenEntry('shop', ['write']),
      createTokenEntry('viewer', ['read'], { services: ['other'] }),
      createTokenEntry('gateway', ['write', 'read', 'metrics']),
    ],
    certificates: [{ name: 'cart', san: 'cart', roles: ['write'] }],
  });
  const tls = { directory, mode: 'require', clientCertificates: 'optional' } as const;
  node = await TestNode.start({ auth, tls });
  const nodeCredentials = { token: deriveTestToken('gateway'), ca: authority.certificate, certificate: null };
  gateway = await TestGateway.start({ members: [node.url], auth, tls, nodeCredentials });
});
afterAll(async () => {
  await gateway.stop();
  await node.stop();
  rmSync(directory, { recursive: true });
});

const getAuthHeaders = (name: string): Record<string, string> =>
  name === '' ? {} : { authorization: `Bearer ${deriveTestToken(name)}` };

test.each([
  ['', 401],
  ['viewer', 403],
  ['shop', 200],
])('an export by client "%s" returns %i', async (name, status) => {
  const headers = { ...getAuthHeaders(name), 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(createSmallExport(random, { spans: 1 }).body);
  expect((await fetch(`${gateway.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(status);
});

test('the node identifies the client by its forwarded token', async () => {
  const response = await fetch(`${node.url}/metrics`, { headers: getAuthHeaders('gateway') });
  expect(await response.text()).toMatch(/quorate_client_received_bytes_total\{name="shop"\} [1-9]/);
});

test("a client restricted to one service cannot read other services' spans", async () => {
  const { body, traceId } = createSmallExport(random, { spans: 1 });
  const client = new GrpcClient(gateway.grpcAddress, { keyPair: await authority.issueClientCertificate('unknown') });
  expect(await client.export(body, { headers: getAuthHeaders('shop') })).toMatchObject({ code: 0 });
  client.close();
  const getLookupStatus = async (name: string): Promise<number> =>
    (await fetch(`${gateway.url}/api/v1/traces/${traceId}`, { headers: getAuthHeaders(name) })).status;
  expect([await getLookupStatus('viewer'), await getLookupStatus('gateway'), await getLookupStatus('')]).toEqual([
    404, 200, 401,
  ]);
});

test('the gateway exports on behalf of a client that authenticates with a certificate', async () => {
  const client = new GrpcClient(gateway.grpcAddress, { keyPair: await authority.issueClientCertificate('cart') });
  expect(await client.export(createSmallExport(random, { spans: 1 }).body)).toMatchObject({ code: 0, message: '' });
  client.close();
});

/** Users sign in with OIDC at a gateway, and the node behind it still identifies them. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { importJWK, SignJWT } from 'jose';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { TestNode } from '../api/test-node.ts';
import { audience, IdentityProvider, generateSigningKey, UserAgent } from '../support/identity-provider.ts';
import { eventually } from '../support/quorate-client.ts';
import { type OidcFiles, writeOidcFiles } from '../support/oidc-files.ts';
import { TestGateway } from './test-gateway.ts';

const key = generateSigningKey();
let provider: IdentityProvider;
let files: OidcFiles;
let audit: string;
let node: TestNode;
let gateway: TestGateway;

beforeAll(async () => {
  const port = await allocatePort();
  const url = `http://127.0.0.1:${port}`;
  provider = await IdentityProvider.start({ redirectUris: [`${url}/sign-in/callback`], keys: [key] });
  files = writeOidcFiles(url, provider.url);
  audit = join(files.directory, 'audit.log');
  const { auth, oidc } = files;
  node = await TestNode.start({ auth, oidc, audit });
  gateway = await TestGateway.start({ auth, oidc, members: [node.url], http: { host: '127.0.0.1', port } });
});
afterAll(async () => {
  await gateway.stop();
  await node.stop();
  await provider.stop();
  rmSync(files.directory, { recursive: true });
});

/** Waits for the node's audit line for the request. */
const findAuditLine = (request: string): Promise<unknown> =>
  eventually(request, async () => {
    const lines = readFileSync(audit, 'utf8').split('\n');
    const line = lines.find((candidate) => candidate.includes(JSON.stringify(request)));
    return line !== undefined && (JSON.parse(line) as unknown);
  });
const expectedAudit = { audit: 'read', client: 'ben@example.com', status: 200 };

test("the node's audit log names a user who signed in at the gateway", async () => {
  const visitor = new UserAgent('ben');
  expect((await visitor.followRedirects(`${gateway.url}/sign-in`)).url).toBe(`${gateway.url}/ui/`);
  expect((await visitor.request(`${gateway.url}/api/v1/services`)).status).toBe(200);
  expect(await findAuditLine('GET /api/v1/services')).toMatchObject({ ...expectedAudit, issuer: provider.url });

  const toolCall = { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name: 'list_services', arguments: {} } };
  const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
  const response = await visitor.request(`${gateway.url}/mcp`, {
    method: 'POST',
    headers,
    body: JSON.stringify(toolCall),
  });
  expect(response.status).toBe(200);
  expect(await findAuditLine('POST /mcp')).toMatchObject(expectedAudit);
});

test("accepts a user's token forwarded by Grafana", async () => {
  const claims = { email: 'ben@example.com', groups: ['shop'], sub: 'ben', aud: audience, iss: provider.url };
  const token = await new SignJWT(claims)
    .setProtectedHeader({ alg: 'ES256', kid: String(key['kid']) })
    .setExpirationTime('1h')
    .sign(await importJWK(key as never, 'ES256'));
  const headers = { authorization: `Bearer ${token}` };
  expect((await fetch(`${gateway.url}/tempo/api/search`, { headers })).status).toBe(200);
  expect(await findAuditLine('GET /tempo/api/search')).toMatchObject(expectedAudit);
});

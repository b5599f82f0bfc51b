/** Sign-in against mock OIDC providers that differ in their discovery metadata and in how they report errors. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { allocatePort } from '../../../../src/cli/dev/local-ports.ts';
import { silentLogger } from '../../../../src/common/logger.ts';
import { generateSigningKey, UserAgent } from '../../../support/identity-provider.ts';
import { writeOidcFiles } from '../../../support/oidc-files.ts';
import { TestNode } from '../../test-node.ts';

interface Variant {
  /** Overrides fields of the provider's discovery document. */
  readonly metadata?: (url: string) => object;
  /** Extra settings for the node's `--oidc` file. */
  readonly settings?: object;
  readonly tokenError?: readonly [status: number, headers: Record<string, string>, body: object];
}

/**
 * Starts a node and a provider whose token endpoint rejects everything. `requests` holds the last request to each path.
 */
async function start({ metadata = () => ({}), settings, tokenError }: Variant) {
  const requests = new Map<string, { readonly authorization: string; readonly form: URLSearchParams }>();
  const { d: _, ...publicKey } = generateSigningKey();
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      const { url: path = '', headers } = request;
      requests.set(path, { authorization: headers.authorization ?? '', form: new URLSearchParams(body) });
      const [status, extraHeaders, json] =
        path === '/token' ? (tokenError ?? [400, {}, { error: 'access_denied' }]) : [200, {}, documents[path]];
      return response
        .writeHead(status, { 'content-type': 'application/json', ...extraHeaders })
        .end(JSON.stringify(json));
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const endpoints = {
    authorization_endpoint: `${issuer}/authorize`,
    token_endpoint: `${issuer}/token`,
    device_authorization_endpoint: `${issuer}/device`,
    jwks_uri: `${issuer}/keys`,
  };
  const documents: Record<string, object> = {
    '/.well-known/openid-configuration': { issuer, ...endpoints, ...metadata(issuer) },
    '/keys': { keys: [publicKey] },
    '/device': { device_code: 'd', user_code: 'u', verification_uri: issuer, expires_in: 600, interval: 0.01 },
  };
  const port = await allocatePort();
  const url = `http://127.0.0.1:${port}`;
  const secrets = writeOidcFiles(url, issuer);
  const clientSecretFile = join(secrets.directory, 'secret');
  writeFileSync(clientSecretFile, 'swordfish\n');
  const { auth, oidc, directory } = writeOidcFiles(url, issuer, { clientSecretFile, ...settings });
  const logLines: string[] = [];
  const record = (fields: object, message: string) => logLines.push(`${message} ${JSON.stringify(fields)}`);
  const logger = { ...silentLogger, info: record, warn: record };
  const node = await TestNode.start({ auth, oidc, http: { host: '127.0.0.1', port } }, undefined, logger);
  onTestFinished(async () => {
    await node.stop();
    server.close().closeAllConnections();
    for (const path of [directory, secrets.directory]) rmSync(path, { recursive: true });
  });
  return { url, issuer, requests, logLines };
}

/** Returns the page that the callback shows. */
async function signIn(url: string): Promise<string> {
  const browser = new UserAgent('ada');
  const state = new URL((await browser.request(`${url}/sign-in`)).headers.get('location') ?? '').searchParams.get(
    'state',
  );
  return (await browser.request(`${url}/sign-in/callback?code=c&state=${state}`)).text();
}

const post = async (url: string, body: object = {}): Promise<unknown> =>
  (
    await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })
  ).json();

const [basic, inBody] = ['client_secret_basic', 'client_secret_post'];
test.each([
  { supported: undefined, clientAuth: undefined, expected: inBody },
  { supported: [basic, inBody], clientAuth: undefined, expected: inBody },
  { supported: [basic], clientAuth: undefined, expected: basic },
  { supported: [basic, inBody], clientAuth: basic, expected: basic },
])(
  'if the provider supports $supported and clientAuth is $clientAuth, the client secret is sent as $expected',
  async ({ supported, clientAuth, expected }) => {
    const metadata = () => ({ token_endpoint_auth_methods_supported: supported });
    const { url, requests } = await start({ metadata, settings: { clientAuth } });
    await signIn(url);
    const { authorization, form } = requests.get('/token') ?? {};
    expect([authorization, form?.get('client_secret')]).toEqual(
      expected === basic ? [`Basic ${btoa('quorate:swordfish')}`, null] : ['', 'swordfish'],
    );
  },
);

// Unless `clientAuth` selects a method, the node retries with Basic authentication.
test.each([
  [400, undefined, `Basic ${btoa('quorate:swordfish')}`],
  [401, undefined, `Basic ${btoa('quorate:swordfish')}`],
  [401, inBody, ''],
])(
  'after invalid_client with status %i and clientAuth %s, the last token request has the Authorization header "%s"',
  async (status, clientAuth, authorization) => {
    const { url, requests } = await start({
      settings: { clientAuth },
      tokenError: [status, {}, { error: 'invalid_client' }],
    });
    await signIn(url);
    expect(requests.get('/token')?.authorization).toBe(authorization);
  },
);

test.each<[string, NonNullable<Variant['tokenError']>]>([
  ['invalid_grant', [400, {}, { error: 'invalid_grant' }]],
  ['account is locked', [400, {}, { error: 'access_denied', error_description: 'account is locked' }]],
  ['clientAuth', [401, { 'www-authenticate': 'Basic realm="idp"' }, { error: 'invalid_client' }]],
  ['returned 502', [502, {}, {}]],
])('a failed token request shows the cause: %s', async (cause, tokenError) => {
  expect(await signIn((await start({ tokenError })).url)).toContain(cause);
});

test('logs at startup that the provider was reached', async () => {
  const { issuer, logLines } = await start({});
  await expect.poll(() => logLines.find((line) => line.includes('discovery succeeded'))).toContain(issuer);
});

test.each(['invalid_client', 'unauthorized_client'])(
  'logs %s with a hint about the client secret, in the browser flow and the device flow',
  async (error) => {
    const { url, logLines } = await start({ tokenError: [401, {}, { error, error_description: 'wrong credentials' }] });
    expect(await signIn(url)).toContain('ask your administrator');
    await post(`${url}/sign-in/device/session`, (await post(`${url}/sign-in/device`)) as object);
    const failure = expect.stringMatching(/wrong credentials.*clientSecretFile/);
    expect(logLines.filter((line) => line.includes('sign-in failed'))).toEqual([failure, failure]);
  },
);

test('the device flow sends a PKCE challenge and its verifier', async () => {
  const { url, requests } = await start({});
  await post(`${url}/sign-in/device/session`, (await post(`${url}/sign-in/device`)) as object);
  const verifier = requests.get('/token')?.form.get('code_verifier') ?? '';
  expect(requests.get('/device')?.form.get('code_challenge')).toBe(
    createHash('sha256').update(verifier).digest('base64url'),
  );
});

test('an issuer mismatch names the issuer that the provider reports', async () => {
  const { url, issuer } = await start({ metadata: (address) => ({ issuer: `${address}/main/` }) });
  expect(JSON.stringify(await post(`${url}/sign-in/device`))).toContain(`${issuer}/main/`);
});

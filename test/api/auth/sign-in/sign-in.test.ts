/** OIDC authentication of users and machine clients, against a real identity provider that runs on loopback. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { importJWK, type JWTPayload, SignJWT, UnsecuredJWT } from 'jose';
import type { JWK } from 'oidc-provider';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { allocatePort } from '../../../../src/cli/dev/local-ports.ts';
import { limits } from '../../../../src/common/limits.ts';
import { GrpcClient } from '../../../support/grpc-client.ts';
import { audience, IdentityProvider, generateSigningKey, UserAgent } from '../../../support/identity-provider.ts';
import { eventually } from '../../../support/quorate-client.ts';
import { deriveTestToken } from '../../../support/secrets.ts';
import { type OidcFiles, writeOidcFiles } from '../../../support/oidc-files.ts';
import { TestNode } from '../../test-node.ts';

const issuerKey = generateSigningKey();
let provider: IdentityProvider;
let node: TestNode;
let files: OidcFiles;
let audit: string;

beforeAll(async () => {
  const port = await allocatePort();
  const url = `http://127.0.0.1:${port}`;
  provider = await IdentityProvider.start({ redirectUris: [`${url}/sign-in/callback`], keys: [issuerKey] });
  files = writeOidcFiles(url, provider.url);
  audit = join(files.directory, 'audit.log');
  node = await TestNode.start({ auth: files.auth, oidc: files.oidc, audit, http: { host: '127.0.0.1', port } });
});
afterAll(async () => {
  await node.stop();
  await provider.stop();
  rmSync(files.directory, { recursive: true });
});

const getCluster = (headers: Record<string, string>): Promise<Response> =>
  fetch(`${node.url}/api/v1/cluster`, { headers });
const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });
const readErrorMessage = async (response: Response): Promise<string> =>
  ((await response.json()) as { error: { message: string } }).error.message;

/** Waits for the first audit line that contains `text`. */
async function findAuditLine(text: string): Promise<unknown> {
  const read = async (): Promise<string | undefined> =>
    readFileSync(audit, 'utf8')
      .split('\n')
      .find((line) => line.includes(text));
  return JSON.parse(await eventually(text, read)) as unknown;
}

/** Completes the browser sign-in flow as `user`. */
async function signIn(
  user: string,
  query = '',
): Promise<{ readonly browser: UserAgent; readonly url: string; readonly response: Response }> {
  const browser = new UserAgent(user);
  return { browser, ...(await browser.followRedirects(`${node.url}/sign-in${query}`)) };
}

describe('a user with a browser', () => {
  test('signs in, returns to the original view, and gets the roles of their group', async () => {
    const { browser, url } = await signIn('ada', `?to=${encodeURIComponent('traces?q=error')}`);
    expect(url).toBe(`${node.url}/ui/traces?q=error`);
    expect((await browser.request(`${node.url}/api/v1/cluster`)).status).toBe(200);
    const session = await (await browser.request(`${node.url}/sign-in/session`)).json();
    expect(session).toMatchObject({ person: { name: 'ada@example.com', roles: ['read', 'admin'] } });
  });

  test('without a role sees which claim is missing, and can switch accounts', async () => {
    const { browser, response } = await signIn('eva');
    const html = await response.text();
    expect([response.status, html]).toEqual([403, expect.stringContaining('has no &#34;groups&#34; claim')]);
    expect(html).toContain('&#34;scopes&#34; in the --oidc file');
    expect(html).toContain('Ask your administrator for access');
    const [, link = ''] = /href="([^"]+)"/.exec(html) ?? [];
    const { url } = await browser.followRedirects(link.replaceAll('&#38;', '&'), (location) =>
      location.startsWith(provider.url),
    );
    expect(new URL(url).searchParams.get('prompt')).toBe('login');
    expect(await findAuditLine('eva@example.com')).toMatchObject({
      audit: 'refused',
      issuer: provider.url,
      status: 403,
    });
  });

  test('signs out of Quorate, and separately of the provider', async () => {
    const { browser } = await signIn('ada');
    const { signOutAt } = (await (await browser.request(`${node.url}/sign-in/session`)).json()) as {
      signOutAt: string;
    };
    expect(signOutAt).toBe(`${provider.url}/session/end?client_id=quorate`);
    expect((await browser.request(`${node.url}/sign-out`, { method: 'POST' })).status).toBe(204);
    expect((await browser.request(`${node.url}/api/v1/cluster`)).status).toBe(401);
    for (const kind of ['sign-in', 'sign-out'])
      expect(await findAuditLine(`"${kind}"`)).toMatchObject({
        audit: kind,
        client: 'ada@example.com',
        issuer: provider.url,
      });

    // The user stays signed in at the provider until they sign out there too.
    const followSignIn = async (): Promise<string> =>
      (
        await browser.followRedirects(
          `${node.url}/sign-in`,
          (location) => location.includes('/login/') || location.includes('/ui/'),
        )
      ).url;
    expect(await followSignIn()).toBe(`${node.url}/ui/`);
    await browser.submitForms(signOutAt);
    expect(await followSignIn()).toContain(`${provider.url}/login/`);
  });
});

test('a machine client exports spans with an access token, over HTTP and gRPC', async () => {
  const headers = bearer(await provider.fetchClientToken());
  const exportResponse = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/x-protobuf' },
    body: new Uint8Array(0),
  });
  expect(exportResponse.status).toBe(200);
  const client = new GrpcClient(node.grpcAddress);
  expect(await client.export(Buffer.alloc(0), { headers })).toMatchObject({ code: 0 });
  client.close();
  const readResponse = await getCluster(headers);
  expect([readResponse.status, await readErrorMessage(readResponse)]).toEqual([
    403,
    expect.stringContaining('collector has write'),
  ]);
});

describe('an invalid token', () => {
  const hourS = 3_600;
  const nowS = (): number => Math.floor(Date.now() / 1_000);
  /** Signs a token that is valid except for `overrides`. */
  const signToken = async (overrides: JWTPayload, key: JWK = issuerKey): Promise<string> =>
    new SignJWT({ iss: provider.url, aud: audience, sub: 'collector', exp: nowS() + hourS, ...overrides })
      .setProtectedHeader({ alg: 'ES256', kid: String(issuerKey['kid']) })
      .sign(await importJWK(key as never, 'ES256'));

  test('is rejected with the reason', async () => {
    // 403, not 401: the token is authenticated, but has only the write role.
    expect((await getCluster(bearer(await signToken({})))).status).toBe(403);
    const unlistedResponse = await getCluster(bearer(await signToken({ sub: 'guest', groups: ['visitors'] })));
    expect(await readErrorMessage(unlistedResponse)).toContain('ask your administrator for access');
    // This provider is running, so its token would verify if the node wrongly fetched keys from an unknown issuer.
    const unknownProvider = await IdentityProvider.start();
    onTestFinished(() => unknownProvider.stop());
    const claims = { iss: provider.url, aud: audience, sub: 'collector', exp: nowS() + hourS };
    const invalidTokens: readonly (readonly [reason: string, token: string])[] = [
      ['has the wrong audience', await provider.fetchClientToken('collector', 'https://other.example')],
      [`unknown issuer "${unknownProvider.url}"`, await unknownProvider.fetchClientToken()],
      ['is invalid (signature verification failed)', await signToken({}, generateSigningKey())],
      ['has expired', await signToken({ exp: nowS() - hourS })],
      ['missing required "exp" claim', await signToken({ exp: undefined } as never)],
      ['is invalid', new UnsecuredJWT(claims).encode()],
      [
        'is invalid',
        await new SignJWT(claims).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.from(String(issuerKey['x']))),
      ],
      ['malformed token', 'eyJhbGciOiJub25lIn0.e30x.x'],
      ['the session has ended', 'a.b.c.d.e'],
    ];
    for (const [reason, token] of invalidTokens) {
      const response = await getCluster(bearer(token));
      expect([reason, response.status, await readErrorMessage(response)]).toEqual([
        reason,
        401,
        expect.stringContaining(reason),
      ]);
    }
  });
});

test('an authorization code works only once, and only in the browser that requested it', async () => {
  const browser = new UserAgent('ada');
  const { url } = await browser.followRedirects(`${node.url}/sign-in`, (location) =>
    location.includes('/sign-in/callback'),
  );
  const originalHeaders = { cookie: browser.cookie };
  const otherBrowser = await fetch(url, { redirect: 'manual' });
  expect([otherBrowser.status, await otherBrowser.text()]).toEqual([
    400,
    expect.stringContaining('was not started in this browser'),
  ]);
  const statuses = [];
  for (let n = 0; n < 2; n += 1) {
    const response = await fetch(url, { redirect: 'manual', headers: originalHeaders });
    statuses.push([response.status, response.headers.getSetCookie().some((line) => /session=./.test(line))]);
  }
  expect(statuses).toEqual([
    [303, true],
    [400, false],
  ]);
});

test('abandoned sign-ins do not accumulate cookies, and parallel ones all succeed', async () => {
  const browser = new UserAgent('ada');
  const startSignIn = async (): Promise<string> =>
    (await browser.followRedirects(`${node.url}/sign-in`, (location) => location.startsWith(provider.url))).url;
  for (const providerUrl of [await startSignIn(), await startSignIn(), await startSignIn()])
    expect((await browser.followRedirects(providerUrl)).url).toBe(`${node.url}/ui/`);
  for (const length of [1_400, 9_000])
    for (let n = 0; n < 40; n += 1) await browser.request(`${node.url}/sign-in?to=traces?q=${'x'.repeat(length)}`);
  expect([...browser.cookies.keys()].filter((name) => name.includes('sign-in')).length).toBeLessThanOrEqual(6);
  expect(Math.max(...[...browser.cookies.values()].map(({ length }) => length))).toBeLessThan(4_000);
  expect((await browser.followRedirects(`${node.url}/sign-in`)).url).toBe(`${node.url}/ui/`);
});

test.each(['/mcp', '/tempo/api/mcp'])('a client of %s discovers the provider from the 401 response', async (path) => {
  const rejected = await fetch(node.url + path, { method: 'POST' });
  const [, address = ''] =
    /^Bearer resource_metadata="(.*)"$/.exec(rejected.headers.get('www-authenticate') ?? '') ?? [];
  expect(address).toBe(`${node.url}/.well-known/oauth-protected-resource${path}`);
  expect(await (await fetch(address)).json()).toMatchObject({
    resource: node.url + path,
    authorization_servers: [provider.url],
  });
  expect((await getCluster({})).headers.get('www-authenticate')).toBe('Bearer');
});

test('an access token that lists 600 groups is accepted', async () => {
  const groups = ['sre', ...Array.from({ length: 600 }, (_, n) => `group-${n}-${'x'.repeat(40)}`)];
  const token = await new SignJWT({ iss: provider.url, aud: audience, sub: 'max', groups })
    .setProtectedHeader({ alg: 'ES256', kid: String(issuerKey.kid) })
    .setExpirationTime('1h')
    .sign(await importJWK(issuerKey as never, 'ES256'));
  expect((await getCluster(bearer(token))).status).toBe(200);
});

test('never redirects outside the web UI after sign-in', async () => {
  // The test only inspects the final URL, and does not request it.
  const isFinalUrl = (location: string): boolean =>
    !location.startsWith(provider.url) && !location.startsWith(`${node.url}/sign-in`);
  for (const target of [
    'https://evil.example/ui/',
    '//evil.example',
    '/\\evil.example',
    '../../x',
    'javascript:alert(1)',
    '\t//evil.example',
  ]) {
    const { url } = await new UserAgent('ada').followRedirects(
      `${node.url}/sign-in?to=${encodeURIComponent(target)}`,
      isFinalUrl,
    );
    expect([target, url.startsWith(`${node.url}/ui/`)]).toEqual([target, true]);
  }
});

test('a page from another origin cannot use the session cookie or sign the user out', async () => {
  const { browser } = await signIn('ada');
  const { cookie } = browser;
  expect((await getCluster({ cookie, 'sec-fetch-site': 'same-origin' })).status).toBe(200);
  // The last case is another port on the same host, to which browsers send the same cookies.
  for (const pageHeaders of [
    { origin: 'https://shop.example' },
    { 'sec-fetch-site': 'same-site' },
    { origin: 'http://127.0.0.1:1' },
  ])
    expect((await getCluster({ cookie, ...pageHeaders })).status).toBe(401);
  const signOut = await fetch(`${node.url}/sign-out`, {
    method: 'POST',
    headers: { cookie, origin: 'https://evil.example' },
  });
  expect(signOut.status).toBe(403);
});

test('the session cookie is HttpOnly, and stays small for a user in many groups', async () => {
  const browser = new UserAgent('max');
  const { response } = await browser.followRedirects(`${node.url}/sign-in`, (location) => location.includes('/ui/'));
  const [cookie = ''] = response.headers.getSetCookie().filter((line) => line.startsWith('quorate-session='));
  expect(cookie).toContain('; HttpOnly; SameSite=Strict');
  expect(cookie.length).toBeLessThan(1_000);
  expect(cookie).not.toContain('group-');
});

test('the audit log records the user and the issuer', async () => {
  const { browser } = await signIn('ben');
  expect((await browser.request(`${node.url}/api/v1/services`)).status).toBe(200);
  const ben = { client: 'ben@example.com', issuer: provider.url };
  expect(await findAuditLine('/api/v1/services')).toMatchObject({ ...ben, audit: 'read', status: 200 });
});

test('a command-line client signs in through the device flow', async () => {
  const post = async (path: string, body: object = {}): Promise<Response> =>
    fetch(`${node.url}${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
  const authorization = (await (await post('/sign-in/device')).json()) as { device: string; addressWithCode: string };
  const pendingSession = post('/sign-in/device/session', { device: authorization.device });
  await new UserAgent('ada').submitForms(authorization.addressWithCode);
  const { session, name } = (await (await pendingSession).json()) as { session: string; name: string };
  expect(name).toBe('ada@example.com');
  expect((await getCluster(bearer(session))).status).toBe(200);
  expect((await post('/sign-in/device/session', { device: session })).status).toBe(400);
  const statuses = [];
  for (let n = 0; n <= limits.signInsPerMinuteMax; n += 1) statuses.push((await post('/sign-in/device')).status);
  expect(statuses.at(-1)).toBe(429);
});

test('while the provider is down, sessions and static tokens keep working, but new sign-ins fail', async () => {
  const { browser } = await signIn('ada');
  const machineClientHeaders = bearer(await provider.fetchClientToken());
  provider.isDown = true;
  onTestFinished(() => {
    provider.isDown = false;
  });
  expect((await browser.request(`${node.url}/api/v1/cluster`)).status).toBe(200);
  // 403, not 401: the token is authenticated, but has only the write role.
  expect((await getCluster(machineClientHeaders)).status).toBe(403);
  expect((await getCluster(bearer(deriveTestToken('ops')))).status).toBe(200);
  const { response } = await browser.followRedirects(`${node.url}/sign-in`, (location) =>
    location.startsWith(provider.url),
  );
  expect(response.status).toBe(302);
  // A node that starts now has never fetched the issuer's metadata.
  const port = await allocatePort();
  const lateFiles = writeOidcFiles(`http://127.0.0.1:${port}`, provider.url);
  const lateNode = await TestNode.start({
    auth: lateFiles.auth,
    oidc: lateFiles.oidc,
    http: { host: '127.0.0.1', port },
  });
  const signInPage = await fetch(`${lateNode.url}/sign-in`);
  expect([signInPage.status, await signInPage.text()]).toEqual([
    503,
    expect.stringContaining('The identity provider is unavailable'),
  ]);
  const rejected = await fetch(`${lateNode.url}/api/v1/cluster`, { headers: machineClientHeaders });
  expect(rejected.status).toBe(503);
  // All nodes share the session key, so this node accepts a session that the other one created.
  expect((await browser.request(`${lateNode.url}/api/v1/cluster`)).status).toBe(200);
  await lateNode.stop();
  rmSync(lateFiles.directory, { recursive: true });
});

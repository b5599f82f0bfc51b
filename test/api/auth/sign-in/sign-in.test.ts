/** People and programs whom an identity provider knows, at a node. The provider is a real one, on this machine. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { importJWK, type JWTPayload, SignJWT, UnsecuredJWT } from 'jose';
import type { JWK } from 'oidc-provider';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../../src/common/limits.ts';
import { GrpcClient } from '../../../support/grpc-client.ts';
import { audience, IdentityProvider, newKey, Visitor } from '../../../support/identity-provider.ts';
import { eventually } from '../../../support/quorate-client.ts';
import { testToken } from '../../../support/secrets.ts';
import { type Files, freePort, writeFiles } from '../../../support/signed-in.ts';
import { OneNode } from '../../one-node.ts';

const issuerKey = newKey();
let provider: IdentityProvider;
let node: OneNode;
let files: Files;
let audit: string;

beforeAll(async () => {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  provider = await IdentityProvider.start({ redirectUris: [`${url}/sign-in/callback`], keys: [issuerKey] });
  files = writeFiles(url, provider.url);
  audit = join(files.directory, 'audit.log');
  node = await OneNode.start({ auth: files.auth, oidc: files.oidc, audit, http: { host: '127.0.0.1', port } });
});
afterAll(async () => {
  await node.stop();
  await provider.stop();
  rmSync(files.directory, { recursive: true });
});

const cluster = (headers: Record<string, string>): Promise<Response> =>
  fetch(`${node.url}/api/v1/cluster`, { headers });
const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });
const messageOf = async (answer: Response): Promise<string> =>
  ((await answer.json()) as { error: { message: string } }).error.message;

/** The first line of the audit with this text. */
async function lineWith(text: string): Promise<unknown> {
  const read = async (): Promise<string | undefined> =>
    readFileSync(audit, 'utf8')
      .split('\n')
      .find((line) => line.includes(text));
  return JSON.parse(await eventually(text, read)) as unknown;
}

/** Somebody who has signed in. */
async function signedIn(
  user: string,
  to = '',
): Promise<{ readonly visitor: Visitor; readonly url: string; readonly answer: Response }> {
  const visitor = new Visitor(user);
  return { visitor, ...(await visitor.follow(`${node.url}/sign-in${to}`)) };
}

describe('somebody with a browser', () => {
  test('signs in, returns to the same view, and may do what a group allows', async () => {
    const { visitor, url } = await signedIn('ada', `?to=${encodeURIComponent('traces?q=error')}`);
    expect(url).toBe(`${node.url}/ui/traces?q=error`);
    expect((await visitor.ask(`${node.url}/api/v1/cluster`)).status).toBe(200);
    const session = await (await visitor.ask(`${node.url}/sign-in/session`)).json();
    expect(session).toMatchObject({ person: { name: 'ada@example.com', roles: ['read', 'admin'] } });
  });

  test('hears which claim is missing for a role, and can take another account', async () => {
    const { visitor, answer } = await signedIn('eva');
    const page = await answer.text();
    expect([answer.status, page]).toEqual([403, expect.stringContaining('has no claim &#34;groups&#34;')]);
    const [, link = ''] = /href="([^"]+)"/.exec(page) ?? [];
    const { url } = await visitor.follow(link.replaceAll('&#38;', '&'), (at) => at.startsWith(provider.url));
    expect(new URL(url).searchParams.get('prompt')).toBe('login');
    expect(await lineWith('eva@example.com')).toMatchObject({ audit: 'refused', issuer: provider.url, status: 403 });
  });

  test('signs out', async () => {
    const { visitor } = await signedIn('ada');
    const { signOutAt } = (await (await visitor.ask(`${node.url}/sign-in/session`)).json()) as { signOutAt: string };
    expect(signOutAt).toBe(`${provider.url}/session/end?client_id=quorate`);
    expect((await visitor.ask(`${node.url}/sign-out`, { method: 'POST' })).status).toBe(204);
    expect((await visitor.ask(`${node.url}/api/v1/cluster`)).status).toBe(401);
    for (const kind of ['sign-in', 'sign-out'])
      expect(await lineWith(`"${kind}"`)).toMatchObject({
        audit: kind,
        client: 'ada@example.com',
        issuer: provider.url,
      });

    // The provider knows them until they end their login there, too.
    const asked = async (): Promise<string> =>
      (await visitor.follow(`${node.url}/sign-in`, (at) => at.includes('/login/') || at.includes('/ui/'))).url;
    expect(await asked()).toBe(`${node.url}/ui/`);
    await visitor.confirm(signOutAt);
    expect(await asked()).toContain(`${provider.url}/login/`);
  });
});

test('a program sends spans with an access token, over HTTP and gRPC', async () => {
  const headers = bearer(await provider.programToken());
  const sent = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { ...headers, 'content-type': 'application/x-protobuf' },
    body: new Uint8Array(0),
  });
  expect(sent.status).toBe(200);
  const client = new GrpcClient(node.grpcAddress);
  expect(await client.export(Buffer.alloc(0), { headers })).toMatchObject({ code: 0 });
  client.close();
  const read = await cluster(headers);
  expect([read.status, await messageOf(read)]).toEqual([403, expect.stringContaining('collector has write')]);
});

describe('a token that does not count', () => {
  const hourS = 3_600;
  const nowS = (): number => Math.floor(Date.now() / 1_000);
  /** One that the issuer could have signed, but for what `change` says. */
  const signed = async (change: JWTPayload, key: JWK = issuerKey): Promise<string> =>
    new SignJWT({ iss: provider.url, aud: audience, sub: 'collector', exp: nowS() + hourS, ...change })
      .setProtectedHeader({ alg: 'ES256', kid: String(issuerKey['kid']) })
      .sign(await importJWK(key as never, 'ES256'));

  test('is refused, and the answer says why', async () => {
    expect((await cluster(bearer(await signed({})))).status).toBe(403);
    // A node that asked it for its keys would find them.
    const stranger = await IdentityProvider.start();
    onTestFinished(() => stranger.stop());
    const claims = { iss: provider.url, aud: audience, sub: 'collector', exp: nowS() + hourS };
    const wrong: readonly (readonly [why: string, token: string])[] = [
      ['is for another audience', await provider.programToken('collector', 'https://other.example')],
      [`unknown issuer "${stranger.url}"`, await stranger.programToken()],
      ['is refused (signature verification failed)', await signed({}, newKey())],
      ['has expired', await signed({ exp: nowS() - hourS })],
      ['missing required "exp" claim', await signed({ exp: undefined } as never)],
      ['is refused', new UnsecuredJWT(claims).encode()],
      [
        'is refused',
        await new SignJWT(claims).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.from(String(issuerKey['x']))),
      ],
      ['is broken', 'eyJhbGciOiJub25lIn0.e30x.x'],
      ['the session has ended', 'a.b.c.d.e'],
    ];
    for (const [why, token] of wrong) {
      const answer = await cluster(bearer(token));
      expect([why, answer.status, await messageOf(answer)]).toEqual([why, 401, expect.stringContaining(why)]);
    }
  });
});

test('a code counts once, and only in the browser that asked for it', async () => {
  const visitor = new Visitor('ada');
  const { url } = await visitor.follow(`${node.url}/sign-in`, (at) => at.includes('/sign-in/callback'));
  const before = { cookie: visitor.cookie };
  const stranger = await fetch(url, { redirect: 'manual' });
  expect([stranger.status, await stranger.text()]).toEqual([
    400,
    expect.stringContaining('did not begin to sign in here'),
  ]);
  const statuses = [];
  for (let n = 0; n < 2; n += 1) {
    const answer = await fetch(url, { redirect: 'manual', headers: before });
    statuses.push([answer.status, answer.headers.getSetCookie().some((line) => /session=./.test(line))]);
  }
  expect(statuses).toEqual([
    [303, true],
    [400, false],
  ]);
});

test('abandoned sign-ins do not accumulate cookies, and parallel ones all succeed', async () => {
  const visitor = new Visitor('ada');
  const begin = async (): Promise<string> =>
    (await visitor.follow(`${node.url}/sign-in`, (at) => at.startsWith(provider.url))).url;
  for (const atProvider of [await begin(), await begin(), await begin()])
    expect((await visitor.follow(atProvider)).url).toBe(`${node.url}/ui/`);
  for (const length of [1_400, 9_000])
    for (let n = 0; n < 40; n += 1) await visitor.ask(`${node.url}/sign-in?to=traces?q=${'x'.repeat(length)}`);
  expect([...visitor.cookies.keys()].filter((name) => name.includes('sign-in')).length).toBeLessThanOrEqual(6);
  expect(Math.max(...[...visitor.cookies.values()].map(({ length }) => length))).toBeLessThan(4_000);
  expect((await visitor.follow(`${node.url}/sign-in`)).url).toBe(`${node.url}/ui/`);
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
  expect((await cluster({})).headers.get('www-authenticate')).toBe('Bearer');
});

test('an access token that lists 600 groups is accepted', async () => {
  const groups = ['sre', ...Array.from({ length: 600 }, (_, n) => `group-${n}-${'x'.repeat(40)}`)];
  const token = await new SignJWT({ iss: provider.url, aud: audience, sub: 'max', groups })
    .setProtectedHeader({ alg: 'ES256', kid: String(issuerKey.kid) })
    .setExpirationTime('1h')
    .sign(await importJWK(issuerKey as never, 'ES256'));
  expect((await cluster(bearer(token))).status).toBe(200);
});

test('nobody is led to another place than the web UI', async () => {
  // Only the address is looked at: nobody follows it.
  const isEnd = (at: string): boolean => !at.startsWith(provider.url) && !at.startsWith(`${node.url}/sign-in`);
  for (const to of [
    'https://evil.example/ui/',
    '//evil.example',
    '/\\evil.example',
    '../../x',
    'javascript:alert(1)',
    '\t//evil.example',
  ]) {
    const { url } = await new Visitor('ada').follow(`${node.url}/sign-in?to=${encodeURIComponent(to)}`, isEnd);
    expect([to, url.startsWith(`${node.url}/ui/`)]).toEqual([to, true]);
  }
});

test('the page of another origin gets nothing by the cookie, and cannot sign anybody out', async () => {
  const { visitor } = await signedIn('ada');
  const { cookie } = visitor;
  expect((await cluster({ cookie, 'sec-fetch-site': 'same-origin' })).status).toBe(200);
  // The last one is another port of the same machine, to which browsers send the same cookies.
  for (const page of [
    { origin: 'https://shop.example' },
    { 'sec-fetch-site': 'same-site' },
    { origin: 'http://127.0.0.1:1' },
  ])
    expect((await cluster({ cookie, ...page })).status).toBe(401);
  const out = await fetch(`${node.url}/sign-out`, {
    method: 'POST',
    headers: { cookie, origin: 'https://evil.example' },
  });
  expect(out.status).toBe(403);
});

test('no script can read the session, and it has room for somebody in many groups', async () => {
  const visitor = new Visitor('max');
  const { answer } = await visitor.follow(`${node.url}/sign-in`, (at) => at.includes('/ui/'));
  const [cookie = ''] = answer.headers.getSetCookie().filter((line) => line.startsWith('quorate-session='));
  expect(cookie).toContain('; HttpOnly; SameSite=Strict');
  expect(cookie.length).toBeLessThan(1_000);
  expect(cookie).not.toContain('group-');
});

test('the audit names people, and who vouches for them', async () => {
  const { visitor } = await signedIn('ben');
  expect((await visitor.ask(`${node.url}/api/v1/services`)).status).toBe(200);
  const ben = { client: 'ben@example.com', issuer: provider.url };
  expect(await lineWith('/api/v1/services')).toMatchObject({ ...ben, audit: 'read', status: 200 });
});

test('a command signs in with a code that is typed elsewhere', async () => {
  const post = async (path: string, body: object = {}): Promise<Response> =>
    fetch(`${node.url}${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
  const begun = (await (await post('/sign-in/device')).json()) as { device: string; addressWithCode: string };
  const waiting = post('/sign-in/device/session', { device: begun.device });
  await new Visitor('ada').confirm(begun.addressWithCode);
  const { session, name } = (await (await waiting).json()) as { session: string; name: string };
  expect(name).toBe('ada@example.com');
  expect((await cluster(bearer(session))).status).toBe(200);
  expect((await post('/sign-in/device/session', { device: session })).status).toBe(400);
  const statuses = [];
  for (let n = 0; n <= limits.signInsPerMinuteMax; n += 1) statuses.push((await post('/sign-in/device')).status);
  expect(statuses.at(-1)).toBe(429);
});

test('without the issuer, those who are signed in go on, nobody new gets in, and own tokens count', async () => {
  const { visitor } = await signedIn('ada');
  const program = bearer(await provider.programToken());
  provider.isAway = true;
  onTestFinished(() => {
    provider.isAway = false;
  });
  expect((await visitor.ask(`${node.url}/api/v1/cluster`)).status).toBe(200);
  expect((await cluster(program)).status).toBe(403);
  expect((await cluster(bearer(testToken('ops')))).status).toBe(200);
  const { answer } = await visitor.follow(`${node.url}/sign-in`, (at) => at.startsWith(provider.url));
  expect(answer.status).toBe(302);
  // A node that starts now has never heard of the issuer.
  const port = await freePort();
  const late = writeFiles(`http://127.0.0.1:${port}`, provider.url);
  const other = await OneNode.start({ auth: late.auth, oidc: late.oidc, http: { host: '127.0.0.1', port } });
  const page = await fetch(`${other.url}/sign-in`);
  expect([page.status, await page.text()]).toEqual([
    503,
    expect.stringContaining('The identity provider is unavailable'),
  ]);
  const refused = await fetch(`${other.url}/api/v1/cluster`, { headers: program });
  expect(refused.status).toBe(503);
  // All nodes have one key, so this one knows the session of the other.
  expect((await visitor.ask(`${other.url}/api/v1/cluster`)).status).toBe(200);
  await other.stop();
  rmSync(late.directory, { recursive: true });
});

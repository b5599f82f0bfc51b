/** Changes to the `--auth` and `--oidc` files, and to the files that they reference, take effect without a restart. */
import { hash } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { type AuthSetup, openAuth } from '../../../../src/api/auth/auth-files.ts';
import type { Role } from '../../../../src/api/auth/authorizer.ts';
import { ServerMetrics } from '../../../../src/api/metrics/server-metrics.ts';
import { Sealer } from '../../../../src/api/auth/sign-in/sealer.ts';
import { silentLogger as logger } from '../../../../src/common/logger.ts';
import { realClock as clock } from '../../../../src/platform/real/clock.ts';
import { IdentityProvider } from '../../../support/identity-provider.ts';
import { type OidcFiles, writeOidcFiles } from '../../../support/oidc-files.ts';

let provider: IdentityProvider;
let files: OidcFiles;
let auth: AuthSetup;

beforeEach(async () => {
  provider = await IdentityProvider.start();
  files = writeOidcFiles(provider.url, provider.url);
  auth = await openAuth(files, { clock, logger, metrics: new ServerMetrics(), warnings: { warn: () => undefined } });
  onTestFinished(async () => {
    await provider.stop();
    rmSync(files.directory, { recursive: true });
  });
});

/** Returns the name of the authorized client, or the error message. */
async function authorize(token: string, role: Role): Promise<string> {
  const authorization = `Bearer ${token}`;
  const request = { headers: { authorization }, rawHeaders: ['authorization', authorization], socket: undefined };
  try {
    return (await auth.authorizer?.authorize(request, role))?.name ?? 'nobody';
  } catch (error) {
    return String(error);
  }
}

/** Writes one file, and then reloads all of them. */
async function writeAndReload(path: string, text: string): Promise<void> {
  writeFileSync(path, text);
  for (const file of auth.files) await file.reload();
}
const editJson = (path: string, edit: (file: { people: object[] }) => object): string =>
  JSON.stringify(edit(JSON.parse(readFileSync(path, 'utf8')) as { people: object[] }));

const createAdaSession = (): Promise<string> =>
  new Sealer(readFileSync(join(files.directory, 'session.key'), 'utf8')).seal('session', clock.nowMs() + 3_600_000, {
    iss: provider.url,
    ...{ name: 'ada@example.com', groupsClaim: 'groups', groups: ['sre'], claims: {} },
  });

test("an entry without roles revokes a user's access, regardless of other grants", async () => {
  const session = await createAdaSession();
  expect(await authorize(session, 'admin')).toBe('ada@example.com');
  const revocation = { person: 'ada@example.com', roles: [] };
  await writeAndReload(
    files.auth,
    editJson(files.auth, (file) => ({ ...file, people: [...file.people, revocation] })),
  );
  expect(await authorize(session, 'admin')).toContain('access for ada@example.com is revoked');
});

test.each(['shop.eu.prod.2026.s3cret', 'eyJhbGciOiJub25lIn0.e30.s3cret'])(
  'accepts the listed token %s, which has the format of a session or a JWT',
  async (token) => {
    const tokens = [{ name: 'shop', sha256: hash('sha256', token), roles: ['write'] }];
    await writeAndReload(files.auth, JSON.stringify({ tokens }));
    expect(await authorize(token, 'write')).toBe('shop');
  },
);

test('reports a token as malformed if its issuer cannot be converted to a string', async () => {
  const payload = Buffer.from(JSON.stringify({ iss: { toString: 1 } })).toString('base64url');
  expect(await authorize(`eyJhbGciOiJub25lIn0.${payload}.AA`, 'read')).toContain('malformed token');
});

test('a new session key invalidates all sessions, and cached issuer keys survive reloads while the provider is down', async () => {
  const [session, accessToken] = [await createAdaSession(), await provider.fetchClientToken()];
  expect([await authorize(session, 'admin'), await authorize(accessToken, 'write')]).toEqual([
    'ada@example.com',
    'collector',
  ]);
  provider.isDown = true;
  await writeAndReload(join(files.directory, 'session.key'), 'abcd'.repeat(16));
  expect([await authorize(session, 'admin'), await authorize(accessToken, 'write')]).toEqual([
    expect.stringContaining('the session has ended'),
    'collector',
  ]);
  expect(await authorize(await createAdaSession(), 'admin')).toBe('ada@example.com');
  await writeAndReload(
    files.oidc,
    editJson(files.oidc, (file) => ({ ...file, session: '8h' })),
  );
  expect(await authorize(accessToken, 'write')).toBe('collector');
});

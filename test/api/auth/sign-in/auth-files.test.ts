/** What an operator changes in the files of --auth and --oidc, or in files that they name, counts at once. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { type AuthSetup, openAuth } from '../../../../src/api/auth/auth-files.ts';
import type { Role } from '../../../../src/api/auth/authorizer.ts';
import { Meters } from '../../../../src/api/metrics/meters.ts';
import { Sealer } from '../../../../src/api/auth/sign-in/sealer.ts';
import { silentLogger as logger } from '../../../../src/common/logger.ts';
import { realClock as clock } from '../../../../src/platform/real/clock.ts';
import { IdentityProvider } from '../../../support/identity-provider.ts';
import { type Files, writeFiles } from '../../../support/signed-in.ts';

let provider: IdentityProvider;
let files: Files;
let auth: AuthSetup;

beforeEach(async () => {
  provider = await IdentityProvider.start();
  files = writeFiles(provider.url, provider.url);
  auth = await openAuth(files, { clock, logger, meters: new Meters(), warnings: { warn: () => undefined } });
  onTestFinished(async () => {
    await provider.stop();
    rmSync(files.directory, { recursive: true });
  });
});

async function enter(token: string, role: Role): Promise<string> {
  const authorization = `Bearer ${token}`;
  const head = { headers: { authorization }, rawHeaders: ['authorization', authorization], socket: undefined };
  try {
    return (await auth.authorizer?.authorize(head, role))?.name ?? 'nobody';
  } catch (error) {
    return String(error);
  }
}

/** Changes a file, and lets the node look at all of them. */
async function change(path: string, text: string): Promise<void> {
  writeFileSync(path, text);
  for (const one of auth.files) await one.reload();
}
const edited = (path: string, edit: (file: { people: object[] }) => object): string =>
  JSON.stringify(edit(JSON.parse(readFileSync(path, 'utf8')) as { people: object[] }));

const sessionOfAda = (): Promise<string> =>
  new Sealer(readFileSync(join(files.directory, 'session.key'), 'utf8')).seal('session', clock.nowMs() + 3_600_000, {
    iss: provider.url,
    ...{ name: 'ada@example.com', groupsClaim: 'groups', groups: ['sre'], claims: {} },
  });

test('an entry without roles ends the access of one person, whatever others allow', async () => {
  const session = await sessionOfAda();
  expect(await enter(session, 'admin')).toBe('ada@example.com');
  const ended = { person: 'ada@example.com', roles: [] };
  await change(
    files.auth,
    edited(files.auth, (file) => ({ ...file, people: [...file.people, ended] })),
  );
  expect(await enter(session, 'admin')).toContain('has ended the access of ada@example.com');
});

test('another key ends all sessions, and the issuer keeps its keys while it is away', async () => {
  const [session, program] = [await sessionOfAda(), await provider.programToken()];
  expect([await enter(session, 'admin'), await enter(program, 'write')]).toEqual(['ada@example.com', 'collector']);
  provider.isAway = true;
  await change(join(files.directory, 'session.key'), 'abcd'.repeat(16));
  expect([await enter(session, 'admin'), await enter(program, 'write')]).toEqual([
    expect.stringContaining('the session has ended'),
    'collector',
  ]);
  expect(await enter(await sessionOfAda(), 'admin')).toBe('ada@example.com');
  await change(
    files.oidc,
    edited(files.oidc, (file) => ({ ...file, session: '8h' })),
  );
  expect(await enter(program, 'write')).toBe('collector');
});

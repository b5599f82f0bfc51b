/** `quorate login`: somebody signs in on the command line, with any browser, and all commands then act for them. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { spawn } from 'node:child_process';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../../../api/one-node.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { IdentityProvider, UserAgent } from '../../../support/identity-provider.ts';
import { type OidcFiles, writeOidcFiles } from '../../../support/oidc-files.ts';
import { cleanEnvironment, quorate, run } from '../../run-quorate.ts';

const state = { XDG_STATE_HOME: createTestDirectory('login', afterAll) };
let provider: IdentityProvider;
let files: OidcFiles;
let node: OneNode;
let other: OneNode;

beforeAll(async () => {
  provider = await IdentityProvider.start();
  files = writeOidcFiles(provider.url, provider.url);
  node = await OneNode.start({ auth: files.auth, oidc: files.oidc });
  other = await OneNode.start({ auth: files.auth });
});
afterAll(async () => {
  await Promise.all([node.stop(), other.stop()]);
  await provider.stop();
});

test('somebody signs in, asks the cluster, and signs out', async () => {
  const status = (url: string) => run(['cluster', 'status', '--url', url], state);
  const before = await status(node.url);
  expect([before.code, before.stderr]).toEqual([1, expect.stringContaining('`quorate login` signs people in')]);

  const command = spawn(quorate, ['login', '--url', node.url], { env: { ...cleanEnvironment(), ...state } });
  const said = text(command.stderr);
  let shown = '';
  for await (const piece of command.stdout) {
    const isFirst = shown === '';
    shown += String(piece);
    const [address] = /http\S+/.exec(shown) ?? [];
    if (isFirst && address !== undefined) await new UserAgent('ada').submitForms(address);
  }
  expect([shown, await said]).toEqual([expect.stringContaining('You are signed in as ada@example.com until'), '']);
  expect(statSync(join(state.XDG_STATE_HOME, 'quorate/sessions.json')).mode & 0o777).toBe(0o600);

  expect(await status(node.url)).toMatchObject({ code: 0, stderr: '' });
  // The same key would open the session there, too, but another address may be that of anybody.
  expect((await status(other.url)).code).toBe(1);

  expect((await run(['logout', '--url', node.url], state)).stdout).toBe('ada@example.com is signed out.\n');
  expect((await status(node.url)).code).toBe(1);
  expect((await run(['logout', '--url', node.url], state)).stderr).toContain('Nobody is signed in at');
});

test('a cluster without an identity provider says so', async () => {
  const { code, stderr } = await run(['login', '--url', other.url], state);
  expect([code, stderr]).toEqual([1, `Nobody can sign in at ${other.url}: its nodes need --oidc.\n`]);
});

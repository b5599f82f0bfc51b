/** With `quorate login`, a user signs in through any browser, and later commands use that user's session. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { spawn } from 'node:child_process';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../../../api/test-node.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { IdentityProvider, UserAgent } from '../../../support/identity-provider.ts';
import { type OidcFiles, writeOidcFiles } from '../../../support/oidc-files.ts';
import { createCleanEnvironment, quorateExecutable, runCli } from '../../run-quorate.ts';

const environment = { XDG_STATE_HOME: createTestDirectory('login', afterAll) };
let provider: IdentityProvider;
let files: OidcFiles;
let node: TestNode;
let nodeWithoutOidc: TestNode;

beforeAll(async () => {
  provider = await IdentityProvider.start();
  files = writeOidcFiles(provider.url, provider.url);
  node = await TestNode.start({ auth: files.auth, oidc: files.oidc });
  nodeWithoutOidc = await TestNode.start({ auth: files.auth });
});
afterAll(async () => {
  await Promise.all([node.stop(), nodeWithoutOidc.stop()]);
  await provider.stop();
});

test('a user signs in, queries the cluster, and signs out', async () => {
  const runStatus = (url: string) => runCli(['cluster', 'status', '--url', url], environment);
  const before = await runStatus(node.url);
  expect([before.code, before.stderr]).toEqual([1, expect.stringContaining('run `quorate login`')]);

  const command = spawn(quorateExecutable, ['login', '--url', node.url], {
    env: { ...createCleanEnvironment(), ...environment },
  });
  const loginStderr = text(command.stderr);
  let output = '';
  for await (const chunk of command.stdout) {
    const isFirst = output === '';
    output += String(chunk);
    const [address] = /http\S+/.exec(output) ?? [];
    if (isFirst && address !== undefined) await new UserAgent('ada').submitForms(address);
  }
  expect([output, await loginStderr]).toEqual([
    expect.stringContaining('You are signed in as ada@example.com until'),
    '',
  ]);
  expect(statSync(join(environment.XDG_STATE_HOME, 'quorate/sessions.json')).mode & 0o777).toBe(0o600);

  expect(await runStatus(node.url)).toMatchObject({ code: 0, stderr: '' });
  // A session is saved for one URL. It is not sent with a different --url, because that server may be untrusted.
  expect((await runStatus(nodeWithoutOidc.url)).code).toBe(1);

  expect((await runCli(['logout', '--url', node.url], environment)).stdout).toBe('Signed out ada@example.com.\n');
  expect((await runStatus(node.url)).code).toBe(1);
  expect((await runCli(['logout', '--url', node.url], environment)).stderr).toContain('not signed in to');
});

test('reports that the cluster has no identity provider', async () => {
  const { code, stderr } = await runCli(['login', '--url', nodeWithoutOidc.url], environment);
  expect([code, stderr]).toEqual([
    1,
    `single sign-on is not enabled at ${nodeWithoutOidc.url}: start the nodes with --oidc\n`,
  ]);
});

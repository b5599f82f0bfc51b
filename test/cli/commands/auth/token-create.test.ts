/** Tests tokens as an operator uses them: created by `quorate token create`, and sent by other commands. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../../../api/test-node.ts';
import { sampleCases } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../../support/secrets.ts';
import { runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('token', afterAll);
const file = join(directory, 'ops.token');
let node: TestNode;
let token: string;

beforeAll(async () => {
  const { stdout, stderr } = await runCli(['token', 'create', 'ops', '--roles', 'read,admin']);
  token = stdout.trim();
  writeFileSync(file, stdout);
  const entry = JSON.parse(/^\{.*\}$/m.exec(stderr)?.[0] ?? '') as object;
  node = await TestNode.start({
    auth: writeAuthFile(join(directory, 'auth.json'), { tokens: [entry, createTokenEntry('switch', ['admin'])] }),
  });
});
afterAll(async () => node.stop());

test('the entry for --auth contains the hash, not the token', async () => {
  const { stdout, stderr } = await runCli(['token', 'create', 'ops', '--roles', 'read']);
  expect(stdout).toMatch(/^qrt_[\w-]{43}\n$/);
  expect(stdout.trim()).not.toBe(token);
  expect(stderr).not.toContain(stdout.trim());
  // On a terminal, a line that introduces the token follows the entry. That line is omitted if stdout is redirected.
  expect(stderr).toMatch(/\}\n$/);
});

test('the entry lists the tenants and the writable services', async () => {
  const flags = ['--roles', 'write', '--tenants', 'prod,staging', '--writes', 'cart,pay'];
  const { stderr } = await runCli(['token', 'create', 'shop', ...flags]);
  expect(stderr).toContain('"roles":["write"],"tenants":["prod","staging"],"writes":["cart","pay"]}');
});

test.each([
  [['--roles', 'read', '--tenants', 'a|b'], 'not a valid list of tenants'],
  [['--roles', 'read', '--writes', 'cart'], 'requires the write role'],
])('creates no token for the invalid flags %j', async (flags, message) => {
  const { code, stdout, stderr } = await runCli(['token', 'create', 'shop', ...flags]);
  expect([code, stdout, stderr]).toEqual([1, '', expect.stringContaining(message)]);
});

test('a mode switch with an admin-only token fails, and names the required roles', async () => {
  const admin = join(directory, 'switch.token');
  writeFileSync(admin, deriveTestToken('switch'));
  const { code, stderr } = await runCli(['cluster', 'mode', 'ap', '--url', node.url, '--token-file', admin]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('(403): ')]);
  expect(stderr).toContain('requires the read and admin roles');
});

test.each(
  sampleCases(4, [
    [['cluster', 'status']],
    [['cluster', 'mode', 'ap']],
    [['cluster', 'transfer']],
    [['cluster', 'ok-to-stop', '--wait', '1s']],
    [['services']],
    [['trace', 'search']],
    [['verify']],
    [['backup', '--to', join(directory, 'backup')]],
  ]),
)('%j sends the token from --token-file', async (command) => {
  const args = [...command, '--url', node.url];
  // Some commands fail after authentication, because the cluster has only one node.
  expect((await runCli([...args, '--token-file', file])).stderr).not.toContain('(401)');
  expect((await runCli(args, { QUORATE_TOKEN_FILE: file })).stderr).not.toContain('(401)');
  const { code, stderr } = await runCli(args);
  expect([code, stderr]).toEqual([1, expect.stringContaining('(401): this needs a token with the ')]);
  expect(stderr).toContain('pass a token with --token-file');
});

test('names an invalid token file without printing its contents', async () => {
  const invalidFile = join(directory, 'wrong');
  writeFileSync(invalidFile, `${token}\n${token}\n`);
  for (const path of [invalidFile, `${invalidFile}-missing`]) {
    const { code, stderr } = await runCli(['cluster', 'status', '--url', node.url, '--token-file', path]);
    expect([code, stderr]).toEqual([1, expect.stringMatching(/^--token-file: /)]);
    expect(stderr).toContain(`${path} `);
    expect(stderr).not.toContain('qrt_');
  }
});

test('rejects a token in a flag, where every user of the machine could see it', async () => {
  const { code, stderr } = await runCli(['cluster', 'status', '--url', node.url, '--token', token]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('--token is not a valid setting for this command')]);
  expect(stderr).not.toContain(token);
});

/** Tokens as an operator uses them: made by `quorate token create`, and sent by the commands. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../../../api/one-node.ts';
import { sampleCases } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../../support/secrets.ts';
import { run } from '../../run-quorate.ts';

const directory = createTestDirectory('token', afterAll);
const file = join(directory, 'ops.token');
let node: OneNode;
let token: string;

beforeAll(async () => {
  const { stdout, stderr } = await run(['token', 'create', 'ops', '--roles', 'read,admin']);
  token = stdout.trim();
  writeFileSync(file, stdout);
  const entry = JSON.parse(/^\{.*\}$/m.exec(stderr)?.[0] ?? '') as object;
  node = await OneNode.start({
    auth: writeAuthFile(join(directory, 'auth.json'), { tokens: [entry, createTokenEntry('switch', ['admin'])] }),
  });
});
afterAll(async () => node.stop());

test('the line for --auth has the hash and not the token', async () => {
  const { stdout, stderr } = await run(['token', 'create', 'ops', '--roles', 'read']);
  expect(stdout).toMatch(/^qrt_[\w-]{43}\n$/);
  expect(stdout.trim()).not.toBe(token);
  expect(stderr).not.toContain(stdout.trim());
  // The token does not follow where its reader is no terminal, so nothing announces it.
  expect(stderr).toMatch(/\}\n$/);
});

test('a switch of the mode says which roles it needs', async () => {
  const admin = join(directory, 'switch.token');
  writeFileSync(admin, deriveTestToken('switch'));
  const { code, stderr } = await run(['cluster', 'mode', 'ap', '--url', node.url, '--token-file', admin]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('(403): ')]);
  expect(stderr).toContain('A switch of the mode needs the roles read and admin.');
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
)('%j sends the token of --token-file', async (words) => {
  const asked = [...words, '--url', node.url];
  // Some commands fail later, because a lone node has no other ones.
  expect((await run([...asked, '--token-file', file])).stderr).not.toContain('(401)');
  expect((await run(asked, { QUORATE_TOKEN_FILE: file })).stderr).not.toContain('(401)');
  const { code, stderr } = await run(asked);
  expect([code, stderr]).toEqual([1, expect.stringContaining('(401): this needs a token with the role')]);
  expect(stderr).toContain('Commands send the token of --token-file.');
});

test('a wrong file is named, and never quoted', async () => {
  const wrong = join(directory, 'wrong');
  writeFileSync(wrong, `${token}\n${token}\n`);
  for (const path of [wrong, `${wrong}-missing`]) {
    const { code, stderr } = await run(['cluster', 'status', '--url', node.url, '--token-file', path]);
    expect([code, stderr]).toEqual([1, expect.stringContaining(`--token-file: the file ${path} `)]);
    expect(stderr).not.toContain('qrt_');
  }
});

test('a token is no flag, because every user of the machine could see it', async () => {
  const { code, stderr } = await run(['cluster', 'status', '--url', node.url, '--token', token]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('--token is not a setting of this command')]);
  expect(stderr).not.toContain(token);
});

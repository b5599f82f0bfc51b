/** `--tenant`, and the behavior of commands with a token that is restricted to tenants. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../../api/test-node.ts';
import { deepTest } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { runCli } from '../run-quorate.ts';

const directory = createTestDirectory('cli-tenants', afterAll);
const traceId = deriveTraceId('order');
const roles = ['read', 'write', 'admin'];
let node: TestNode;

const runAs = (client: string, args: readonly string[], environment: Record<string, string> = {}) =>
  runCli([...args, '--url', node.url, '--token-file', join(directory, client)], environment);

beforeAll(async () => {
  const tokens = [
    // These two tokens list no tenants, so they can access only the default tenant.
    createTokenEntry('legacy', roles),
    createTokenEntry('admin-only', ['admin']),
    createTokenEntry('team', roles, { tenants: ['prod', 'staging'] }),
    createTokenEntry('ops', roles, { tenants: ['*'] }),
  ];
  for (const name of ['legacy', 'admin-only', 'team', 'ops'])
    writeFileSync(join(directory, name), deriveTestToken(name));
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }) });
  const startNs = toNs(Date.now());
  for (const [client, tenant] of [
    ['legacy', 'default'],
    ['team', 'prod'],
    ['ops', 'staging'],
  ] as const) {
    const span = { trace: 'order', id: `in-${tenant}`, startNs, endNs: startNs + 1_000n };
    await sendSpans(node.url, [span], asClient(client, tenant));
  }
});
afterAll(() => node.stop());

test('`trace get --tenant` shows only that tenant, and names the writer', async () => {
  const { stdout } = await runAs('team', ['trace', 'get', traceId, '--tenant', 'prod']);
  expect(stdout).toMatch(/^tenant prod, writer team\n\nshop +in-prod /m);
  expect(stdout).not.toContain('staging');
});

deepTest('`trace get` labels each span with its tenant and writer if they differ within the trace', async () => {
  const { stdout } = await runAs('ops', ['trace', 'get', traceId], { QUORATE_TENANT: 'prod|staging' });
  expect(stdout).toContain('[1] tenant prod, writer team\n[2] tenant staging, writer ops\n');
  expect(stdout).toMatch(/^\[1\] shop +in-prod /m);
  expect(stdout).toMatch(/^\[2\] shop +in-staging /m);
});

deepTest('the JSON of `trace get` can be imported into another tenant without a warning', async () => {
  const { stdout } = await runAs('team', ['trace', 'get', traceId, '--tenant', 'prod', '--json']);
  expect(JSON.parse(stdout)).toMatchObject({ resourceSpans: [{ quorateTenant: 'prod', quorateWriter: 'team' }] });
  const file = join(directory, 'trace.json');
  writeFileSync(file, stdout);
  const imported = await runAs('ops', ['import', file, '--tenant', 'copy'], { XDG_STATE_HOME: directory });
  expect(imported.code).toBe(0);
  expect(imported.stdout + imported.stderr).not.toMatch(/warning|ignored|quorate[TW]/i);
  expect((await runAs('ops', ['trace', 'get', traceId, '--tenant', 'copy'])).stdout).toContain(
    'tenant copy, writer ops',
  );
});

deepTest('--tenant is rejected if the name is invalid or the token has no access to it', async () => {
  for (const [tenant, message] of [
    ['a b', 'is not a valid tenant'],
    ['prod|', 'is not a valid tenant'],
    ['other', '(403)'],
  ] as const)
    expect(await runAs('team', ['services', '--tenant', tenant])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(message) as string,
    });
});

deepTest('a write-only token can import into its tenant if anonymous clients may read', async () => {
  const tokens = [createTokenEntry('team', ['write'], { tenants: ['prod', 'staging'] })];
  const auth = writeAuthFile(join(directory, 'anonymous.json'), { tokens, anonymous: ['read'] });
  const openNode = await TestNode.start({ auth });
  onTestFinished(() => openNode.stop());
  const file = join(directory, 'prod.json');
  writeFileSync(file, (await runAs('team', ['trace', 'get', traceId, '--tenant', 'prod', '--json'])).stdout);
  const args = ['import', file, '--tenant', 'prod', '--url', openNode.url, '--token-file', join(directory, 'team')];
  const { code, stdout, stderr } = await runCli(args, { XDG_STATE_HOME: directory });
  expect([code, stdout + stderr]).toEqual([0, expect.stringContaining('Sent 1 span')]);
});

function listWriteCommands(): string[][] {
  const file = join(directory, 'empty.json');
  writeFileSync(file, '{}');
  return [
    ['trace', 'delete', traceId],
    ['trace', 'hold', traceId, '--ticket', 'case 12'],
    ['trace', 'release', traceId],
    ['import', file],
  ];
}

deepTest('commands that change data fail if the server cannot honor --tenant', async () => {
  for (const args of listWriteCommands()) {
    for (const tenants of ['prod', 'default|prod']) {
      const { code, stderr } = await runAs('legacy', [...args, '--tenant', tenants]);
      expect([code, stderr], args.join(' ')).toEqual([1, expect.stringContaining('access to tenant "prod"')]);
    }
  }
  expect((await runAs('legacy', ['trace', 'get', traceId])).stdout).toContain('in-default');
});

deepTest('an admin-only client that selects an inaccessible tenant leaves the default tenant unchanged', async () => {
  for (const args of [
    ['trace', 'delete', traceId],
    ['trace', 'hold', traceId, '--ticket', 'case 12'],
    ['trace', 'release', traceId],
  ]) {
    const { code, stderr } = await runAs('admin-only', [...args, '--tenant', 'prod']);
    expect([code, stderr], args.join(' ')).toEqual([1, expect.stringContaining('access to tenant "prod"')]);
  }
  expect((await runAs('legacy', ['trace', 'get', traceId])).stdout).toContain('in-default');
});

deepTest('a token that is restricted to tenants can show the status, but cannot back up', async () => {
  expect((await runAs('team', ['cluster', 'status'])).code).toBe(0);
  const { code, stderr } = await runAs('team', ['backup', '--to', join(directory, 'denied')]);
  expect([code, stderr]).toEqual([1, expect.stringContaining('restricted to specific tenants')]);
});

deepTest('`backup` rejects --tenant, because the backup contains all tenants', async () => {
  const { code, stderr } = await runAs('ops', ['backup', '--to', join(directory, 'backup'), '--tenant', 'prod']);
  expect([code, stderr]).toEqual([1, expect.stringContaining('all tenants')]);
});

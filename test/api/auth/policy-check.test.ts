/** What clients and operators see of a node whose flags weaken the safety policy (docs/safety-policy.md). */
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { methodRoles } from '../../../src/api/otlp/grpc-server.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import type { PolicyStatus } from '../../../src/replication/policy/policy-guard.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { getJson, postSpans, toNs } from '../../support/json-spans.ts';
import { recordRoutes } from '../../support/route-table.ts';
import { createTokenEntry, testHashKey, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import { TestNode } from '../test-node.ts';

type Flags = Parameters<typeof TestNode.start>[0];
type RequestHeaders = Record<string, string>;

const redaction = { remove: [], hash: ['user.id'], hashKey: Buffer.from(testHashKey), cards: false, prompts: false };
const untilDone = { timeout: hangTimeoutMs };
let directory: string;
let runningNode: TestNode | null = null;

async function stop(): Promise<void> {
  await runningNode?.stopAndKeepData();
  runningNode = null;
}
beforeEach(() => {
  directory = createTestDirectory('policy', onTestFinished);
});
afterEach(stop);

async function restart(flags: Flags, data = 'data'): Promise<TestNode> {
  await stop();
  runningNode = await TestNode.start(flags, join(directory, data));
  return runningNode;
}

const writeAuth = (name: string, fields: object = {}): string =>
  writeAuthFile(join(directory, 'auth.json'), { tokens: [createTokenEntry(name, ['read', 'write', 'admin'], fields)] });

async function send({ url }: TestNode, headers: RequestHeaders = {}, key = 'plain'): Promise<number> {
  const startNs = toNs(Date.now());
  return (await postSpans(url, [{ trace: key, id: key, startNs, endNs: startNs, values: { [key]: 1 } }], headers))
    .status;
}

const fetchPolicy = async ({ url }: TestNode, headers: RequestHeaders = {}): Promise<PolicyStatus> =>
  (await getJson<{ policy: PolicyStatus }>(`${url}/api/v1/cluster`, {}, headers)).policy;

const allRoles = ['read', 'write', 'admin'];
const operatorPaths = ['', '/archive', '/history', '/leader', '/ok-to-stop'].map((path) => `/api/v1/cluster${path}`);

test.each([
  { setting: 'auth', getFlags: () => ({ auth: writeAuth('ops') }), roles: allRoles, served: [] },
  { setting: 'tenants', getFlags: () => ({ trustsTenantHeader: true }), roles: allRoles, served: operatorPaths },
  { setting: 'redaction', getFlags: () => ({ redaction }), roles: ['write'], served: [] },
])(
  'a node that loses $setting stays ready, and rejects every affected route',
  async ({ setting, getFlags, roles, served }) => {
    expect(await send(await restart(getFlags()), asClient('ops'))).toBe(200);
    const { started: node, routes } = await recordRoutes(() => restart({}));
    const remedy = `--confirm-policy-change ${setting}:1`;

    const affectedRoutes = routes.filter(
      ({ method, role }) => roles.includes(role) && (role === 'write' ? method === 'POST' : method !== 'HEAD'),
    );
    expect(affectedRoutes.map(({ path }) => path)).toEqual(
      expect.arrayContaining(['/v1/traces', '/v1/logs', '/zipkin/api/v2/spans']),
    );
    const servedPaths: string[] = [];
    for (const { method, path } of affectedRoutes.filter((route) => route.method !== 'TRACE')) {
      const body = method === 'GET' ? null : '[]';
      const response = await fetch(node.url + path, { method, body, headers: { 'content-type': 'application/json' } });
      if (response.status !== 503 || !(await response.text()).includes(remedy)) servedPaths.push(path);
    }
    expect(servedPaths.toSorted()).toEqual(served);

    const grpc = new GrpcClient(node.grpcAddress);
    for (const [path] of Object.entries(methodRoles).filter(([, role]) => roles.includes(role)))
      expect(await grpc.call(path, Buffer.alloc(0)), path).toMatchObject({
        code: 14,
        message: expect.stringContaining(remedy),
      });
    grpc.close();

    const metrics = await (await fetch(`${node.url}/metrics`)).text();
    expect(metrics).toContain(`quorate_policy_conflict{setting="${setting}"} 1`);
    expect(metrics.includes('quorate_disk_free_bytes')).toBe(setting !== 'auth');
    const { stdout, stderr } = await runCli(['cluster', 'status', '--url', node.url]);
    expect(stdout + stderr).toContain(remedy);
  },
);

test('an operator who has lost the admin token can replace it, or confirm once that authentication is off', async () => {
  expect(await send(await restart({}))).toBe(200);
  expect(await send(await restart({ auth: writeAuth('lost') }), asClient('lost'))).toBe(200);
  const auth = writeAuth('new');
  expect(await fetchPolicy(await restart({ auth }), asClient('new'))).toEqual({
    settings: [{ name: 'auth', version: 1 }],
    conflicts: [],
  });

  const policyConfirmations = ['auth:1'];
  expect(await send(await restart({ policyConfirmations }))).toBe(200);
  expect(await send(await restart({}))).toBe(200);
  expect(await send(await restart({ auth, policyConfirmations }), asClient('new'))).toBe(200);
  expect(await send(await restart({ policyConfirmations }))).toBe(503);
});

test('requests are rejected while a reloaded --auth file has no tenants', async () => {
  const node = await restart({ auth: writeAuth('shop', { tenants: ['prod'] }) });
  for (const [fields, status] of [
    [{ tenants: ['prod'] }, 200],
    [{}, 503],
    [{ tenants: ['test'] }, 200],
  ] as const) {
    writeAuth('shop', fields);
    await node.node.reloadFiles();
    expect(await send(node, asClient('shop'))).toBe(status);
  }
});

test("other tenants' attribute names stay hidden after tenants were switched off", async () => {
  await send(await restart({ trustsTenantHeader: true }), { [tenantHeader]: 'legal' }, 'merger');
  await send(await restart({ policyConfirmations: ['tenants:1'] }));
  const { url } = await restart({});
  for (const path of ['/api/v1/attributes', '/tempo/api/v2/search/tags']) {
    const names = JSON.stringify(await getJson(url + path));
    expect([names.includes('plain'), names.includes('merger')], path).toEqual([true, false]);
  }
});

test('a node without --archive raises the alarm until `archive stop`', async () => {
  const { url } = await restart({
    archive: { location: join(directory, 'archive'), everyMs: 3_600_000, keep: [], duckdb: null },
  });
  await expect.poll(() => getJson(`${url}/api/v1/cluster`), untilDone).toMatchObject({ archive: { holdsBack: true } });
  const node = await restart({});
  expect((await fetchPolicy(node)).conflicts).toMatchObject([{ settings: ['archive'] }]);
  expect(await runCli(['archive', 'stop', '--url', node.url, '--yes'])).toMatchObject({ code: 0 });
  expect((await fetchPolicy(node)).conflicts).toEqual([]);
});

test.each(['restore', 'restore --until 1'])(
  'after `%s`, the newest policy applies until the printed confirmation weakens it',
  async (command) => {
    const [backup, data] = [join(directory, 'backup'), 'restored'];
    for (const flags of [{}, { trustsTenantHeader: true, redaction }]) {
      const oldNode = await restart(flags);
      await send(oldNode);
      expect(await runCli(['backup', '--url', oldNode.url, '--to', backup])).toMatchObject({ code: 0 });
    }
    await stop();
    const restored = await runCli([...command.split(' '), '--from', backup, '--data', join(directory, data)]);
    const policyConfirmations = ['tenants:1', 'redaction:1'];
    expect(restored).toMatchObject({ code: 0, stdout: expect.stringContaining(policyConfirmations.join(',')) });

    const weakNode = await restart({}, data);
    expect([await send(weakNode), (await fetch(`${weakNode.url}/api/v1/traces`)).status]).toEqual([503, 503]);
    expect(await send(await restart({ trustsTenantHeader: true, redaction }, data))).toBe(200);
    const newRedaction = { ...redaction, hashKey: Buffer.from('another key') };
    const node = await restart({ redaction: newRedaction, policyConfirmations }, data);
    expect(await send(node)).toBe(200);
    expect(await fetchPolicy(node)).toEqual({ settings: [{ name: 'redaction', version: 2 }], conflicts: [] });
  },
);

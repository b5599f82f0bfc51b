/** A cluster records its safety policy and its retention after an upgrade (rules SP4 and SP7). */
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { tenantHeader } from '../../src/common/tenants.ts';
import { runCli } from '../cli/run-quorate.ts';
import { TestCluster } from '../support/cluster.ts';
import { deriveTraceId, getJson, postSpans, toNs } from '../support/json-spans.ts';
import { unpackRelease } from '../support/release.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const headers = { [tenantHeader]: 'prod' };
const untilDone = { timeout: hangTimeoutMs };

async function send(url: string, trace: string, tenantHeaders: Record<string, string> = headers): Promise<number> {
  const startNs = toNs(Date.now());
  return (await postSpans(url, [{ trace, id: trace, startNs, endNs: startNs, values: { [trace]: 1 } }], tenantHeaders))
    .status;
}

test('a rolling upgrade from 5dcdaf9c needs no confirmation, but dropping a flag afterward does', async () => {
  const { program, remove } = unpackRelease('5dcdaf9c');
  onTestFinished(remove);
  const cluster = await TestCluster.start({
    program,
    settings: { QUORATE_TENANT_HEADER: 'true', QUORATE_REDACT: 'password' },
  });
  onTestFinished(() => cluster.stop());
  for (const member of cluster.nodes) {
    for (const { http } of cluster.nodes) await expect.poll(() => send(http, member.id), untilDone).toBe(200);
    await member.stop();
    member.program = currentProgramPath;
    await member.start();
  }
  const node = cluster.node('n1');
  await expect
    .poll(() => getJson(`${node.http}/api/v1/cluster`), untilDone)
    .toMatchObject({
      policy: { settings: [{ name: 'tenants' }, { name: 'redaction' }], conflicts: [] },
    });
  for (const id of cluster.ids)
    await expect
      .poll(async () => (await fetch(`${node.http}/api/v1/traces/${deriveTraceId(id)}`, { headers })).status, untilDone)
      .toBe(200);

  const restart = async (settings: Record<string, string>): Promise<void> => {
    await node.stop();
    node.environment = { ...node.environment, ...settings };
    await node.start();
  };
  await restart({ QUORATE_REDACT: 'other' });
  expect(await send(node.http, 'rejected')).toBe(503);
  await restart({ QUORATE_CONFIRM_POLICY_CHANGE: 'redaction:1' });
  await expect.poll(() => send(node.http, 'accepted'), untilDone).toBe(200);
});

test("other tenants' attribute names stay hidden if tenants were switched off before the policy was recorded", async () => {
  const { program, remove } = unpackRelease('5dcdaf9c');
  onTestFinished(remove);
  const cluster = await TestCluster.start({ nodes: 1, program, settings: { QUORATE_TENANT_HEADER: 'true' } });
  onTestFinished(() => cluster.stop());
  const node = cluster.node('n1');
  expect([await send(node.http, 'merger'), await send(node.http, 'plain', {})]).toEqual([200, 200]);
  await node.stop();
  node.program = currentProgramPath;
  node.environment = { ...node.environment, QUORATE_TENANT_HEADER: 'false' };
  await node.start();
  for (const path of ['/api/v1/attributes', '/tempo/api/v2/search/tags']) {
    const names = JSON.stringify(await getJson(node.http + path));
    expect([names.includes('plain'), names.includes('merger')], path).toEqual([true, false]);
  }
});

test('an upgrade from 1.0.0 records the longest retention, and reports the flags that differ', async () => {
  const { program, remove } = unpackRelease('1.0.0');
  onTestFinished(remove);
  const cluster = await TestCluster.start({ program, settings: { QUORATE_RETENTION: '7d' } });
  onTestFinished(() => cluster.stop());
  const node = cluster.node('n1');
  await expect.poll(() => send(node.http, 'payment', {}), untilDone).toBe(200);
  const upgrade = async (id: string): Promise<void> => {
    const member = cluster.node(id);
    await member.stop();
    member.program = currentProgramPath;
    await member.start();
  };
  const expectStatus = async (expected: object): Promise<void> => {
    await expect.poll(() => getJson(`${node.http}/api/v1/cluster`), untilDone).toMatchObject(expected);
  };
  const weekMs = 7 * 86_400_000;

  node.environment = { ...node.environment, QUORATE_RETENTION: '1s', QUORATE_SERVICE_GRAPH: 'true' };
  await upgrade('n1');
  await expectStatus({ formatLevel: 11, retention: { ageMs: 1_000 }, retentionPolicy: { ageMs: null } });
  await upgrade('n2');
  await expectStatus({ formatLevel: 11, retentionPolicy: { ageMs: weekMs } });
  await upgrade('n3');
  await expectStatus({
    retentionPolicy: { ageMs: weekMs },
    disagreements: [{ setting: 'retention', confirmation: 'retention:1' }, { setting: 'service-graph' }],
  });
  const { stdout } = await runCli(['cluster', 'status', '--url', node.http]);
  expect(stdout).toMatch(/^safety policy: retention:1$[^]*--retention is pending \(n1 1s[^]*^retention: 7d;/m);
  expect(await (await fetch(`${node.http}/metrics`)).text()).toContain('disagreement{setting="retention"} 1');
  await expect
    .poll(async () => (await fetch(`${node.http}/api/v1/traces/${deriveTraceId('payment')}`)).status, untilDone)
    .toBe(200);
});

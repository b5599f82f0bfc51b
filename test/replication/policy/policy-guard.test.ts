/** How a cluster records and enforces its safety policy (section SP of docs/protocol.md). */
import { expect, onTestFinished, test, vi } from 'vitest';
import { accessSettings } from '../../../src/common/safety-policy.ts';
import { Replica } from '../../../src/replication/replica/replica.ts';
import { Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { supportedFormatLevels } from '../../../src/raft/format-level.ts';
import { entryKinds, modes, type PolicyRecord } from '../../../src/raft/types.ts';
import type { PolicyOptions } from '../../../src/service/policy-flags.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../../service/store-cluster.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { recoverDirectory } from '../../../src/recovery/recover-directory.ts';
import { readRecoverySource } from '../../../src/recovery/recovery-source.ts';
import { bootPlatform, startSingleNode } from '../../recovery/simulated-recovery.ts';

const withKey = (key: string, ...policyConfirmations: string[]): PolicyOptions => ({
  redactor: new Redactor({ remove: [], hash: ['user.id'], hashKey: Buffer.from(key), cards: false, prompts: false }),
  policyConfirmations,
});
const getRecord = (node: ClusterNode): PolicyRecord | undefined => node.runningStore.cluster.policy?.record;
const rejection = (confirmation: string): object => ({
  code: 'unavailable',
  message: expect.stringContaining(`--confirm-policy-change ${confirmation} `),
});

async function setUp(flags: Partial<ClusterNode>, options: Partial<StoreClusterOptions> = {}) {
  const cluster = new StoreCluster({ logVerifyBytes: 500, ...options });
  const random = new SeededRandom(1);
  for (const node of cluster.nodes) Object.assign(node, flags);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(3_000);
  const write = (node: ClusterNode): Promise<unknown> =>
    cluster.scheduler.complete(node.runningStore.write(createSmallExport(random, { spans: 1 }).body));
  const restart = async (node: ClusterNode, policy: PolicyOptions, settleMs = 3_000): Promise<void> => {
    node.crash();
    node.policy = policy;
    await cluster.start(node);
    await cluster.runFor(settleMs);
  };
  return { cluster, nodes: cluster.nodes, write, restart };
}

test('a new cluster without safety settings writes no entry', async () => {
  const { nodes } = await setUp({});
  expect(nodes[0].runningStore.cluster.replicaStatus?.last).toBe(1);
  expect(getRecord(nodes[0])).toMatchObject({ history: [], preUpgradeRedactions: [] });
});

test('authentication is recorded once the last voter has it, although the voters disagree about redaction', async () => {
  const { nodes, write, restart } = await setUp({});
  for (const node of nodes) {
    expect(getRecord(node)?.policy.auth).toBe(false);
    await restart(node, { hasAuth: true, ...withKey(node.id) });
    for (const writer of nodes) await write(writer);
  }
  expect(nodes[0].runningStore.cluster.policy?.status).toEqual({
    settings: [{ name: 'auth', version: 1 }],
    conflicts: [],
  });
});

test('nothing is recorded while a voter is down', async () => {
  const { nodes, restart } = await setUp({});
  nodes[2].crash();
  for (const node of nodes.slice(0, 2)) await restart(node, { hasAuth: true });
  expect(getRecord(nodes[0])?.history).toEqual([]);
});

test.each(modes)(
  'in %s mode, a confirmed key rotation rejects no export, and confirms no later change',
  async (mode) => {
    const { nodes, write, restart } = await setUp({ mode, policy: withKey('first') });
    for (const node of nodes) {
      await restart(node, withKey('second', 'redaction:1'));
      for (const writer of nodes) await write(writer);
    }
    expect(new Set(getRecord(nodes[0])?.history.map(({ redaction }) => redaction.keyFingerprint)).size).toBe(2);

    await restart(nodes[0], withKey('third', 'redaction:1'));
    await expect(write(nodes[0])).rejects.toMatchObject(rejection('redaction:2'));
    expect(nodes[0].runningStore.ready).toBe(true);
    expect(nodes[0].logLines).toContain('warn: flags conflict with the safety policy');
    expect(nodes[1].runningStore.cluster.policy?.status.conflicts).toMatchObject([
      { node: 'n1', settings: ['redaction'] },
    ]);
  },
);

test('the policy stays if all voters lose a flag', async () => {
  const { nodes, write, restart } = await setUp({ policy: withKey('first') });
  for (const node of nodes) await restart(node, {});
  for (const node of nodes) await expect(write(node)).rejects.toMatchObject(rejection('redaction:1'));
});

test('without a quorum, a node enforces the policy before it replays the log, and accepts a confirmation', async () => {
  const { nodes, write, restart } = await setUp(
    { mode: 'ap', policy: withKey('first') },
    { tuning: { indexFlushEntries: 1_000 } },
  );
  for (const node of nodes) node.crash();
  await restart(nodes[0], {}, 0);
  expect(nodes[0].runningStore.getAdmissionError()).toMatchObject(rejection('redaction:1'));
  await restart(nodes[0], withKey('second', 'redaction:1'));
  await expect(write(nodes[0])).resolves.toMatchObject({ mode: 'ap' });
});

test('a node that starts from a snapshot stores nothing before it has learned the policy', async () => {
  const { cluster, nodes, write, restart } = await setUp(
    { policy: withKey('first') },
    { retention: { ageMs: 2_000, bytes: null }, tuning: { trimEveryMs: 500 } },
  );
  await write(nodes[0]);
  await cluster.runUntil(() => nodes[0].runningStore.cluster.status.retention.trimmedTo > 2);
  const node = nodes[2];
  node.crash();
  node.disk.keyValues.clear();
  node.disk.slotFiles.clear();
  await restart(node, {}, 0);
  await cluster.runUntil(() => getRecord(node) !== undefined);
  expect(getRecord(node)?.history).toEqual([]);
  await expect(write(node)).rejects.toMatchObject(rejection('redaction:1'));
  expect(cluster.sentMessages.filter((message) => /^n3>.* forward$/.test(message))).toEqual([]);
});

test('the policy applies from startup after its entry was packed and the index was lost', async () => {
  const { cluster, nodes, write, restart } = await setUp(
    { policy: withKey('first'), packAfterMs: 4_000 },
    { tuning: { packSavingsPercentMin: -1_000, packPollMs: 250 } },
  );
  for (let count = 0; count < 20; count += 1) await write(nodes[0]);
  await cluster.runFor(20_000);
  expect(nodes[0].readEntryFromDisk(2)).toBeUndefined();
  for (const node of nodes) node.crash();
  nodes[0].disk.keyValues.delete('index');
  await restart(nodes[0], {}, 0);
  expect(nodes[0].runningStore.getAdmissionError()).toMatchObject(rejection('redaction:1'));
});

test('an upgrade records the rules of the older spans, and later changes keep them', async () => {
  const formats = { ...supportedFormatLevels, newest: entryKinds.policy.formatLevel - 1 };
  const { cluster, nodes, write, restart } = await setUp({ formats, policy: withKey('first') });
  await write(nodes[0]);
  for (const node of nodes) {
    expect(getRecord(node)?.preUpgradeRedactions).toBeNull();
    node.crash();
    node.formats = supportedFormatLevels;
  }
  for (const node of nodes) await restart(node, withKey('first'));
  for (const writer of nodes) await write(writer);
  const firstRules = getRecord(nodes[0])?.policy.redaction;
  for (const node of nodes) await restart(node, withKey('second', 'redaction:1'));
  expect(getRecord(nodes[0])).toMatchObject({ versions: { redaction: 2 }, preUpgradeRedactions: [firstRules] });
  expect(cluster.unreadableMessages).toEqual([]);
});

test('the end of the older spans is recorded only after all local logs have replicated theirs', async () => {
  const formats = { ...supportedFormatLevels, newest: entryKinds.policy.formatLevel - 1 };
  const { cluster, nodes, write, restart } = await setUp({ formats, mode: 'ap' });
  for (const node of nodes.slice(1)) node.crash();
  await write(nodes[0]);
  for (const node of nodes) {
    node.formats = supportedFormatLevels;
    await restart(node, {}, 0);
  }
  await cluster.runUntil(() => getRecord(nodes[0])?.preUpgradeRedactions != null);
  expect(getRecord(nodes[0])?.preUpgradeIndex).toBeNull();
  await cluster.runUntil(() => nodes[0].runningStore.cluster.unreplicated.blocks === 0);
  const applied = nodes[0].runningStore.cluster.replicaStatus?.applied ?? Infinity;
  await cluster.runFor(60_000);
  expect(getRecord(nodes[0])?.preUpgradeIndex).toBeGreaterThanOrEqual(applied);
});

test('a recovered cluster inherits the policy with its history, and weakens it only with a confirmation', async () => {
  const { cluster, nodes, write, restart } = await setUp({ policy: { hasAuth: true, ...withKey('lost') } });
  const [{ id, disk }] = nodes;
  const oldPolicy = getRecord(nodes[0])?.policy;
  for (const node of nodes) node.crash();
  const machine = bootPlatform(cluster, disk);
  await cluster.scheduler.complete(readRecoverySource(machine, id).then((source) => recoverDirectory(machine, source)));
  const node = await startSingleNode(cluster, id, disk);
  await expect(write(node)).rejects.toMatchObject(rejection('auth:1,redaction:1'));
  await restart(node, withKey('new', 'auth:1', 'redaction:1'));
  await write(node);
  expect(getRecord(node)?.history).toMatchObject([oldPolicy, { auth: false }]);
  await restart(node, withKey('lost'));
  await expect(write(node)).rejects.toMatchObject(rejection('redaction:2'));
});

/** Keeps `policy` entries from reaching the node. */
function withholdPolicy(node: ClusterNode): void {
  const receive: Replica['receive'] = Reflect.get(Replica.prototype, 'receive');
  const spy = vi.spyOn(Replica.prototype, 'receive').mockImplementation(function (this: Replica, message) {
    const hasPolicy = message.type === 'append' && message.entries.some(({ kind }) => kind === 'policy');
    if (!hasPolicy || !message.to.startsWith(node.id)) receive.call(this, message);
  });
  onTestFinished(() => spy.mockRestore());
}

test.each<[string, PolicyOptions]>([
  ['auth', { hasAuth: true }],
  ['client-certificates', { requiresClientCertificates: true }],
  ['tenants', { hasTenants: () => true }],
  ['redaction', withKey('first')],
])('an isolated voter that missed the entry for %s cannot drop the setting unconfirmed', async (setting, flags) => {
  const { nodes, write, restart } = await setUp({ mode: 'ap' });
  const [n1, n2, n3] = nodes;
  withholdPolicy(n3);
  n3.crash();
  for (const node of [n1, n2]) await restart(node, flags, 5_000);
  await restart(n3, flags, 6_000);
  expect([n1, n3].map((node) => getRecord(node)?.history.length)).toEqual([1, 0]);
  for (const node of [n1, n2]) node.crash();
  for (let boot = 0; boot < 2; boot += 1) {
    await restart(n3, {});
    await expect(write(n3)).rejects.toMatchObject(rejection(`${setting}:1`));
  }
  for (const allowed of [flags, { policyConfirmations: [`${setting}:1`] }]) {
    await restart(n3, allowed);
    await expect(write(n3)).resolves.toMatchObject({ mode: 'ap' });
  }
});

test('a setting that was never recorded can be dropped once the node has caught up', async () => {
  const { nodes, write, restart } = await setUp({ mode: 'ap' });
  await restart(nodes[0], { hasAuth: true });
  await restart(nodes[0], {}, 6_000);
  for (const node of nodes) node.crash();
  await restart(nodes[0], {});
  await expect(write(nodes[0])).resolves.toMatchObject({ mode: 'ap' });
});

test.each(['are down', 'lack the flag too'])(
  'a wiped node that has not reached the policy serves no spans if its peers %s',
  async (peers) => {
    const { nodes, restart } = await setUp({ mode: 'ap', policy: { hasAuth: true } });
    const [n1, n2, n3] = nodes;
    withholdPolicy(n3);
    n3.crash();
    n3.disk.wipe();
    await restart(n3, {}, 6_000);
    for (const node of [n1, n2])
      if (peers === 'are down') node.crash();
      else await restart(node, {});
    await restart(n3, {});
    expect(getRecord(n3)?.history).toEqual([]);
    expect(n3.runningStore.cluster.policy?.getError(accessSettings)).toMatchObject({
      code: peers === 'are down' ? 'unavailable' : 'not-ready',
    });
  },
);

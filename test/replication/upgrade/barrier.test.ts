/** How a cluster with data of an old format level passes the upgrade barrier (rule B5 in docs/protocol.md). */
import { expect, test, vi } from 'vitest';
import { supportedFormatLevels } from '../../../src/raft/format-level.ts';
import { asIndex, type Mode } from '../../../src/raft/types.ts';
import { recoverDirectory } from '../../../src/recovery/recover-directory.ts';
import { readRecoverySource } from '../../../src/recovery/recovery-source.ts';
import { decodeEntry } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { bootPlatform, startSingleNode } from '../../recovery/simulated-recovery.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from '../../service/store-cluster.ts';

const oldLevel = 9;

/** Returns a running cluster at the old level that has stored trace 1. */
async function startOldCluster(mode: Mode = 'cp'): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) Object.assign(node, { mode, formats: { oldest: 1, newest: oldLevel } });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(1_000);
  return cluster;
}

/** Stops all nodes, and starts `nodes` on this version. */
async function restartUpgraded(cluster: StoreCluster, ...nodes: readonly ClusterNode[]): Promise<void> {
  for (const node of cluster.nodes) {
    node.crash();
    node.formats = supportedFormatLevels;
  }
  await cluster.start(...nodes);
  await cluster.runFor(5_000);
}

const getLevel = (node: ClusterNode): number | null => node.runningStore.cluster.status.formatLevel;
const getLastIndex = (node: ClusterNode): number => node.runningStore.cluster.replicaStatus?.last ?? 0;

function listKindsAfter(node: ClusterNode, after: number): string[] {
  return Array.from({ length: getLastIndex(node) - after }, (_, offset) => {
    const index = asIndex(after + 1 + offset);
    return decodeEntry(node.disk.peek('log', entryKey(index)) ?? new Uint8Array(), index).kind;
  });
}

test.each(['cp', 'ap'] as const)('in %s mode, nodes serve nothing until the last member is back', async (mode) => {
  const cluster = await startOldCluster(mode);
  const [n1, n2, n3] = cluster.nodes;
  const lastOldIndex = getLastIndex(n1);
  cluster.retention = { ageMs: null, bytes: 1 };
  await restartUpgraded(cluster, n1, n2);
  const rejection = { code: 'not-ready', message: expect.stringMatching(/level 9.*start n3 .*cluster remove/) };
  for (const node of [n1, n2]) {
    const store = node.runningStore;
    expect(store.cluster.status).toMatchObject({ ready: false, waiting: rejection.message });
    expect(store.getAdmissionError()).toMatchObject(rejection);
    await expect(store.write(createSingleSpanExport(2))).rejects.toMatchObject(rejection);
    await expect(cluster.read(node, 1, 'stale')).rejects.toMatchObject(rejection);
    expect(store.cluster.packingStatus?.state).toBe('waiting');
    const change = store.cluster.changeMode({ mode: mode === 'ap' ? 'cp' : 'ap', expected: null });
    await expect(cluster.scheduler.complete(change)).rejects.toMatchObject({ code: 'unavailable' });
    expect(await store.cluster.requestStop()).toMatchObject({ okToStop: true });
  }
  expect(new Set(listKindsAfter(n1, lastOldIndex))).toEqual(new Set(['noop']));

  await cluster.start(n3);
  await cluster.waitUntilCaughtUp();
  expect(cluster.nodes.map(getLevel)).toEqual(cluster.nodes.map(() => supportedFormatLevels.newest));
  await cluster.write(n3, [2]);
  expect((await cluster.read(n3, 2, 'stale')).trace).not.toBeNull();
});

test('removing a lost member opens the barrier', async () => {
  const cluster = await startOldCluster();
  const [n1, n2, n3] = cluster.nodes;
  await restartUpgraded(cluster, n1, n2);
  const change = { kind: 'remove', node: n3.id, replaces: null, expected: null } as const;
  await cluster.scheduler.complete(n2.runningStore.cluster.changeMembers(change));
  await cluster.waitUntilCaughtUp();
  expect(await cluster.readSpanNames(n1, 1)).toEqual(['span of 1']);
});

test('a member that lost its disk takes the place of the old one', async () => {
  const cluster = await startOldCluster();
  const [n1, n2, n3] = cluster.nodes;
  await restartUpgraded(cluster, n1, n2);
  n3.disk.wipe();
  await cluster.start(n3);
  await cluster.waitUntilCaughtUp();
  expect(await cluster.readSpanNames(n3, 1)).toEqual(['span of 1']);
});

test('the only survivor of an old cluster passes the barrier after a recovery', async () => {
  const cluster = await startOldCluster();
  const [n1] = cluster.nodes;
  await restartUpgraded(cluster, n1);
  expect(n1.runningStore.cluster.status.waiting).toMatch(/start n2 and n3 .*quorate recover/);
  n1.crash();
  const machine = bootPlatform(cluster, n1.disk);
  const source = await cluster.scheduler.complete(readRecoverySource(machine, n1.id));
  await cluster.scheduler.complete(recoverDirectory(machine, source));
  const node = await startSingleNode(cluster, n1.id, n1.disk);
  expect(getLevel(node)).toBe(supportedFormatLevels.newest);
  expect(await cluster.readSpanNames(node, 1)).toEqual(['span of 1']);
});

test('a member that still runs an old release is rejected, and the others name it', async () => {
  const cluster = await startOldCluster();
  const [n1, n2, n3] = cluster.nodes;
  const { formats } = n3;
  await restartUpgraded(cluster, n1, n2);
  n3.formats = formats;
  await cluster.start(n3);
  await cluster.runUntil(() => n3.failure !== null);
  expect(n3.failure?.message).toMatch(/n3 runs .* too old .* restart it on Quorate/);
  expect(n1.runningStore.cluster.status.waiting).toMatch(/start n3 \(which runs Quorate /);
  expect(getLevel(n1)).toBe(oldLevel);
});

test('an undrained local log waits at the barrier, and is then replicated', async () => {
  const cluster = await startOldCluster('ap');
  const [n1, n2, n3] = cluster.nodes;
  n2.crash();
  n3.crash();
  await cluster.runFor(5_000);
  await cluster.write(n1, [2]);
  const lastOldIndex = getLastIndex(n1);
  await restartUpgraded(cluster, n1, n2);
  expect(listKindsAfter(n1, lastOldIndex)).not.toContain('block');
  expect(n1.runningStore.cluster.unreplicated.spans).toBe(1);
  await cluster.start(n3);
  await cluster.runUntil(() => n1.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  expect((await cluster.read(n3, 2, 'stale')).trace).not.toBeNull();
});

test('a wiped member of an upgraded cluster passes the barrier before it has replayed the old log', async () => {
  const cluster = await startOldCluster();
  const [n1, n2, n3] = cluster.nodes;
  await restartUpgraded(cluster, n1, n2, n3);
  n3.crash();
  n3.disk.wipe();
  // Without packing, there is no state transfer, which would bring the level with it.
  n3.packAfterMs = null;
  const send = cluster.network.send.bind(cluster.network);
  vi.spyOn(cluster.network, 'send').mockImplementation((from, to, channel, message) => {
    if (to.node !== n3.id || message.kind !== 'raft') send(from, to, channel, message);
  });
  await cluster.start(n3);
  await cluster.runFor(5_000);
  expect(n3.runningStore.cluster.replicaStatus).toMatchObject({ last: 0, formatLevel: supportedFormatLevels.newest });
  expect(n3.runningStore.cluster.barrierError).toBeNull();
});

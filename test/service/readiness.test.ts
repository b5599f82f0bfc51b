/**
 * A node is ready only once it has applied the entries that were committed while it was disconnected (bug d8). The bug
 * IDs refer to bugs of other Raft implementations, which test/raft/known-bugs.ts lists.
 */
import { describe, expect, test } from 'vitest';
import { type ClusterNode, startReadyCluster, createSingleSpanExport, type ClusterFixture } from './store-cluster.ts';

const traces = [1, 2, 3];

/** Blocks entries to a node, but lets heartbeats through. */
function withholdEntries({ cluster, leader, followers }: ClusterFixture, target: ClusterNode): void {
  for (const sender of [leader, ...followers])
    if (sender !== target) cluster.network.cut(sender.id, target.id, 'large');
}

/** Checks that the node stays unready while it receives only heartbeats, and becomes ready once it has the entries. */
async function expectReadyOnlyAfterCatchUp({ cluster, leader }: ClusterFixture, behind: ClusterNode): Promise<void> {
  await cluster.runFor(8_000);
  expect(behind.runningStore.cluster.replicaStatus?.leader).toBe(leader.runningStore.cluster.replicaStatus?.leader);
  expect(behind.runningStore).toMatchObject({
    ready: false,
    cluster: { status: { waiting: 'this node is catching up with the log' } },
  });
  cluster.network.heal();
  await cluster.runUntil(() => behind.runningStore.ready);
  const { commit } = leader.runningStore.cluster.replicaStatus ?? {};
  expect(behind.runningStore.cluster.replicaStatus?.applied).toBe(commit);
  for (const trace of traces) expect((await cluster.read(behind, trace, 'stale')).trace).not.toBeNull();
}

describe('a follower is not ready until it has applied the entries that it missed', () => {
  test('after a restart', async () => {
    const fixture = await startReadyCluster(500);
    const { cluster, leader, followers } = fixture;
    const [behind] = followers;
    behind.crash();
    await cluster.write(leader, traces);
    withholdEntries(fixture, behind);
    await cluster.start(behind);
    await expectReadyOnlyAfterCatchUp(fixture, behind);
  });

  test('after a partition, without a restart', async () => {
    const fixture = await startReadyCluster(500);
    const { cluster, leader, followers } = fixture;
    const [behind, otherFollower] = followers;
    for (const peer of [leader, otherFollower]) {
      cluster.network.cut(peer.id, behind.id);
      cluster.network.cut(behind.id, peer.id);
    }
    await cluster.runFor(1_000);
    await cluster.write(leader, traces);
    cluster.network.heal();
    withholdEntries(fixture, behind);
    await expectReadyOnlyAfterCatchUp(fixture, behind);
  });
});

test('a follower catches up after a long outage while writes continue (bug l15)', async () => {
  const { cluster, leader, followers } = await startReadyCluster(500);
  const [behind] = followers;
  behind.crash();
  await cluster.write(
    leader,
    Array.from({ length: 100 }, (_, offset) => 100 + offset),
  );
  let isDone = false;
  /** Writes in a closed loop. */
  const writeContinuously = async (): Promise<void> => {
    for (let trace = 1_000; !isDone; trace += 1) await leader.runningStore.write(createSingleSpanExport(trace));
  };
  const writes = [writeContinuously(), writeContinuously(), writeContinuously()];
  await cluster.start(behind);
  await cluster.runUntil(() => behind.runningStore.ready);
  const before = leader.runningStore.cluster.replicaStatus?.commit ?? 0;
  await cluster.runFor(1_000);
  expect(leader.runningStore.cluster.replicaStatus?.commit).toBeGreaterThan(before + 100);
  // The follower must not only make progress, but stay within about one message delay of the leader.
  expect(behind.runningStore.cluster.replicaStatus?.applied).toBeGreaterThan(
    (leader.runningStore.cluster.replicaStatus?.applied ?? 0) - 20,
  );
  isDone = true;
  await cluster.scheduler.complete(Promise.all(writes));
});

test('a leader that is rebuilding its index accepts writes, and serves reads afterward (bug d9)', async () => {
  const { cluster, followers } = await startReadyCluster(500);
  const [behind, otherFollower] = followers;
  await cluster.write(otherFollower, traces);
  await cluster.scheduler.complete(behind.stop());
  for (let bit = 0; bit < 40; bit += 1) behind.disk.flipBit('index', { gte: Uint8Array.of(0), lt: Uint8Array.of(255) });
  // Fail index writes as well, so that the rebuild cannot finish yet.
  behind.disk.failWrites('index', 'full');
  await cluster.start(behind);
  await cluster.runUntil(() => behind.runningStore.cluster.status.waiting === 'this node is rebuilding its index');
  await cluster.scheduler.complete(otherFollower.runningStore.cluster.transferLeadership(behind.id));
  expect(behind.runningStore).toMatchObject({ ready: false, cluster: { replicaStatus: { role: 'leader' } } });
  await cluster.write(otherFollower, [4]);
  expect((await cluster.read(otherFollower, 4)).trace).not.toBeNull();
  behind.disk.heal();
  await cluster.runUntil(() => behind.runningStore.ready);
  for (const trace of [...traces, 4]) expect((await cluster.read(behind, trace)).trace).not.toBeNull();
});

test('a paused node does not mistake its own pause for the loss of the leader (bug l13)', async () => {
  const { cluster, followers } = await startReadyCluster(500);
  const [paused] = followers;
  paused.logLines.length = 0;
  for (let round = 0; round < 20; round += 1) {
    paused.pauseFor(2_000);
    await cluster.runFor(2_500);
  }
  expect(paused.logLines.filter((line) => line.endsWith(': no leader'))).toEqual([]);
  expect(paused.runningStore.ready).toBe(true);
});

test('neither a new leader nor its follower is ready before the leader has committed an entry', async () => {
  const { cluster, leader, followers } = await startReadyCluster(500);
  leader.crash();
  const [first, second] = followers;
  for (const node of followers) cluster.network.cut(node.id, node === first ? second.id : first.id, 'bulk');
  await cluster.runUntil(() => followers.some(({ store }) => store?.cluster.replicaStatus?.role === 'leader'));
  await cluster.runFor(500);
  expect(followers.map(({ runningStore }) => runningStore.ready)).toEqual([false, false]);
  cluster.network.heal();
  await cluster.runUntil(() => followers.every(({ runningStore }) => runningStore.ready));
});

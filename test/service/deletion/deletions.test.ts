/** A deletion is appended to the log exactly once, even across leader changes, and every node lists it. */
import { expect, test } from 'vitest';
import type { DeletionCommand } from '../../../src/service/deletion/deletions.ts';
import { limits } from '../../../src/common/limits.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, startReadyCluster, StoreCluster, type StoreClusterOptions } from '../store-cluster.ts';

const createCommand = (...traces: readonly number[]): DeletionCommand => ({
  traceIds: Buffer.concat(traces.map((trace) => makeTraceId(trace))),
  spans: traces.length,
  ticket: 'DSR-812',
  by: 'ada',
});
const listDeletionNumbers = ({ runningStore }: ClusterNode): number[] =>
  runningStore.deletions.completedDeletions.map(({ deletion }) => deletion);

/** Simulates the loss of a node's machine, which the other nodes detect only after a delay. */
function loseMachine(cluster: StoreCluster, lost: ClusterNode): void {
  for (const { id } of cluster.nodes) cluster.network.cut(lost.id, id);
  lost.crash();
}

async function startCluster(options: Partial<StoreClusterOptions> = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

test('accepts a deletion on any node, and lists it on all nodes', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  expect(await cluster.scheduler.complete(followers[0].runningStore.deletions.deleteTraces(createCommand(2, 1)))).toBe(
    1,
  );
  expect(await cluster.scheduler.complete(leader.runningStore.deletions.deleteTraces(createCommand(3)))).toBe(2);
  await cluster.runFor(500);
  for (const { runningStore } of cluster.nodes)
    expect(runningStore.deletions.completedDeletions).toMatchObject([
      { deletion: 1, traces: 2, spans: 2, ticket: 'DSR-812', by: 'ada' },
      { deletion: 2, traces: 1 },
    ]);
  loseMachine(cluster, followers[1]);
  expect(await cluster.scheduler.complete(leader.runningStore.deletions.deleteTraces(createCommand(4)))).toBe(3);
  const getStates = (deletion: number): string[] =>
    leader.runningStore.deletions
      .getNodeStatuses(deletion)
      .map(({ state }) => state)
      .toSorted((a, b) => a.localeCompare(b));
  // `away` means that the node is disconnected, and `clean` that it has purged the traces.
  await cluster.runUntil(() => getStates(3).join(' ') === 'away clean clean');
  expect(() => getStates(4)).toThrow('deletion 4 not found');
});

test('applies concurrent deletions from all nodes, including one that needs two entries', async () => {
  const cluster = await startCluster();
  const largeCommand = createCommand(...Array.from({ length: limits.tombstoneTracesMax + 1 }, (_, trace) => trace));
  const commands = [largeCommand, createCommand(1), createCommand(2)];
  const deleted = cluster.nodes.map(({ runningStore }, index) =>
    runningStore.deletions.deleteTraces(commands[index] ?? largeCommand),
  );
  const numbers = await cluster.scheduler.complete(Promise.all(deleted));
  await cluster.runFor(500);
  for (const { runningStore } of cluster.nodes) {
    const traces = new Map(runningStore.deletions.completedDeletions.map((record) => [record.deletion, record.traces]));
    expect(numbers.map((number) => traces.get(number))).toEqual([limits.tombstoneTracesMax + 1, 1, 1]);
    expect(traces.size).toBe(3);
  }
});

test('applies a deletion exactly once if the leader crashes meanwhile', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  const deleted = followers[0].runningStore.deletions.deleteTraces(createCommand(1));
  loseMachine(cluster, leader);
  expect(await cluster.scheduler.complete(deleted)).toBe(1);
  await cluster.runFor(500);
  expect(followers.map(listDeletionNumbers)).toEqual([[1], [1]]);
});

test('keeps the list of deletions after their entries expire, on a restarted node and on one that fell behind the trim', async () => {
  const retention = { ageMs: 6_000, bytes: null };
  const cluster = await startCluster({ retention, tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 } });
  const [first, second, third] = cluster.nodes;
  await cluster.scheduler.complete(first.runningStore.deletions.deleteTraces(createCommand(1)));
  third.crash();
  for (let trace = 10; trace < 40; trace += 1) {
    await cluster.write(first, [trace]);
    await cluster.runFor(1_000);
  }
  expect(first.runningStore.cluster.status).toMatchObject({ ready: true });
  await cluster.scheduler.complete(second.stop());
  await cluster.start(second, third);
  await cluster.waitUntilCaughtUp();
  await cluster.scheduler.complete(second.runningStore.deletions.deleteTraces(createCommand(2)));
  await cluster.runFor(500);
  expect(cluster.nodes.map(listDeletionNumbers)).toEqual([
    [1, 2],
    [1, 2],
    [1, 2],
  ]);
});

test('responds as soon as a slow disk has the deletion, even if nothing else is written', async () => {
  const { cluster, followers } = await startReadyCluster(1_000);
  const startMs = cluster.scheduler.nowMs;
  followers[0].disk.stall(startMs + 500);
  await cluster.scheduler.complete(followers[0].runningStore.deletions.deleteTraces(createCommand(1)));
  expect(cluster.scheduler.nowMs - startMs).toBeLessThan(2_000);
  expect(followers[0].logLines.filter((line) => line.startsWith('warn: lagging nodes'))).toEqual([]);
});

test('hides deleted traces after a restart without peers, before the deletion is reapplied', async () => {
  const { cluster, followers } = await startReadyCluster(1_000);
  const [node] = followers;
  await cluster.write(node, [1, 2]);
  await cluster.scheduler.complete(node.runningStore.deletions.deleteTraces(createCommand(1)));
  for (const member of cluster.nodes) loseMachine(cluster, member);
  // The index is only a cache. Without it, the node reapplies its log from the start.
  node.disk.keyValue('index').retainBatches(() => false);
  await cluster.start(node);
  expect((await cluster.read(node, 1, 'stale')).trace).toBeNull();
  await cluster.runFor(1_000);
  expect((await cluster.read(node, 1, 'stale')).trace).toBeNull();
  expect((await cluster.read(node, 2, 'stale')).trace).not.toBeNull();
});

/** A deletion is in the log once, whoever leads, and every node knows it. */
import { expect, test } from 'vitest';
import type { DeletionCommand } from '../../../src/service/deletion/deletions.ts';
import { limits } from '../../../src/common/limits.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, readyStage, StoreCluster, type StoreClusterOptions } from '../store-cluster.ts';

const orderFor = (...traces: readonly number[]): DeletionCommand => ({
  traceIds: Buffer.concat(traces.map((trace) => makeTraceId(trace))),
  spans: traces.length,
  ticket: 'DSR-812',
  by: 'ada',
});
const numbersOf = ({ opened }: ClusterNode): number[] => opened.deletions.all.map(({ deletion }) => deletion);

/** Its machine is gone, as the others notice after a while. */
function lose(cluster: StoreCluster, lost: ClusterNode): void {
  for (const { id } of cluster.nodes) cluster.network.cut(lost.id, id);
  lost.crash();
}

async function started(options: Partial<StoreClusterOptions> = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  return cluster;
}

test('any node takes a deletion, and all know it', async () => {
  const { cluster, leader, followers } = await readyStage(1_000);
  expect(await cluster.scheduler.complete(followers[0].opened.deletions.deleteTraces(orderFor(2, 1)))).toBe(1);
  expect(await cluster.scheduler.complete(leader.opened.deletions.deleteTraces(orderFor(3)))).toBe(2);
  await cluster.runFor(500);
  for (const { opened } of cluster.nodes)
    expect(opened.deletions.all).toMatchObject([
      { deletion: 1, traces: 2, spans: 2, ticket: 'DSR-812', by: 'ada' },
      { deletion: 2, traces: 1 },
    ]);
  lose(cluster, followers[1]);
  expect(await cluster.scheduler.complete(leader.opened.deletions.deleteTraces(orderFor(4)))).toBe(3);
  const statesOf = (deletion: number): string[] =>
    leader.opened.deletions
      .getNodeStatuses(deletion)
      .map(({ state }) => state)
      .toSorted((one, other) => one.localeCompare(other));
  await cluster.until(() => statesOf(3).join(' ') === 'away clean clean');
  expect(() => statesOf(4)).toThrow('there is no deletion 4');
});

test('deletions that begin at the same time on all nodes all take effect, also one of two parts', async () => {
  const cluster = await started();
  const many = orderFor(...Array.from({ length: limits.erasedTracesMax + 1 }, (_, trace) => trace));
  const orders = [many, orderFor(1), orderFor(2)];
  const deleted = cluster.nodes.map(({ opened }, at) => opened.deletions.deleteTraces(orders[at] ?? many));
  const numbers = await cluster.scheduler.complete(Promise.all(deleted));
  await cluster.runFor(500);
  for (const { opened } of cluster.nodes) {
    const traces = new Map(opened.deletions.all.map((one) => [one.deletion, one.traces]));
    expect(numbers.map((number) => traces.get(number))).toEqual([limits.erasedTracesMax + 1, 1, 1]);
    expect(traces.size).toBe(3);
  }
});

test('while the leader dies, a deletion waits for the next one, and is there once', async () => {
  const { cluster, leader, followers } = await readyStage(1_000);
  const deleted = followers[0].opened.deletions.deleteTraces(orderFor(1));
  lose(cluster, leader);
  expect(await cluster.scheduler.complete(deleted)).toBe(1);
  await cluster.runFor(500);
  expect(followers.map(numbersOf)).toEqual([[1], [1]]);
});

test('the list outlives the entries, on a node that starts again and on one with a new disk', async () => {
  const retention = { ageMs: 6_000, bytes: null };
  const cluster = await started({ retention, tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 } });
  const [first, second, third] = cluster.nodes;
  await cluster.scheduler.complete(first.opened.deletions.deleteTraces(orderFor(1)));
  third.crash();
  for (let trace = 10; trace < 40; trace += 1) {
    await cluster.write(first, [trace]);
    await cluster.runFor(1_000);
  }
  expect(first.opened.cluster.status).toMatchObject({ ready: true });
  await cluster.scheduler.complete(second.stop());
  await cluster.start(second, third);
  await cluster.caughtUp();
  await cluster.scheduler.complete(second.opened.deletions.deleteTraces(orderFor(2)));
  await cluster.runFor(500);
  expect(cluster.nodes.map(numbersOf)).toEqual([
    [1, 2],
    [1, 2],
    [1, 2],
  ]);
});

test('a node whose disk is slow answers as soon as the disk has the deletion, also if nothing else is written', async () => {
  const { cluster, followers } = await readyStage(1_000);
  const startMs = cluster.scheduler.nowMs;
  followers[0].disk.stall(startMs + 500);
  await cluster.scheduler.complete(followers[0].opened.deletions.deleteTraces(orderFor(1)));
  expect(cluster.scheduler.nowMs - startMs).toBeLessThan(2_000);
  expect(followers[0].log.filter((line) => line.startsWith('warn: nodes that are behind'))).toEqual([]);
});

test('a node that starts again hides the traces before it has applied the deletion again, and without the others', async () => {
  const { cluster, followers } = await readyStage(1_000);
  const [node] = followers;
  await cluster.write(node, [1, 2]);
  await cluster.scheduler.complete(node.opened.deletions.deleteTraces(orderFor(1)));
  for (const each of cluster.nodes) lose(cluster, each);
  // The index is a cache, so the node applies its log from the beginning.
  node.disk.keyValue('index').retainBatches(() => false);
  await cluster.start(node);
  expect((await cluster.read(node, 1, 'stale')).trace).toBeNull();
  await cluster.runFor(1_000);
  expect((await cluster.read(node, 1, 'stale')).trace).toBeNull();
  expect((await cluster.read(node, 2, 'stale')).trace).not.toBeNull();
});

test('while a member cannot read deletions, any node refuses at once and says what to do', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  cluster.nodes[2].formats = { oldest: 1, newest: 4 };
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  for (const { opened } of cluster.nodes)
    await expect(cluster.scheduler.complete(opened.deletions.deleteTraces(orderFor(1)))).rejects.toThrow(
      'upgrade them first',
    );
});

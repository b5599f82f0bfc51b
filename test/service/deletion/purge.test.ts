/**
 * Deleted traces are purged from the disks of all nodes, despite failures. The simulated disks are not compressed, so
 * the tests can search their raw bytes. A node's state is `clean` once it has purged the traces, and `away` while it is
 * disconnected.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { IndexScanner } from '../../../src/store/index/index-scanner.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, startReadyCluster, createSingleSpanExport, StoreCluster } from '../store-cluster.ts';

const secretTrace = 7;
const otherTraces = Array.from({ length: 12 }, (_, offset) => 100 + offset);

/** Returns the names of the node's key-value stores that contain the trace's span name in any value. */
function findStoresContaining({ disk }: ClusterNode, trace: number): string[] {
  const text = Buffer.from(`span of ${trace}`);
  return [...disk.keyValues].flatMap(([name, { contents }]) =>
    contents.all().some((key) => Buffer.from(contents.get(key) ?? []).includes(text)) ? [name] : [],
  );
}

const deleteSecret = (cluster: StoreCluster, node: ClusterNode): Promise<number> =>
  cluster.scheduler.complete(
    node.runningStore.deletions.deleteTraces({ traceIds: makeTraceId(secretTrace), spans: 1, ticket: null, by: null }),
  );

const areAllNodesClean = (node: ClusterNode): boolean =>
  node.runningStore.deletions.getNodeStatuses(1).every(({ state, sinceMs }) => state === 'clean' && sinceMs !== null);

/** Checks that no disk contains the deleted trace, and that all other traces are intact. */
async function expectPurged(cluster: StoreCluster, nodes: readonly ClusterNode[]): Promise<void> {
  for (const node of nodes) {
    expect([node.id, ...findStoresContaining(node, secretTrace)]).toEqual([node.id]);
    for (const trace of otherTraces) expect(await cluster.readSpanNames(node, trace)).toEqual([`span of ${trace}`]);
    expect(node.failure).toBeNull();
  }
}

test('purges a trace from all nodes despite a node that was down, a leader crash and restarts', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  await cluster.write(leader, [...otherTraces.slice(0, 6), secretTrace, ...otherTraces.slice(6)]);
  await cluster.waitUntilCaughtUp();
  const [downNode, otherFollower] = followers;
  expect(findStoresContaining(downNode, secretTrace)).toContain('log');
  for (const { id } of cluster.nodes) cluster.network.cut(downNode.id, id);
  downNode.crash();
  expect(await deleteSecret(cluster, otherFollower)).toBe(1);
  expect(otherFollower.runningStore.deletions.getNodeStatuses(1)).toContainEqual({
    id: downNode.id,
    state: 'away',
    sinceMs: null,
  });
  leader.crash();
  cluster.network.heal();
  await cluster.start(leader, downNode);
  await cluster.runUntil(() => downNode.runningStore.ready);
  expect((await cluster.read(downNode, secretTrace, 'stale')).trace).toBeNull();
  await cluster.waitUntilCaughtUp();
  await cluster.runUntil(() => areAllNodesClean(otherFollower));
  await expectPurged(cluster, cluster.nodes);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    await cluster.start(node);
  }
  await cluster.waitUntilCaughtUp();
  await cluster.runUntil(() => areAllNodesClean(otherFollower));
  await expectPurged(cluster, cluster.nodes);
});

test('finds hundreds of traces with one scan of the index per node, in memory and on disk', async () => {
  const { cluster, leader } = await startReadyCluster(1_000);
  const [early, late] = [2_000, 3_000].map((first) => Array.from({ length: 400 }, (_, offset) => first + offset)) as [
    number[],
    number[],
  ];
  const send = (traces: readonly number[]): Promise<unknown> =>
    cluster.scheduler.complete(
      leader.runningStore.write(Buffer.concat(traces.map((trace) => createSingleSpanExport(trace)))),
    );
  await send([...otherTraces, ...early]);
  await cluster.waitUntilCaughtUp();
  // A node flushes its index when it stops.
  for (const node of cluster.nodes) await cluster.scheduler.complete(node.stop());
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await send(late);
  const indexScans = vi.spyOn(IndexScanner.prototype, 'findBlocks');
  onTestFinished(() => indexScans.mockRestore());
  const traceIds = Buffer.concat([...early, ...late].map(makeTraceId));
  await cluster.scheduler.complete(
    leader.runningStore.deletions.deleteTraces({ traceIds, spans: 800, ticket: null, by: null }),
  );
  await cluster.runUntil(() => areAllNodesClean(leader));
  expect(indexScans).toHaveBeenCalledTimes(3);
  for (const node of cluster.nodes)
    for (const trace of [2_000, 2_217, 2_399, 3_000, 3_399]) expect(findStoresContaining(node, trace)).toEqual([]);
  await expectPurged(cluster, cluster.nodes);
});

test('does not restore a purged trace when repairing an entry from a node that still has it', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  const index = (await cluster.write(leader, [...otherTraces, secretTrace])).get(secretTrace) ?? 0;
  await cluster.waitUntilCaughtUp();
  const [first, second] = followers;
  const unpurgedEntry = Buffer.from(second.readEntryFromDisk(index) ?? '', 'hex');
  await deleteSecret(cluster, first);
  await cluster.runUntil(() => areAllNodesClean(first));
  expect(findStoresContaining(second, secretTrace)).toEqual([]);
  // Restore the unpurged entry on the other nodes, and remove the entry from the first one.
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    const value = node === first ? undefined : unpurgedEntry;
    node.disk.keyValue('log').apply([{ key: toByteKey(entryKey(index)), value }], true);
  }
  await cluster.start(...cluster.nodes);
  await cluster.runUntil(() => first.readEntryFromDisk(index) !== undefined);
  expect(findStoresContaining(second, secretTrace)).toContain('log');
  expect(findStoresContaining(first, secretTrace)).toEqual([]);
});

test('in mode ap, purges the local log before the node reports that it is clean', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const [node] = cluster.nodes;
  await cluster.write(node, [...otherTraces, secretTrace]);
  await cluster.runFor(1_000);
  // `log-own` is the store of the local log.
  expect(findStoresContaining(node, secretTrace)).toContain('log-own');
  await deleteSecret(cluster, node);
  await cluster.runUntil(() => areAllNodesClean(node));
  for (const member of cluster.nodes)
    expect([member.id, ...findStoresContaining(member, secretTrace)]).toEqual([member.id]);
});

test('in mode ap, a node is not clean while a local block from before the deletion is still being written', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const [node] = cluster.nodes;
  // Stall the next flush, which is that of the local log because the Raft log is idle.
  const { promise: gate, resolve: openGate } = Promise.withResolvers<void>();
  const spy = vi.spyOn(BlockLog.prototype, 'flush').mockImplementationOnce(async function (this: BlockLog) {
    await gate;
    return this.flush();
  });
  onTestFinished(() => spy.mockRestore());
  const write = node.runningStore.write(createSingleSpanExport(secretTrace)).catch(() => undefined);
  await cluster.runUntil(() => spy.mock.calls.length > 0);
  await deleteSecret(cluster, node);
  await cluster.runFor(20_000);
  expect(areAllNodesClean(node)).toBe(false);

  openGate();
  await cluster.scheduler.complete(write);
  await cluster.runUntil(() => areAllNodesClean(node));
  expect(findStoresContaining(node, secretTrace)).toEqual([]);
});

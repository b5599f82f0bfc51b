/**
 * Recovers a cluster from a follower that was still catching up. A base record, the equivalent of a Raft snapshot,
 * carries the leader's log metadata (`facts`) as of the trim. On such a follower, the metadata refers to entries beyond
 * the end of the log, which the recovered cluster will never have.
 */
import { expect, test } from 'vitest';
import { planCarryOver } from '../../src/recovery/compliance-state.ts';
import { recoverDirectory } from '../../src/recovery/recover-directory.ts';
import { readRecoverySource, requireBase } from '../../src/recovery/recovery-source.ts';
import type { LogMetadata, Mode } from '../../src/raft/types.ts';
import { encodeBaseRecord } from '../../src/store/log/base-record.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { baseKey, journalKey } from '../../src/store/log/log-keys.ts';
import { readLogStream } from '../../src/store/log/log-stream.ts';
import { type ClusterNode, StoreCluster } from '../service/store-cluster.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { bootPlatform, createBackup, startSingleNode } from './simulated-recovery.ts';

const fillerTraces = Array.from({ length: 12 }, (_, index) => 100 + index);

async function startCluster(mode: Mode): Promise<[cluster: StoreCluster, leader: ClusterNode, follower: ClusterNode]> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const leader = cluster.leader ?? expect.fail('the cluster has no leader');
  return [cluster, leader, cluster.nodes.find((node) => node !== leader) as ClusterNode];
}

/** Stops all nodes, and stores the leader's metadata in the follower's base, as installing a base would. */
async function installMetadata(
  cluster: StoreCluster,
  leader: ClusterNode,
  { disk }: ClusterNode,
): Promise<LogMetadata> {
  const { facts } = (await readLogStream((await createBackup(cluster, leader)).read())).base;
  for (const node of cluster.nodes) if (node.store !== null) node.crash();
  const rewriteBase = async (): Promise<void> => {
    const kvStore = await bootPlatform(cluster, disk).disk.openKeyValue('log');
    const value = encodeBaseRecord({ ...requireBase(await BlockLog.open({ kvStore })), facts });
    await kvStore.batch([{ type: 'put', key: baseKey, value }], { sync: true });
    await kvStore.close();
  };
  await cluster.scheduler.complete(rewriteBase());
  return facts ?? expect.fail('the leader has no metadata');
}

async function recover(cluster: StoreCluster, { id, disk }: ClusterNode): Promise<[ClusterNode, readonly string[]]> {
  const source = await cluster.scheduler.complete(readRecoverySource(bootPlatform(cluster, disk), id));
  const plan = planCarryOver([source], source);
  await cluster.scheduler.complete(recoverDirectory(bootPlatform(cluster, disk), source, plan));
  return [await startSingleNode(cluster, id, disk), plan.losses];
}

test('keeps a local block that the old cluster committed beyond the end of the log', async () => {
  const [cluster, leader, follower] = await startCluster('ap');
  cluster.network.cut(leader.id, follower.id, 'bulk');
  await cluster.write(leader, fillerTraces.slice(0, 5));
  await cluster.write(follower, [1]);
  await cluster.runFor(300);
  expect(await cluster.read(leader, 1, 'stale')).toMatchObject({ trace: expect.any(Uint8Array) as unknown });
  await installMetadata(cluster, leader, follower);

  const [node] = await recover(cluster, follower);
  await cluster.write(node, fillerTraces);
  await cluster.runFor(5_000);
  expect((await cluster.read(node, 1, 'stale')).trace).not.toBeNull();
});

test.each([true, false])(
  'keeps the deletions that the follower has stored, and accepts new ones (it has fetched the newest: %s)',
  async (isFetched) => {
    const [cluster, leader, follower] = await startCluster('cp');
    const deleteTrace = ({ runningStore }: ClusterNode, trace: number): Promise<number> =>
      cluster.scheduler.complete(
        runningStore.deletions.deleteTraces({ traceIds: makeTraceId(trace), spans: 1, ticket: null, by: null }),
      );
    await cluster.write(leader, [1, 2, 3]);
    await deleteTrace(leader, 1);
    await cluster.waitUntilCaughtUp();
    follower.crash();
    await cluster.write(leader, fillerTraces);
    await deleteTrace(leader, 2);
    // `erased` is the head of the leader's tombstone journal.
    const { erased } = await installMetadata(cluster, leader, follower);
    const key = journalKey(erased?.newest.index ?? expect.fail('the leader has no tombstone'), 'erase');
    if (isFetched)
      follower.disk.keyValue('log').apply([{ key: toByteKey(key), value: leader.disk.peek('log', key) }], true);

    const [node, losses] = await recover(cluster, follower);
    expect(losses).toEqual(isFetched ? [] : [expect.stringContaining('deletions')]);
    await deleteTrace(node, 3);
    await cluster.write(node, [...fillerTraces, ...fillerTraces]);
    node.crash();
    await cluster.start(node);
    await cluster.runUntil(() => node.runningStore.ready);
    const deletedTraces = [1, 2, 3].filter((trace) =>
      node.runningStore.cluster.isDeleted(makeTraceId(trace), 'default'),
    );
    expect(deletedTraces).toEqual(isFetched ? [1, 2, 3] : [1, 3]);
  },
);

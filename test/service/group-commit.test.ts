/**
 * Group commit: blocks that reach the leader while it is writing its log are replicated together (rule C7 in
 * docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { encodeTestExport } from '../store/export-fixtures.ts';
import { startReadyCluster, type ClusterFixture } from './store-cluster.ts';

/**
 * Writes to all nodes at once while the leader's disk stalls for `stallMs`. Returns the elapsed time in milliseconds.
 */
async function writeToAllNodes({ cluster, leader, followers }: ClusterFixture, stallMs: number): Promise<number> {
  const startedMs = cluster.scheduler.nowMs;
  leader.disk.stall(startedMs + stallMs);
  const writes = [leader, ...followers].map((node, n) =>
    node.runningStore.write(
      encodeTestExport([{ trace: n + 1, resource: 'r', scope: 's', text: 'a span', startNs: 1, endNs: 2 }]),
    ),
  );
  await cluster.scheduler.complete(Promise.all(writes));
  return cluster.scheduler.nowMs - startedMs;
}

test("replicates blocks that arrive during the leader's write in one append", async () => {
  const fixture = await startReadyCluster(500);
  const { cluster, leader, followers } = fixture;
  cluster.appends.length = 0;
  // Each node first batches its own exports for up to 2 ms.
  await writeToAllNodes(fixture, 1.5 * limits.groupCommitDelayMsMax);
  // The leader's own block is sent immediately. The two that are forwarded meanwhile are merged into one entry.
  for (const { id } of followers)
    expect(cluster.appends.filter(({ to }) => to === id).map(({ entries }) => entries)).toEqual([1, 1]);
  for (const trace of [1, 2, 3]) expect(await cluster.readSpanNames(leader, trace)).toHaveLength(1);
});

test('does not delay a block for a slow write on the leader, because the followers can commit it', async () => {
  const baselineMs = await writeToAllNodes(await startReadyCluster(500), 0);
  expect(await writeToAllNodes(await startReadyCluster(500), 2_000)).toBeLessThan(
    baselineMs + 2 * limits.groupCommitDelayMsMax,
  );
});

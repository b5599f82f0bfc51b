/** All clocks of a simulated cluster jump together, so no voter can correct the others. */
import { expect, test } from 'vitest';
import { restoreBackup } from '../../../src/recovery/restore-backup.ts';
import { dayMs } from '../../../src/common/units.ts';
import { bootPlatform, createBackup } from '../../recovery/simulated-recovery.ts';
import { StoreCluster } from '../../service/store-cluster.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';

/** Restarts the cluster with each clock offset in turn, and writes a trace. */
async function writeWithOffsets(offsetsDays: readonly number[]): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const [trace, days] of offsetsDays.entries()) {
    for (const node of cluster.nodes) {
      if (node.store !== null) node.crash();
      node.skew.offsetMs = days * dayMs;
    }
    await cluster.start(...cluster.nodes);
    await cluster.runFor(5_000);
    await cluster.write(cluster.nodes[0], [trace + 1]);
    await cluster.runFor(1_000);
  }
  return cluster;
}

test.each([
  { offsetsDays: [0, 365, 0], hasAlarm: true },
  { offsetsDays: [0, -365], hasAlarm: true },
  { offsetsDays: [0, -365, 0], hasAlarm: false },
  { offsetsDays: [0, 365], hasAlarm: false },
])(
  'after clock offsets of $offsetsDays days, all nodes have an alarm: $hasAlarm',
  async ({ offsetsDays, hasAlarm }) => {
    const { nodes } = await writeWithOffsets(offsetsDays);
    for (const { runningStore } of nodes) expect(runningStore.cluster.status.clockAlarm !== null).toBe(hasAlarm);
  },
);

test('a restore by time fails instead of omitting the entries that follow a future timestamp', async () => {
  const cluster = await writeWithOffsets([0, 365, 0]);
  const [node] = cluster.nodes;
  const files = [await createBackup(cluster, node)];
  const platform = bootPlatform(cluster, new SimDiskState(cluster.random.fork('restored')));
  const restoring = restoreBackup({ platform, files, node: node.id, until: { timeMs: platform.clock.nowMs() } });
  await expect(cluster.scheduler.complete(restoring)).rejects.toThrow('entry index');
});

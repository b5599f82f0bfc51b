/** The list of backups is replicated like any other state (rule BK5). */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { asIndex, type KnownBackup } from '../../src/raft/types.ts';
import { planBackupList } from '../../src/replication/backup-registry.ts';
import type { BackupReport } from '../../src/store/log/backup-record.ts';
import { StoreCluster } from '../service/store-cluster.ts';

const report: BackupReport = {
  id: 'a',
  destination: '/backup',
  host: 'one',
  first: 1,
  last: 9,
  startMs: 0,
  endMs: 5,
  purgedDeletion: 0,
  gaps: 0,
  isDiscontinued: false,
};
const known: KnownBackup = { ...report, index: asIndex(10), atMs: 0 };

test.each<[label: string, fields: Partial<BackupReport>, atMs: number, ids: string[] | null]>([
  ['an idle run is not recorded', { last: 10 }, limits.backupReportIdleMs - 1, null],
  ['an idle run is recorded after an hour', {}, limits.backupReportIdleMs, ['a']],
  ['a purge is recorded', { purgedDeletion: 1 }, 1, ['a']],
  ['a pruned range is recorded', { first: 4 }, 1, ['a']],
  ['a new backup replaces the one in its place', { id: 'b' }, 1, ['b']],
  ['the same path on another machine is another backup', { id: 'b', host: 'two' }, 1, ['a', 'b']],
  ['a shared directory is one backup', { host: 'two', gaps: 1 }, 1, ['a']],
])('%s', (_, fields, atMs, ids) => {
  const items = planBackupList(
    [known],
    { what: 'report', report: { ...report, ...fields }, hasNewData: false },
    { index: asIndex(11), atMs },
  );
  expect(items?.map(({ id }) => id) ?? null).toEqual(ids);
});

test('concurrent reports to all nodes are kept up to the limit, and survive a crash of all nodes', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.runFor(5_000);
  const send = (number: number): Promise<void> => {
    const { backups } = (cluster.nodes[number % cluster.nodes.length] ?? cluster.nodes[0]).runningStore.cluster;
    return backups.change({
      what: 'report',
      report: { ...report, id: `b${number}`, destination: `/${number}` },
      hasNewData: true,
    });
  };
  await cluster.scheduler.complete(Promise.all([0, 1, 2, 3, 4, 5].map(send)));
  for (let number = 6; number < limits.backupsMax; number += 1) await cluster.scheduler.complete(send(number));
  await expect(cluster.scheduler.complete(send(limits.backupsMax))).rejects.toMatchObject({ code: 'too-large' });
  await cluster.scheduler.complete(
    cluster.nodes[1].runningStore.cluster.backups.change({ what: 'forget', id: 'b0', destination: null }),
  );
  for (const node of cluster.nodes) node.crash();
  await cluster.start(...cluster.nodes);
  await cluster.runFor(5_000);
  for (const { runningStore } of cluster.nodes)
    expect(runningStore.cluster.backups.items).toHaveLength(limits.backupsMax - 1);
});

test('an idle report succeeds on a node whose clock is hours ahead of the leader', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.runFor(5_000);
  const follower =
    cluster.nodes.find(({ runningStore }) => runningStore.cluster.replicaStatus?.role !== 'leader') ?? cluster.nodes[0];
  follower.skew.offsetMs = 2 * limits.backupReportIdleMs;
  const { backups } = follower.runningStore.cluster;
  for (const last of [9, 10])
    await cluster.scheduler.complete(
      backups.change({ what: 'report', report: { ...report, last }, hasNewData: false }),
    );
  expect(backups.items).toMatchObject([{ last: 9 }]);
});

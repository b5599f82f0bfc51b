/** A restore does not bring back deleted traces, and they are purged from backup files. */
import { expect, test } from 'vitest';
import { type BackupFile, checkBackupFile } from '../../src/recovery/backup-file.ts';
import { BackupPurger } from '../../src/recovery/backup-purger.ts';
import { recoverDirectory } from '../../src/recovery/recover-directory.ts';
import { readRecoverySource } from '../../src/recovery/recovery-source.ts';
import { restoreBackup } from '../../src/recovery/restore-backup.ts';
import { verifyDirectory } from '../../src/recovery/verify-directory.ts';
import { asNodeId } from '../../src/raft/types.ts';
import type { Finding } from '../../src/store/finding.ts';
import {
  decodeDeletions,
  type DeletionList,
  encodeDeletions,
  mergeDeletionLists,
} from '../../src/store/log/deletion-list.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { ClusterNode, StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';
import { startSingleNode, createBackup, toBackupFile, bootPlatform } from './simulated-recovery.ts';

async function startCluster(options: Partial<StoreClusterOptions> = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

/** Deletes the traces, and returns the cluster's deletion list after a round trip through its file format. */
async function deleteTraces(
  cluster: StoreCluster,
  { runningStore }: ClusterNode,
  ...traces: readonly number[]
): Promise<DeletionList> {
  const traceIds = Buffer.concat(traces.map((trace) => makeTraceId(trace)));
  await cluster.scheduler.complete(
    runningStore.deletions.deleteTraces({ traceIds, spans: 1, ticket: 'DSR-812', by: 'ada' }),
  );
  const list = await cluster.scheduler.complete(runningStore.cluster.copyDeletions());
  expect(() => decodeDeletions(encodeDeletions(list).subarray(0, -1), 'the list')).toThrow('is corrupt');
  return decodeDeletions(encodeDeletions(list), 'the list');
}

interface RestoreTarget {
  readonly id: string;
  readonly deletions: DeletionList | null;
}

async function restoreToDisk(
  cluster: StoreCluster,
  files: readonly BackupFile[],
  { id, deletions }: RestoreTarget,
): Promise<SimDiskState> {
  const disk = new SimDiskState(cluster.random.fork(id));
  const options = { platform: bootPlatform(cluster, disk), files, node: asNodeId(id), until: null, deletions };
  await cluster.scheduler.complete(restoreBackup(options));
  return disk;
}

const restore = async (
  cluster: StoreCluster,
  files: readonly BackupFile[],
  target: RestoreTarget,
): Promise<ClusterNode> => startSingleNode(cluster, target.id, await restoreToDisk(cluster, files, target));

const countSpans = async (cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<number[]> => {
  const counts: number[] = [];
  for (const trace of traces) counts.push((await cluster.readSpanNames(node, trace)).length);
  return counts;
};

test('restoring a backup that predates a deletion omits the trace, and keeps the deletion in force', async () => {
  const cluster = await startCluster();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const oldBackup = await createBackup(cluster, first);
  const deletions = await deleteTraces(cluster, first, 2);
  const node = await restore(cluster, [oldBackup], { id: 'n7', deletions });
  expect(await countSpans(cluster, node, [1, 2, 3])).toEqual([1, 0, 1]);
  expect(node.runningStore.deletions.completedDeletions).toMatchObject([
    { deletion: 1, traces: 1, ticket: 'DSR-812', by: 'ada' },
  ]);
  // The client sends the trace again, and another deletion follows.
  await cluster.write(node, [2, 4]).catch(() => undefined);
  const newDeletions = await deleteTraces(cluster, node, 3);
  expect(await countSpans(cluster, node, [1, 2, 3, 4])).toEqual([1, 0, 0, 1]);

  // Merging the lists of the old and the new cluster counts each deletion once.
  const merged = mergeDeletionLists([deletions, newDeletions]);
  expect(merged?.parts.map(({ deletion }) => deletion)).toEqual([1, 2]);
  const restoredAgain = await restore(cluster, [oldBackup], { id: 'n8', deletions: merged });
  expect(await countSpans(cluster, restoredAgain, [1, 2, 3])).toEqual([1, 0, 0]);
});

test('purging a backup file removes deleted traces, and leaves a valid file', async () => {
  const cluster = await startCluster();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const oldBackup = await createBackup(cluster, first);
  const deletions = await deleteTraces(cluster, first, 2);
  const purger = new BackupPurger(deletions, simCodec);
  expect(await purger.needsPurge(oldBackup, null)).toBe(true);
  const chunks: Uint8Array[] = [];
  for await (const chunk of purger.streamPurgedFile(oldBackup, null)) chunks.push(chunk);
  const purged = await toBackupFile(chunks);
  expect(purged.name).toBe(oldBackup.name);
  expect(await purger.needsPurge(purged, null)).toBe(false);
  await checkBackupFile(purged, null);
  const node = await restore(cluster, [purged], { id: 'n7', deletions: null });
  expect(await countSpans(cluster, node, [1, 2, 3])).toEqual([1, 0, 1]);
});

test('a deletion that has expired from the log stays in force after a restore or a recovery', async () => {
  const retention = { ageMs: 6_000, bytes: null };
  const cluster = await startCluster({ retention, tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 } });
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2]);
  const oldBackup = await createBackup(cluster, first);
  await deleteTraces(cluster, first, 2);
  for (let trace = 10; trace < 30; trace += 1) {
    await cluster.write(first, [trace]);
    await cluster.runFor(1_000);
  }
  const deletions = await cluster.scheduler.complete(first.runningStore.cluster.copyDeletions());
  const lateBackup = await createBackup(cluster, first);
  expect(lateBackup.first).toBeGreaterThan(deletions.parts[0]?.index ?? 0);
  // Without the deletion list, the restore could not tell which traces must stay deleted.
  await expect(restore(cluster, [lateBackup], { id: 'n6', deletions: null })).rejects.toThrow('pass --deletions FILE');
  const restored = await restore(cluster, [oldBackup], { id: 'n7', deletions });
  expect(await countSpans(cluster, restored, [1, 2])).toEqual([1, 0]);

  for (const node of cluster.nodes) node.crash();
  const machine = bootPlatform(cluster, first.disk);
  await cluster.scheduler.complete(
    readRecoverySource(machine, first.id).then((source) => recoverDirectory(machine, source)),
  );
  const recovered = await startSingleNode(cluster, first.id, first.disk);
  expect(recovered.runningStore.deletions.completedDeletions).toMatchObject([{ deletion: 1, traces: 1 }]);
  await cluster.write(recovered, [2, 3]).catch(() => undefined);
  expect(await countSpans(cluster, recovered, [2, 3])).toEqual([0, 1]);
});

test('a restored node knows of the deletions before it has replayed its log', async () => {
  const cluster = await startCluster();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const oldBackup = await createBackup(cluster, first);
  const deletions = await deleteTraces(cluster, first, 2);
  const disk = await restoreToDisk(cluster, [oldBackup], { id: 'n7', deletions });
  const findings: Finding[] = [];
  const verified = await cluster.scheduler.complete(
    verifyDirectory({
      disk: bootPlatform(cluster, disk).disk,
      codec: simCodec,
      onFinding: (finding) => findings.push(finding),
    }),
  );
  // An unclean block still contains a deleted trace.
  expect({ ...verified, findings }).toMatchObject({ deletedTraces: 1, uncleanBlocks: 1, findings: [] });
  const node = new ClusterNode(asNodeId('n7'), cluster, [asNodeId('n7')], disk);
  await cluster.start(node);
  expect(node.runningStore.deletions.completedDeletions).toMatchObject([{ deletion: 1, traces: 1 }]);
});

test('applies a deletion that is in the backup files but missing from the list after an interrupted backup', async () => {
  const cluster = await startCluster();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const deletions = await deleteTraces(cluster, first, 2);
  await deleteTraces(cluster, first, 3);
  const node = await restore(cluster, [await createBackup(cluster, first)], { id: 'n7', deletions });
  await cluster.scheduler.complete(node.stop());
  await cluster.start(node);
  await cluster.runUntil(() => node.runningStore.ready);
  await cluster.write(node, [3]).catch(() => undefined);
  expect(await countSpans(cluster, node, [1, 2, 3])).toEqual([1, 0, 0]);
  expect(node.runningStore.deletions.completedDeletions).toMatchObject([{ deletion: 1 }, { deletion: 2 }]);
});

test('restoring a backup from before the first deletion omits the trace, and a joining node receives the deletion', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [first] = cluster.nodes;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(first, [1, 2, 3]);
  const oldBackup = await createBackup(cluster, first);
  const deletions = await deleteTraces(cluster, first, 2);
  for (const node of cluster.nodes) node.crash();

  const { runningStore } = await restore(cluster, [oldBackup], { id: 'n7', deletions });
  const node = cluster.createJoiningNode('n8');
  await cluster.start(node);
  await cluster.runUntil(() => runningStore.cluster.status.applicants.length > 0);
  await cluster.scheduler.complete(
    runningStore.cluster.changeMembers({ kind: 'add', node: node.id, replaces: null, expected: null }),
  );
  await cluster.runUntil(() => node.runningStore.ready);
  await deleteTraces(cluster, node, 3);
  expect(await countSpans(cluster, node, [1, 2, 3])).toEqual([1, 0, 0]);
  await cluster.runUntil(() => node.runningStore.deletions.getNodeStatuses(2).every(({ state }) => state === 'clean'));
});

/** Deleted traces do not come back from a backup, and vanish from its files. */
import { expect, test } from 'vitest';
import { type BackupFile, checkBackupFile } from '../../../src/cli/offline/backup-file.ts';
import { BackupPurger } from '../../../src/cli/offline/backup-purger.ts';
import { recoverDirectory } from '../../../src/cli/offline/recover-directory.ts';
import { readRecoverySource } from '../../../src/cli/offline/recovery-source.ts';
import { restoreBackup } from '../../../src/cli/offline/restore-backup.ts';
import { verifyDirectory } from '../../../src/cli/offline/verify-directory.ts';
import { asNodeId } from '../../../src/raft/types.ts';
import type { Finding } from '../../../src/store/finding.ts';
import {
  decodeDeletions,
  type DeletionList,
  encodeDeletions,
  mergeDeletionLists,
} from '../../../src/store/log/deletion-list.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { ClusterNode, StoreCluster, type StoreClusterOptions } from '../../service/store-cluster.ts';
import { alone, backup, fileOf, machineFor } from './simulated-recovery.ts';

async function started(options: Partial<StoreClusterOptions> = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  return cluster;
}

async function erase(
  cluster: StoreCluster,
  { opened }: ClusterNode,
  ...traces: readonly number[]
): Promise<DeletionList> {
  const traceIds = Buffer.concat(traces.map((trace) => makeTraceId(trace)));
  await cluster.scheduler.complete(opened.deletions.deleteTraces({ traceIds, spans: 1, ticket: 'DSR-812', by: 'ada' }));
  const list = await cluster.scheduler.complete(opened.cluster.copyDeletions());
  expect(() => decodeDeletions(encodeDeletions(list).subarray(0, -1), 'the list')).toThrow('is damaged');
  return decodeDeletions(encodeDeletions(list), 'the list');
}

interface Restoring {
  readonly id: string;
  readonly deletions: DeletionList | null;
}

async function restoredDisk(
  cluster: StoreCluster,
  files: readonly BackupFile[],
  { id, deletions }: Restoring,
): Promise<SimDiskState> {
  const disk = new SimDiskState(cluster.random.fork(id));
  const options = { platform: machineFor(cluster, disk), files, node: asNodeId(id), until: null, deletions };
  await cluster.scheduler.complete(restoreBackup(options));
  return disk;
}

const restore = async (cluster: StoreCluster, files: readonly BackupFile[], how: Restoring): Promise<ClusterNode> =>
  alone(cluster, how.id, await restoredDisk(cluster, files, how));

const textsOf = async (cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<number[]> => {
  const counts: number[] = [];
  for (const trace of traces) counts.push((await cluster.textsOf(node, trace)).length);
  return counts;
};

test('a backup of before the deletion is restored without it, and knows it from then on', async () => {
  const cluster = await started();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const old = await backup(cluster, first);
  const deletions = await erase(cluster, first, 2);
  const node = await restore(cluster, [old], { id: 'n7', deletions });
  expect(await textsOf(cluster, node, [1, 2, 3])).toEqual([1, 0, 1]);
  expect(node.opened.deletions.all).toMatchObject([{ deletion: 1, traces: 1, ticket: 'DSR-812', by: 'ada' }]);
  // The client sends the trace again, and another deletion follows.
  await cluster.write(node, [2, 4]).catch(() => undefined);
  const both = await erase(cluster, node, 3);
  expect(await textsOf(cluster, node, [1, 2, 3, 4])).toEqual([1, 0, 0, 1]);

  // The list of the old cluster and that of the new one: each deletion counts once.
  const joined = mergeDeletionLists([deletions, both]);
  expect(joined?.parts.map(({ deletion }) => deletion)).toEqual([1, 2]);
  const again = await restore(cluster, [old], { id: 'n8', deletions: joined });
  expect(await textsOf(cluster, again, [1, 2, 3])).toEqual([1, 0, 0]);
});

test('a file of a backup loses deleted traces, and is whole', async () => {
  const cluster = await started();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const old = await backup(cluster, first);
  const deletions = await erase(cluster, first, 2);
  const cleaner = new BackupPurger(deletions, simCodec);
  expect(await cleaner.needsPurge(old, null)).toBe(true);
  const chunks: Uint8Array[] = [];
  for await (const chunk of cleaner.readPurged(old, null)) chunks.push(chunk);
  const clean = await fileOf(chunks);
  expect(clean.name).toBe(old.name);
  expect(await cleaner.needsPurge(clean, null)).toBe(false);
  await checkBackupFile(clean, null);
  const node = await restore(cluster, [clean], { id: 'n7', deletions: null });
  expect(await textsOf(cluster, node, [1, 2, 3])).toEqual([1, 0, 1]);
});

test('after the deletion has expired from the log, a backup and a recovered node still know it', async () => {
  const retention = { ageMs: 6_000, bytes: null };
  const cluster = await started({ retention, tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 } });
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2]);
  const old = await backup(cluster, first);
  await erase(cluster, first, 2);
  for (let trace = 10; trace < 30; trace += 1) {
    await cluster.write(first, [trace]);
    await cluster.runFor(1_000);
  }
  const deletions = await cluster.scheduler.complete(first.opened.cluster.copyDeletions());
  const late = await backup(cluster, first);
  expect(late.first).toBeGreaterThan(deletions.parts[0]?.index ?? 0);
  // Without its list, nobody would know what must not come back.
  await expect(restore(cluster, [late], { id: 'n6', deletions: null })).rejects.toThrow('give --deletions FILE');
  const restored = await restore(cluster, [old], { id: 'n7', deletions });
  expect(await textsOf(cluster, restored, [1, 2])).toEqual([1, 0]);

  for (const node of cluster.nodes) node.crash();
  const machine = machineFor(cluster, first.disk);
  await cluster.scheduler.complete(
    readRecoverySource(machine.disk, first.id).then((source) => recoverDirectory(machine, source)),
  );
  const recovered = await alone(cluster, first.id, first.disk);
  expect(recovered.opened.deletions.all).toMatchObject([{ deletion: 1, traces: 1 }]);
  await cluster.write(recovered, [2, 3]).catch(() => undefined);
  expect(await textsOf(cluster, recovered, [2, 3])).toEqual([0, 1]);
});

test('a restored node knows the deletions before it has read its log', async () => {
  const cluster = await started();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const old = await backup(cluster, first);
  const deletions = await erase(cluster, first, 2);
  const disk = await restoredDisk(cluster, [old], { id: 'n7', deletions });
  const findings: Finding[] = [];
  const verified = await cluster.scheduler.complete(
    verifyDirectory({ disk: machineFor(cluster, disk).disk, codec: simCodec, onFinding: (one) => findings.push(one) }),
  );
  expect({ ...verified, findings }).toMatchObject({ deletedTraces: 1, uncleanBlocks: 1, findings: [] });
  const node = new ClusterNode(asNodeId('n7'), cluster, [asNodeId('n7')], disk);
  await cluster.start(node);
  expect(node.opened.deletions.all).toMatchObject([{ deletion: 1, traces: 1 }]);
});

test('a deletion counts that the files of a backup have, and its list lacks: that run was interrupted', async () => {
  const cluster = await started();
  const [first] = cluster.nodes;
  await cluster.write(first, [1, 2, 3]);
  const deletions = await erase(cluster, first, 2);
  await erase(cluster, first, 3);
  const node = await restore(cluster, [await backup(cluster, first)], { id: 'n7', deletions });
  await cluster.scheduler.complete(node.stop());
  await cluster.start(node);
  await cluster.until(() => node.opened.ready);
  await cluster.write(node, [3]).catch(() => undefined);
  expect(await textsOf(cluster, node, [1, 2, 3])).toEqual([1, 0, 0]);
  expect(node.opened.deletions.all).toMatchObject([{ deletion: 1 }, { deletion: 2 }]);
});

test('a backup of before the upgrade is restored without the trace, and a node that joins knows the deletion', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [first, , last] = cluster.nodes;
  last.formats = { oldest: 1, newest: 4 };
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.write(first, [1, 2, 3]);
  const old = await backup(cluster, first);
  await cluster.scheduler.complete(last.stop());
  last.formats = first.formats;
  await cluster.start(last);
  await cluster.until(() => first.opened.cluster.replicaStatus?.formatLevel === first.formats.newest);
  const deletions = await erase(cluster, first, 2);
  for (const node of cluster.nodes) node.crash();

  const { opened } = await restore(cluster, [old], { id: 'n7', deletions });
  const node = cluster.newcomer('n8');
  await cluster.start(node);
  await cluster.until(() => opened.cluster.status.applicants.length > 0);
  await cluster.scheduler.complete(
    opened.cluster.changeMembers({ kind: 'add', node: node.id, replaces: null, expected: null }),
  );
  await cluster.until(() => node.opened.ready);
  await erase(cluster, node, 3);
  expect(await textsOf(cluster, node, [1, 2, 3])).toEqual([1, 0, 0]);
  await cluster.until(() => node.opened.deletions.getNodeStatuses(2).every(({ state }) => state === 'clean'));
});

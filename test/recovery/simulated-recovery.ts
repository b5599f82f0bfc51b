/** Backs up, restores and recovers a simulated cluster, as the commands do. */
import { type BackupFile, formatBackupFileName } from '../../src/recovery/backup-file.ts';
import { getRequiredFormatLevel } from '../../src/raft/format-level.ts';
import { asIndex, asNodeId } from '../../src/raft/types.ts';
import { encodeEntry, getPosition } from '../../src/store/log/entry.ts';
import { encodeLogStreamHeader, readLogStream } from '../../src/store/log/log-stream.ts';
import { ClockSkew } from '../sim/platform/clock.ts';
import type { SimDiskState } from '../sim/platform/disk-state.ts';
import { bootSimPlatform, type SimPlatform } from '../sim/platform/platform.ts';
import { ClusterNode, type StoreCluster } from '../service/store-cluster.ts';

/** Returns a node's whole log, as `quorate backup` stores it. */
export async function createBackup(cluster: StoreCluster, { runningStore }: ClusterNode): Promise<BackupFile> {
  return cluster.scheduler.complete(
    (async () => {
      const chunks: Uint8Array[] = [];
      for await (const chunk of (await runningStore.cluster.copyLog(null)).segment) chunks.push(chunk);
      return toBackupFile(chunks);
    })(),
  );
}

/** Returns a backup of an older format level: the start of a node's log, up to the first entry of a later level. */
export async function createOldBackup(
  cluster: StoreCluster,
  node: ClusterNode,
  formatLevel: number,
): Promise<BackupFile> {
  const { base, entries } = await readLogStream((await createBackup(cluster, node)).read());
  const chunks = [encodeLogStreamHeader({ ...base, formatLevel, facts: undefined })];
  for await (const entry of entries) {
    if (getRequiredFormatLevel(entry) > formatLevel) break;
    chunks.push(encodeEntry(entry));
  }
  return toBackupFile(chunks);
}

export async function toBackupFile(chunks: readonly Uint8Array[]): Promise<BackupFile> {
  const read = async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    yield* chunks;
  };
  const { base, entries } = await readLogStream(read());
  let { index, hash } = base.position;
  for await (const entry of entries) ({ index, hash } = getPosition(entry));
  const range = { first: asIndex(base.position.index + 1), last: index, hash };
  return { ...range, name: formatBackupFileName(range), read };
}

export const bootPlatform = ({ scheduler, random }: StoreCluster, disk: SimDiskState): SimPlatform =>
  bootSimPlatform({ scheduler, disk, skew: new ClockSkew() }, random.fork(`command at ${scheduler.nowMs}`));

/** Starts a single-node cluster on the given disk, and waits until it is ready. */
export async function startSingleNode(cluster: StoreCluster, id: string, disk: SimDiskState): Promise<ClusterNode> {
  const node = new ClusterNode(asNodeId(id), cluster, [asNodeId(id)], disk);
  cluster.joiningNodes.push(node);
  await cluster.start(node);
  await cluster.runUntil(() => node.runningStore.ready);
  return node;
}

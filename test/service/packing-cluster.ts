/** Helpers for simulated clusters whose nodes pack their logs within seconds. */
import { onTestFinished, vi } from 'vitest';
import { verifyDirectory } from '../../src/recovery/verify-directory.ts';
import type { PackingStatus } from '../../src/replication/maintenance/packer.ts';
import { TransferClient } from '../../src/replication/transfer/transfer-client.ts';
import { parsePackKey } from '../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { successorKey } from '../../src/store/record.ts';
import { bootPlatform } from '../recovery/simulated-recovery.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from './store-cluster.ts';

export const packAfterMs = 500;

/** Hides all donors until the test ends, so that a new node gets its packs from the leader (rule P6 in docs/protocol.md). */
export function disableStateTransfer(): void {
  const donors = vi.spyOn(TransferClient.prototype, 'donors', 'get').mockReturnValue([]);
  onTestFinished(() => donors.mockRestore());
}

/** `configure` is called for each node before it starts. */
export async function startPackingCluster(
  options: Partial<StoreClusterOptions> = {},
  configure: (node: ClusterNode) => void = () => undefined,
): Promise<StoreCluster> {
  // Verify almost none of the log at startup, which would load the entries into memory.
  const cluster = new StoreCluster({
    logVerifyBytes: 1,
    ...options,
    // The negative minimum savings allow packs that are larger than the tiny entries of these tests.
    tuning: { packEntriesMax: 8, packPollMs: 100, packSavingsPercentMin: -1_000, ...options.tuning },
  });
  for (const node of cluster.nodes) {
    node.packAfterMs = packAfterMs;
    configure(node);
  }
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

export function getPackingStatus({ id, runningStore }: ClusterNode): PackingStatus {
  const { packingStatus } = runningStore.cluster;
  if (packingStatus === null) throw new Error(`${id} has no log`);
  return packingStatus;
}

/** Returns the keys and records of the packs on a node's disk, without their indexes. */
export const listStoredPacks = ({ disk }: ClusterNode): (readonly [Uint8Array, Uint8Array])[] =>
  disk.entries(packStoreName).filter(([key]) => parsePackKey(key) !== null);

/** Flips a bit in the middle one of a node's packs. */
export function corruptStoredPack(node: ClusterNode): void {
  const packs = listStoredPacks(node);
  const [key] = packs[packs.length >> 1] ?? [];
  if (key === undefined) throw new Error(`${node.id} has no packs`);
  node.disk.flipBit(packStoreName, { gte: key, lt: successorKey(key) });
}

export const getAppliedIndex = (node: ClusterNode): number => node.runningStore.cluster.replicaStatus?.applied ?? 0;

/** Runs until none of the entries that the nodes have applied remains in their log stores. */
export async function waitUntilPacked(cluster: StoreCluster, ...nodes: readonly ClusterNode[]): Promise<void> {
  await cluster.waitUntilCaughtUp();
  for (const node of nodes)
    for (let index = getAppliedIndex(node); index > 0; index -= 1)
      if (node.readEntryFromDisk(index) !== undefined)
        await cluster.runUntil(() => node.readEntryFromDisk(index) === undefined);
}

/** Stops a node, applies `change`, and starts the node again. */
export async function restartNode(
  cluster: StoreCluster,
  node: ClusterNode,
  change: Partial<Pick<ClusterNode, 'packAfterMs' | 'codec' | 'formats'>> = {},
): Promise<void> {
  await cluster.scheduler.complete(node.stop());
  Object.assign(node, change);
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
}

/** Returns the findings of `quorate verify` for a stopped node, and the number of blocks that it checked. */
export async function verifyNode(
  cluster: StoreCluster,
  { disk, codec }: ClusterNode,
): Promise<{ readonly findings: readonly string[]; readonly blocks: number }> {
  const findings: string[] = [];
  const { blocks } = await cluster.scheduler.complete(
    verifyDirectory({
      disk: bootPlatform(cluster, disk).disk,
      codec,
      onFinding: ({ part, where, what }) => findings.push(`${part}, ${where}: ${what}`),
    }),
  );
  return { findings, blocks };
}

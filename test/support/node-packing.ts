/** Makes a real node convert its log entries into packs (columnar storage), and waits until it has finished. */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { PackingStatus } from '../../src/replication/maintenance/packer.ts';
import { fetchMetric } from './metrics.ts';
import { eventually } from './quorate-client.ts';
import { hangTimeoutMs } from './timeouts.ts';

/** Rejects if packing has failed. */
export async function fetchPackingStatus({ id, http }: LocalNode): Promise<PackingStatus> {
  const { packing } = (await (await fetch(`${http}/api/v1/cluster`)).json()) as { packing?: PackingStatus | null };
  if (packing == null) throw new Error(`${id} does not report the status of packing`);
  if (packing.state === 'failed') throw new Error(`packing failed on ${id}: ${packing.error}`);
  return packing;
}

/** Resolves once the node has at least one pack, and no entries left to pack. */
export const waitUntilPacked = (node: LocalNode, timeoutMs = hangTimeoutMs): Promise<PackingStatus> =>
  eventually(
    `${node.id} to pack its log`,
    async () => {
      const status = await fetchPackingStatus(node);
      return status.packCount > 0 && status.pendingBytes === 0 && status;
    },
    { timeoutMs, intervalMs: 200 },
  );

/** Resolves once no run of the node is waiting for its index. */
export async function waitUntilIndexed({ id, http }: LocalNode, timeoutMs = hangTimeoutMs): Promise<void> {
  const isIndexed = async (): Promise<boolean> => (await fetchMetric(http, 'quorate_run_index_pending_packs')) === 0;
  await eventually(`${id} to index its packs`, isIndexed, { timeoutMs, intervalMs: 200 });
}

/** Stops the node so that it packs all of its entries at the next start. */
export async function stopForPacking(node: LocalNode): Promise<void> {
  // Only entries in the flushed index are eligible, and a clean shutdown flushes all of them.
  const exitStatus = await node.stop();
  if (exitStatus !== 'exit code 0') throw new Error(`${node.id} did not shut down cleanly (${exitStatus})`);
  node.environment = { ...node.environment, QUORATE_PACK_AFTER: '1s' };
  await delay(1_000);
}

/** Restarts the node, and resolves once it has packed all of its earlier entries. */
export async function packLog(node: LocalNode, timeoutMs = hangTimeoutMs): Promise<PackingStatus> {
  await stopForPacking(node);
  await node.start();
  return waitUntilPacked(node, timeoutMs);
}

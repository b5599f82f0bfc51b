/** The offline commands account for the local log of a node, even if that log or the hard state is missing. */
import { expect, test } from 'vitest';
import { exportLocalLog } from '../../../src/cli/offline/export-local-log.ts';
import { readRecoverySource } from '../../../src/cli/offline/recovery-source.ts';
import { verifyDirectory } from '../../../src/cli/offline/verify-directory.ts';
import { localStoreNames } from '../../../src/replication/ap/local-log.ts';
import { StoreCluster } from '../../service/store-cluster.ts';
import { bootPlatform } from './simulated-recovery.ts';

/** Returns a crashed cluster whose first node has two unreplicated blocks. */
async function createCrashedCluster(): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const [node, ...peers] = cluster.nodes;
  for (const peer of peers) peer.crash();
  for (const trace of [1, 2]) await cluster.write(node, [trace]);
  await cluster.runFor(1_000);
  node.crash();
  return cluster;
}

test('recover and verify count the local blocks without a hard state', async () => {
  const cluster = await createCrashedCluster();
  const [{ id, disk }] = cluster.nodes;
  disk.slotFiles.delete('hard-state');
  const platform = bootPlatform(cluster, disk);
  const summary = await cluster.scheduler.complete(verifyDirectory({ ...platform, onFinding: () => undefined }));
  const source = await cluster.scheduler.complete(readRecoverySource(platform, id));
  expect([summary.ownBlocks, source.localBlockCount]).toEqual([2, 2]);
});

test.each([
  ['intact', { blocks: 2, missingBlocks: 0 }],
  ['missing', { blocks: 0, missingBlocks: 2 }],
])('export counts the blocks of a local log that is %s', async (condition, expected) => {
  const cluster = await createCrashedCluster();
  const [{ disk }] = cluster.nodes;
  if (condition === 'missing') disk.keyValues.delete(localStoreNames.log);
  const options = { platform: bootPlatform(cluster, disk), send: async () => undefined, onProgress: () => undefined };
  expect(await cluster.scheduler.complete(exportLocalLog(options))).toMatchObject(expected);
});

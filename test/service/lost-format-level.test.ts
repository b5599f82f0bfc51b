/** A node learns the cluster's format level again after it has lost its hard state (rule B4 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { restartNode } from './packing-cluster.ts';
import { createSingleSpanExport, StoreCluster } from './store-cluster.ts';

test("a node that has lost its hard state returns to the cluster's level, although its base predates the upgrade", async () => {
  // Startup verifies only the last few entries, so it does not see the entry that raised the level.
  const cluster = new StoreCluster({ logVerifyBytes: 500 });
  const [node, , oldNode] = cluster.nodes;
  oldNode.formats = { ...supportedFormatLevels, newest: supportedFormatLevels.newest - 1 };
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await restartNode(cluster, oldNode, { formats: supportedFormatLevels });
  const getLevel = (): number | undefined => node.runningStore.cluster.replicaStatus?.formatLevel;
  await cluster.runUntil(() => node.runningStore.ready && getLevel() === supportedFormatLevels.newest);
  await cluster.write(node, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);

  node.crash();
  node.disk.slotFiles.delete('hard-state');
  await cluster.start(node);
  await cluster.runFor(10_000);

  expect(node.runningStore.cluster.replicaStatus?.role).toBe('follower');
  expect(getLevel()).toBe(supportedFormatLevels.newest);
  const written = node.runningStore.write(createSingleSpanExport(11), { tenant: 'prod', writer: 'shop' });
  await expect(cluster.scheduler.complete(written)).resolves.toMatchObject({ mode: 'cp' });
});

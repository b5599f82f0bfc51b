/** Tests the cache of recent blocks that all event subscribers of a node share. */
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { startReadyCluster } from './store-cluster.ts';

test('caches the events of only the newest blocks, even if the blocks have few traces', async () => {
  const { eventCacheTracesMax } = limits;
  onTestFinished(() => void Object.assign(limits, { eventCacheTracesMax }));
  // Each block counts as at least 64 traces, so the cache holds two blocks.
  Object.assign(limits, { eventCacheTracesMax: 128 });
  const { cluster, leader } = await startReadyCluster(1_000);
  const feed = leader.runningStore.events;
  const afterIndex = feed.appliedIndex;
  await cluster.write(leader, [1, 2, 3, 4]);
  const readEvents = async () =>
    (await cluster.scheduler.complete(feed.read(afterIndex, { services: null, onlyErrors: false }))).events;

  const [first, second] = [await readEvents(), await readEvents()];
  expect(second.map(({ json }) => json)).toEqual(first.map(({ json }) => json));
  // A cache hit returns the same object.
  expect(second.map((event) => first.includes(event))).toEqual([false, false, true, true]);
});

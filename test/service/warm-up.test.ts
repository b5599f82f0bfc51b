/** The scan that prepares the query engine after a start or a purge. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { silentLogger } from '../../src/common/logger.ts';
import { RunSession } from '../../src/query/tasks/run-session.ts';
import { minWarmUpIndexBytes, WarmUp } from '../../src/service/warm-up.ts';
import { EngineCluster, packingNode } from './engine/engine-cluster.ts';
import { createSpan, listNumbers } from './engine/plain-spans.ts';

async function launch(indexBytes: number) {
  const cluster = await EngineCluster.launch([packingNode]);
  const [node] = cluster.nodes;
  for (const span of listNumbers(20)) await cluster.send(node, [createSpan(span)]);
  await cluster.runFor(30_000);
  const { statistics, executor } = node.runningStore;
  const startWorkers = vi.fn<() => void>();
  const warmUp = new WarmUp({
    store: { statistics, executor, cluster: { runIndexTotals: { bytes: indexBytes } } },
    clock: cluster.getRaftNode(node).context.platform.clock,
    logger: silentLogger,
    startWorkers,
  });
  const collect = vi.spyOn(RunSession.prototype, 'collect');
  onTestFinished(() => void vi.restoreAllMocks());
  const countScannedRuns = async (): Promise<number> => {
    collect.mockClear();
    await cluster.runFor(10_000);
    return collect.mock.calls.length;
  };
  return { warmUp, statistics, startWorkers, countScannedRuns };
}

test('a warm-up scans the runs once, caches no result, and then stays idle', async () => {
  const { warmUp, startWorkers, countScannedRuns } = await launch(minWarmUpIndexBytes);
  warmUp.schedule(0);
  const runCount = await countScannedRuns();
  expect(runCount).toBeGreaterThan(0);
  expect(await countScannedRuns()).toBe(0);
  for (const delayMs of [1_000, 2_000, 3_000]) warmUp.schedule(delayMs);
  expect(await countScannedRuns()).toBe(runCount);
  expect(startWorkers).toHaveBeenCalledTimes(2);
});

test('a small store starts no worker', async () => {
  const { warmUp, startWorkers, countScannedRuns } = await launch(minWarmUpIndexBytes - 1);
  warmUp.schedule(0);
  expect(await countScannedRuns()).toBe(0);
  expect(startWorkers).not.toHaveBeenCalled();
});

test('a warm-up that fails is retried, unless the node has stopped', async () => {
  const { warmUp, statistics, countScannedRuns } = await launch(minWarmUpIndexBytes);
  vi.spyOn(statistics, 'tabulateSpans').mockRejectedValueOnce(new Error('not ready'));
  warmUp.schedule(0);
  expect(await countScannedRuns()).toBeGreaterThan(0);
  warmUp.schedule(1_000);
  warmUp.stop();
  expect(await countScannedRuns()).toBe(0);
});

/**
 * A file was uploaded but the response was lost, so the log has no record of the file when one of its traces is
 * deleted.
 */
import { expect, test, vi } from 'vitest';
import { makeTraceId } from '../store/export-fixtures.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { hasTrace, MemoryWorker } from './memory-worker.ts';

test('a purge is not complete while an unrecorded file contains the deleted trace', async () => {
  const worker = new MemoryWorker();
  const write = worker.write.bind(worker);
  const writeSpy = vi.spyOn(worker, 'write').mockImplementation(async (task) => {
    await write(task);
    throw new Error('the response was lost');
  });
  const archive = { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker };
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, archive });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(2_000);
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2]);
  const traceId = Buffer.from(makeTraceId(1)).toString('hex');
  const isStored = (): boolean => [...worker.files.values()].flat().some(({ payload }) => hasTrace(payload, traceId));
  await cluster.runUntil(isStored);
  const { deletions } = node.runningStore;
  await cluster.scheduler.complete(
    deletions.deleteTraces({ traceIds: makeTraceId(1), spans: 1, ticket: null, by: null }),
  );
  const getProgress = () =>
    deletions.completedDeletions.map(({ index }) => node.runningStore.archive.getPurgeProgress(index))[0];
  await cluster.runFor(20_000);
  // `sinceMs` is the time at which the purge was completed.
  expect([isStored(), getProgress()]).toMatchObject([true, { sinceMs: null }]);
  writeSpy.mockRestore();
  await cluster.runFor(90_000);
  expect([isStored(), getProgress()]).toEqual([false, expect.objectContaining({ sinceMs: expect.any(Number) })]);
});

/** A file is in the archive, its answer was lost, and so the log does not name it when a trace in it is deleted. */
import { expect, test, vi } from 'vitest';
import { traceIdOf } from '../store/exports.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { hasTrace, MemoryWorker } from './memory-worker.ts';

test('the archive is not called clean while such a file has the trace', async () => {
  const place = new MemoryWorker();
  const write = place.write.bind(place);
  const losing = vi.spyOn(place, 'write').mockImplementation(async (task) => {
    await write(task);
    throw new Error('the answer was lost');
  });
  const archive = { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker: place };
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, archive });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.runFor(2_000);
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2]);
  const traceId = Buffer.from(traceIdOf(1)).toString('hex');
  const isStored = (): boolean => [...place.files.values()].flat().some(({ payload }) => hasTrace(payload, traceId));
  await cluster.until(isStored);
  const { deletions } = node.opened;
  await cluster.scheduler.complete(
    deletions.deleteTraces({ traceIds: traceIdOf(1), spans: 1, ticket: null, by: null }),
  );
  const state = () => deletions.all.map(({ index }) => node.opened.archive.getPurgeProgress(index))[0];
  await cluster.runFor(20_000);
  expect([isStored(), state()]).toMatchObject([true, { sinceMs: null }]);
  losing.mockRestore();
  await cluster.runFor(90_000);
  expect([isStored(), state()]).toEqual([false, expect.objectContaining({ sinceMs: expect.any(Number) })]);
});

/** A purge must complete even if a hold appends another `archive` entry while the purge is rewriting a file. */
import { expect, test } from 'vitest';
import { hasTrace, MemoryWorker } from './memory-worker.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { StoreCluster } from '../service/store-cluster.ts';

const toHexTraceId = (trace: number): string => Buffer.from(makeTraceId(trace)).toString('hex');

test('a hold placed during a purge does not leave the deleted trace in the archive', async () => {
  const worker = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker },
    tuning: { archiveMarginMs: 1_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(2_000);
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3]);
  await cluster.runFor(12_000);
  const findFilesWithTrace = (trace: number): string[] =>
    [...worker.files].flatMap(([name, entries]) =>
      entries.some(({ payload }) => hasTrace(payload, toHexTraceId(trace))) ? [name] : [],
    );
  expect(findFilesWithTrace(1)).toHaveLength(1);
  let purgeCount = 0;
  worker.delay = async () => {
    purgeCount += 1;
    if (purgeCount > 1) return;
    const { archive } = node.runningStore;
    await archive.requestChange({
      what: 'hold',
      traceId: toHexTraceId(3),
      ticket: 'case 12',
      by: 'ada',
      seen: archive.latestEntryIndex,
    });
  };
  await cluster.scheduler.complete(
    node.runningStore.deletions.deleteTraces({ traceIds: makeTraceId(1), spans: 1, ticket: null, by: null }),
  );
  await cluster.runFor(60_000);
  expect(findFilesWithTrace(1)).toEqual([]);
});

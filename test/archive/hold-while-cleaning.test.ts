/** Another `archive` entry comes while a file is written again without a deleted trace. */
import { expect, test } from 'vitest';
import { hasTrace, MemoryWorker } from './memory-worker.ts';
import { traceIdOf } from '../store/exports.ts';
import { StoreCluster } from '../service/store-cluster.ts';

const idOf = (trace: number): string => Buffer.from(traceIdOf(trace)).toString('hex');

test('a hold that comes while a file is written again leaves no deleted trace behind', async () => {
  const place = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker: place },
    tuning: { archiveAroundMs: 1_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.runFor(2_000);
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3]);
  await cluster.runFor(12_000);
  const filesWith = (trace: number): string[] =>
    [...place.files].flatMap(([name, entries]) =>
      entries.some(({ payload }) => hasTrace(payload, idOf(trace))) ? [name] : [],
    );
  expect(filesWith(1)).toHaveLength(1);
  let cleanings = 0;
  place.delay = async () => {
    cleanings += 1;
    if (cleanings > 1) return;
    const { archive } = node.opened;
    await archive.change({
      what: 'hold',
      traceId: idOf(3),
      ticket: 'case 12',
      by: 'ada',
      seen: archive.latestEntryIndex,
    });
  };
  await cluster.scheduler.complete(
    node.opened.deletions.deleteTraces({ traceIds: traceIdOf(1), spans: 1, ticket: null, by: null }),
  );
  await cluster.runFor(60_000);
  expect(filesWith(1)).toEqual([]);
});

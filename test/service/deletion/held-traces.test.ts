/** A trace that is under a hold cannot be deleted. */
import { expect, test } from 'vitest';
import { toError } from '../../../src/common/errors.ts';
import { MemoryWorker } from '../../archive/memory-worker.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { StoreCluster } from '../store-cluster.ts';

test("rejects the deletion of a held trace with the hold's ticket, hides nothing, and succeeds after the release", async () => {
  const settings = { everyMs: 5_000, keep: [] };
  const archive = { location: 'memory', settings, worker: new MemoryWorker() };
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, archive });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(2_000);
  const [{ runningStore: firstStore }, { runningStore: secondStore }] = cluster.nodes;
  await cluster.write(cluster.nodes[0], [1, 2]);
  const traceId = Buffer.from(makeTraceId(1)).toString('hex');
  const hold = {
    what: 'hold',
    traceId,
    ticket: 'case 12',
    by: 'ada',
    seen: firstStore.archive.latestEntryIndex,
  } as const;
  await cluster.scheduler.complete(firstStore.archive.requestChange(hold));

  const command = { traceIds: Buffer.concat([makeTraceId(1), makeTraceId(2)]), spans: 2, ticket: null, by: 'bob' };
  const tryDelete = (): Promise<number | string> =>
    cluster.scheduler.complete(
      secondStore.deletions.deleteTraces(command).catch((error: unknown) => toError(error).message),
    );
  expect(await tryDelete()).toContain(`nothing was deleted because of legal holds: ${traceId} is held for case 12.`);
  expect(secondStore.deletions.completedDeletions).toEqual([]);
  expect((await cluster.read(cluster.nodes[0], 2)).trace).not.toBeNull();

  await cluster.scheduler.complete(secondStore.archive.requestChange({ what: 'release', traceId, ticket: null }));
  expect(await tryDelete()).toBe(1);
  expect((await cluster.read(cluster.nodes[0], 1)).trace).toBeNull();
});

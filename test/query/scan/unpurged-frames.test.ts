/**
 * Removing deleted traces from a block drops the frames that become empty, which renumbers the others. Until the purger
 * has rebuilt the index window, its summary still has the old frame numbers.
 */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { encodeTestExport, makeTraceId } from '../../store/export-fixtures.ts';
import { startReadyCluster } from '../../service/store-cluster.ts';

test('a search finds a trace in a block whose first frame held only deleted traces', async () => {
  const { cluster, leader } = await startReadyCluster(0);
  const store = leader.runningStore;
  const span = { resource: 'r', scope: 's', startNs: 1, endNs: 2 };
  const fillerCount = Math.ceil((2 * limits.frameRawBytesTarget) / 100);
  const deletedTraces = Array.from({ length: fillerCount }, (_, index) => index + 1);
  const spans = deletedTraces.map((trace) => ({ ...span, trace, text: 'deleted'.padEnd(60, '.') }));
  await cluster.scheduler.complete(
    store.write(encodeTestExport([...spans, { ...span, trace: fillerCount + 1, text: 'kept' }])),
  );
  const countKept = async (): Promise<number> => {
    const request = { query: parseQuery('operation:kept'), time: allTime, limit: 10, after: null, timeBudgetMs: 1_000 };
    return (await cluster.scheduler.complete(store.searches.readPage(request, null))).traces.length;
  };
  expect(await countKept()).toBe(1);

  const traceIds = Buffer.concat(deletedTraces.map(makeTraceId));
  const deletion = store.deletions.deleteTraces({ traceIds, spans: fillerCount, ticket: null, by: null });
  await cluster.runUntil(() => store.deletions.completedDeletions.length === 1);
  expect(await countKept(), 'before the purge').toBe(1);
  await cluster.scheduler.complete(deletion);
  await cluster.runUntil(() => store.deletions.getNodeStatuses(1).every(({ state }) => state === 'clean'));
  expect(await countKept(), 'after the purge').toBe(1);
});

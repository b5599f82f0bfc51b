/** Partial results of aggregations, and what happens to a partitioned one between its passes. */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { AggregateResponse } from '../../../src/common/aggregate-response.ts';
import { KiB } from '../../../src/common/units.ts';
import { QueryProgress } from '../../../src/query/budget/progress.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import type { StatisticsService } from '../../../src/service/statistics.ts';
import { EngineCluster, inMemoryNode } from './engine-cluster.ts';
import { allSpans, createSpan, lastHour, listNumbers, minuteSteps, toTraceId } from './plain-spans.ts';

const request = { traces: allSpans, time: lastHour, measures: [{ kind: 'traces' }] } as const;
const control = { timeoutMs: 600_000, wantsPartials: true };

async function launch(queryMemoryBytes: number) {
  const cluster = await EngineCluster.launch([{ tuning: { ...inMemoryNode.tuning, queryMemoryBytes } }]);
  const [node] = cluster.nodes;
  for (const minute of listNumbers(10))
    await cluster.send(
      node,
      listNumbers(20, 20 * minute).map((n) => createSpan(n, {}, minute)),
    );
  await cluster.settle();
  return { cluster, node, api: node.runningStore.getScopedReadApi({ services: null }) };
}

test('partial results are marked, have no zeros for unread steps, and leave the final result exact', async () => {
  const { cluster, api } = await launch(1_024 * KiB);
  const partials: unknown[] = [];
  const setPartial = vi.spyOn(QueryProgress.prototype, 'setPartial');
  vi.spyOn(QueryProgress.prototype, 'updatePartial').mockImplementation(
    async () => void partials.push(await setPartial.mock.lastCall?.[0]?.()),
  );
  onTestFinished(() => void vi.restoreAllMocks());
  const { result } = await cluster.scheduler.complete(
    api.runLong(control, (reads) => measureSpans(reads, 'stale', { ...request, stepMs: minuteSteps.stepMs })),
  );
  const partial = (partials as AggregateResponse[]).find(({ total }) => total.spans > 0);
  const counts = partial?.total.series?.[0];
  expect([partial?.isComplete, counts?.[0], counts?.[9]]).toEqual([false, null, 20]);
  expect(result).toMatchObject({ isComplete: true, total: { values: [200] } });
});

test.each([
  ['a write is invisible', { isComplete: true, total: { spans: 200, values: [200] } }],
  ['a deletion restarts the query', { isComplete: true, total: { spans: 150, values: [150] } }],
  ['a timeout marks the result', { isComplete: false }],
] as const)('between two partitions, %s', async (event, expected) => {
  const { cluster, node, api } = await launch(8 * KiB);
  const resumed = Promise.withResolvers<void>();
  let isPaused = false;
  const timeoutMs = event === 'a timeout marks the result' ? 10_000 : control.timeoutMs;
  const deadlineMs = cluster.scheduler.nowMs + timeoutMs;
  const response = api.runLong({ timeoutMs }, (reads) => {
    const tabulateSpans: StatisticsService['tabulateSpans'] = async (consistency, query) => {
      if ((isPaused ||= query.valuePartition?.index === 1)) await resumed.promise;
      return reads.statistics.tabulateSpans(consistency, query);
    };
    return measureSpans({ ...reads, statistics: { tabulateSpans } }, 'stale', request);
  });
  await cluster.runUntilDone(() => isPaused);
  if (event === 'a write is invisible')
    await cluster.send(
      node,
      listNumbers(50, 200).map((n) => createSpan(n)),
    );
  else if (event === 'a deletion restarts the query') await cluster.deleteTraces(node, listNumbers(50).map(toTraceId));
  else await cluster.runFor(deadlineMs + 500 - cluster.scheduler.nowMs);
  resumed.resolve();
  expect((await cluster.scheduler.complete(response)).result).toMatchObject(expected);
});

/**
 * Reads from a cluster while traces are being deleted. test/api/query/deleted-traces.test.ts covers every route on one
 * node.
 */
import { expect, test } from 'vitest';
import type { Mode } from '../../../src/raft/types.ts';
import { serviceGrouping } from '../../../src/query/statistics/call-rates.ts';
import { createStepsBetween } from '../../../src/query/time/time-steps.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from '../store-cluster.ts';

async function startCluster(mode: Mode, traces: readonly number[]): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await write(cluster, cluster.nodes[2], traces);
  await cluster.runUntil(() => cluster.nodes[2].runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

async function write(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<void> {
  for (const trace of traces) await cluster.scheduler.complete(node.runningStore.write(createSingleSpanExport(trace)));
}

const deleteTraces = (
  cluster: StoreCluster,
  { runningStore }: ClusterNode,
  traces: readonly number[],
): Promise<number> =>
  cluster.scheduler.complete(
    runningStore.deletions.deleteTraces({
      traceIds: Buffer.concat(traces.map(makeTraceId)),
      spans: 0,
      ticket: null,
      by: null,
    }),
  );

/** Also checks that the list of services is based on the same spans. */
async function countSpans({ scheduler }: StoreCluster, { runningStore }: ClusterNode): Promise<number> {
  const count = async (method: 'computeCallRates' | 'listSeries'): Promise<number> => {
    const rates = runningStore.statistics[method]('stale', createStepsBetween(0, 1e14, 1e14), serviceGrouping);
    const { series } = (await scheduler.complete(rates)).result;
    return series.flatMap(({ calls }) => calls).reduce((sum, calls) => sum + calls, 0);
  };
  const spanCount = await count('computeCallRates');
  expect(await count('listSeries')).toBe(spanCount);
  return spanCount;
}

test('in mode ap, hides unreplicated spans as soon as the node learns that their trace was deleted', async () => {
  const cluster = await startCluster('ap', [1, 2, 3]);
  const [n1, n2, n3] = cluster.nodes;
  for (const node of [n1, n2]) node.crash();
  await cluster.runFor(3_000);
  await write(cluster, n3, [1, 4, 5]);
  expect(n3.runningStore.cluster.unreplicated.blocks).toBe(3);
  n3.crash();
  await cluster.start(n1, n2);
  await cluster.runUntil(() => n1.runningStore.ready && n2.runningStore.ready);
  await deleteTraces(cluster, n1, [1, 4]);
  await cluster.start(n3);
  await cluster.runUntil(() => n3.runningStore.deletions.completedDeletions.length === 1);
  const page = await cluster.scheduler.complete(n3.runningStore.read(makeTraceId(4), 'stale'));
  expect(page.trace).toBeNull();
  expect(await countSpans(cluster, n3)).toBe(3);
  await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  for (const node of [n1, n2, n3]) expect(await countSpans(cluster, node)).toBe(3);
});

test('does not return deleted traces from a search that started before the deletion', async () => {
  const cluster = await startCluster('cp', [1, 2, 3]);
  const [n1] = cluster.nodes;
  const query = { traces: { kind: 'some', spans: { kind: 'and', operands: [] } }, lastMs: null } as const;
  const request = { query, time: { fromNs: 0n, toNs: 1_000n }, limit: 10, after: null, timeBudgetMs: 1_000 };
  const { results } = await cluster.scheduler.complete(n1.runningStore.searches.streamPage(request, null));
  const first = await cluster.scheduler.complete(results.next());
  expect(first.done).toBe(false);
  await deleteTraces(cluster, n1, [1, 2, 3]);
  expect(await cluster.scheduler.complete(results.next())).toMatchObject({ done: true });
});

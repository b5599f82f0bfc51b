/**
 * The statistics of a cluster are equal on all nodes in mode cp. In mode ap, they include each node's unreplicated
 * spans.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Limits, limits } from '../../src/common/limits.ts';
import { minuteMs, nsPerMs } from '../../src/common/units.ts';
import type { Mode } from '../../src/raft/types.ts';
import { serviceGrouping } from '../../src/query/statistics/call-rates.ts';
import { everySpan } from '../../src/query/language/query.ts';
import { scanSpans, SpanScan } from '../../src/query/scan/span-scan.ts';
import { createStepsBetween, createStepsWithin } from '../../src/query/time/time-steps.ts';
import type { AggregationResult } from '../../src/service/views/consistency.ts';
import { encodeTestExport } from '../store/export-fixtures.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from './store-cluster.ts';

async function startCluster(mode: Mode, tuning: Partial<Limits> = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, tuning });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

async function write(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<void> {
  for (const trace of traces) await cluster.scheduler.complete(node.runningStore.write(createSingleSpanExport(trace)));
}

/** A single step that covers all time. */
const allTime = createStepsBetween(0, 1e14, 1e14);

const awaitResult = async <Result extends object>(
  { scheduler }: StoreCluster,
  read: Promise<AggregationResult<Result>>,
): Promise<Result> => (await scheduler.complete(read)).result;

/** Returns the node's span counts: from call rates, and then the sample size and the total from the service map. */
async function countSpans(cluster: StoreCluster, { runningStore }: ClusterNode): Promise<number[]> {
  const { statistics } = runningStore;
  const rates = await awaitResult(cluster, statistics.computeCallRates(null, allTime, serviceGrouping));
  const map = await awaitResult(cluster, statistics.readServiceMap(null, allTime.time, { at: null, hops: 1 }));
  return [...rates.series.flatMap(({ calls }) => calls), map.sample.spans, map.sample.of];
}

test('in mode cp, every node counts all acknowledged spans', async () => {
  const cluster = await startCluster('cp');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n1, [1, 2]);
  await write(cluster, n2, [3]);
  for (const node of [n1, n2, n3]) expect((await countSpans(cluster, node)).slice(0, 2)).toEqual([3, 3]);
});

test('in mode ap, a node also counts its unreplicated spans, and none twice', async () => {
  const cluster = await startCluster('ap');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n3, [1, 2, 3]);
  await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  for (const node of [n1, n2]) node.crash();
  await cluster.runFor(3_000);
  await write(cluster, n3, [4, 5]);
  expect(n3.runningStore.cluster.unreplicated.blocks).toBe(2);
  expect((await countSpans(cluster, n3)).slice(0, 2)).toEqual([5, 5]);
  await cluster.start(n1, n2);
  await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  for (const node of [n1, n2, n3]) expect((await countSpans(cluster, node)).slice(0, 2)).toEqual([5, 5]);
});

test('in mode ap, a scan includes a backlog that is replicated while it runs (rule H8)', async () => {
  const cluster = await startCluster('ap', { readDeadlineMs: 60_000 });
  const [n1, n2, n3] = cluster.nodes;
  const { runningStore: store } = n3;
  for (const node of [n1, n2]) node.crash();
  // These traces fill an index window, which is then written to disk.
  const spans = Array.from({ length: 9_000 }, (_, n) => ({
    trace: n + 1,
    resource: 'r',
    scope: 's',
    text: 't',
    startNs: 1,
    endNs: 2,
  }));
  await cluster.scheduler.complete(store.write(encodeTestExport(spans)));
  await cluster.runFor(limits.indexFlushMs + 1_000);
  await cluster.start(n1, n2);
  const read = store.statistics.withRollupView(null, async (view) => {
    expect(store.cluster.unreplicated.blocks).toBeGreaterThan(0);
    await new Promise<void>((resolve) => void cluster.scheduler.after(20_000, resolve));
    expect(store.cluster.unreplicated.blocks).toBe(0);
    let count = 0;
    await scanSpans({ condition: everySpan, time: allTime.time }, view, () => (count += 1));
    return { count };
  });
  expect(await cluster.scheduler.complete(read)).toMatchObject({ count: spans.length });
});

test('in mode ap, a restarted node counts no span twice, even in its first response', async () => {
  const cluster = await startCluster('ap');
  const [, , n3] = cluster.nodes;
  const traces = Array.from({ length: 20 }, (_, offset) => offset + 1);
  await write(cluster, n3, traces);
  await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  n3.crash();
  await cluster.start(n3);
  for (let poll = 0; poll < 20; poll += 1) {
    const [spans] = await countSpans(cluster, n3);
    expect(spans, `poll ${poll}`).toBe(traces.length);
    await cluster.runFor(5);
  }
});

/** Returns the accuracy that call rates and the span histogram report: `all` if exact, or else bounds on the count. */
async function getAccuracies(cluster: StoreCluster, { runningStore }: ClusterNode): Promise<unknown[]> {
  const rates = await awaitResult(cluster, runningStore.statistics.computeCallRates(null, allTime, serviceGrouping));
  const all = { kind: 'some', spans: { kind: 'and', operands: [] } } as const;
  const histogram = await awaitResult(cluster, runningStore.statistics.computeHistogram(null, allTime, all));
  return [rates.counted, histogram.counted];
}
const twice = (accuracy: unknown): unknown[] => [accuracy, accuracy];

async function expectExactCount(cluster: StoreCluster, node: ClusterNode, spanCount: number): Promise<void> {
  expect(await getAccuracies(cluster, node)).toEqual(twice('all'));
  expect((await countSpans(cluster, node))[0]).toBe(spanCount);
}

test('counts a resent export once, on every node and after a restart', async () => {
  const cluster = await startCluster('cp');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n1, [1, 2]);
  expect(await getAccuracies(cluster, n1)).toEqual(twice('all'));
  await write(cluster, n2, [2]);
  await cluster.waitUntilCaughtUp();
  for (const node of [n1, n2, n3]) await expectExactCount(cluster, node, 2);
  n3.crash();
  await cluster.start(n3);
  await cluster.waitUntilCaughtUp();
  await write(cluster, n3, [1]);
  await expectExactCount(cluster, n3, 2);
});

test.each([
  ['excludes', 20_000, 1],
  ['includes', 40_000, 2],
])('counts exactly if a range that ends within a minute %s a resent span', async (_, toMs, calls) => {
  const cluster = await startCluster('cp');
  const [node] = cluster.nodes;
  for (const startSeconds of [10, 30, 30]) {
    const startNs = startSeconds * 1e9;
    const span = { trace: startSeconds, resource: 'r', scope: 's', text: `at ${startNs}`, startNs, endNs: startNs + 1 };
    await cluster.scheduler.complete(node.runningStore.write(encodeTestExport([span])));
  }
  const steps = createStepsWithin({ fromNs: 0n, toNs: BigInt(toMs) * nsPerMs }, minuteMs);
  const rates = await awaitResult(cluster, node.runningStore.statistics.computeCallRates(null, steps, serviceGrouping));
  expect(rates).toMatchObject({ counted: 'all', series: [{ calls: [calls] }] });
});

test('searches the index once for all resent blocks in a partly covered minute', async () => {
  const cluster = await startCluster('cp');
  const [node] = cluster.nodes;
  const findCandidates = vi.spyOn(SpanScan.prototype, 'findCandidates');
  onTestFinished(() => findCandidates.mockRestore());
  const steps = createStepsWithin({ fromNs: 0n, toNs: 40_000n * nsPerMs }, minuteMs);
  const countIndexSearches = async (traces: readonly number[]): Promise<number> => {
    await write(cluster, node, traces);
    findCandidates.mockClear();
    await awaitResult(cluster, node.runningStore.statistics.computeCallRates(null, steps, serviceGrouping));
    return findCandidates.mock.calls.length;
  };
  const withOneResentBlock = await countIndexSearches([1, 1]);
  expect(await countIndexSearches([2, 2, 3, 3])).toBe(withOneResentBlock);
});

test('counts an export in atMost but not in atLeast if another cell may also have stored it', async () => {
  const cluster = await startCluster('cp');
  const [n1] = cluster.nodes;
  await write(cluster, n1, [1]);
  await cluster.scheduler.complete(n1.runningStore.write(createSingleSpanExport(2), { origin: { isSecondTry: true } }));
  expect(await getAccuracies(cluster, n1)).toEqual(twice({ atLeast: 1, atMost: 2 }));
});

test('in mode ap, counts an export that two nodes received once, before and after replication', async () => {
  const cluster = await startCluster('ap');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n1, [1, 2]);
  await cluster.runUntil(() => n1.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  for (const node of [n1, n2]) node.crash();
  await cluster.runFor(3_000);
  await write(cluster, n3, [2, 3]);
  expect(n3.runningStore.cluster.unreplicated.blocks).toBe(2);
  await expectExactCount(cluster, n3, 3);
  await cluster.start(n1, n2);
  await cluster.runUntil(() => n3.runningStore.cluster.unreplicated.blocks === 0);
  await cluster.waitUntilCaughtUp();
  for (const node of [n1, n2, n3]) await expectExactCount(cluster, node, 3);
});

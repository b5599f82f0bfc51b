/** Statistics of a cluster: equal on all nodes in mode cp, and with what only one node has in mode ap. */
import { expect, test } from 'vitest';
import type { Mode } from '../../src/raft/types.ts';
import { byService } from '../../src/query/aggregate/call-rates.ts';
import { createStepsBetween } from '../../src/query/scan/time-steps.ts';
import type { AggregationResult } from '../../src/service/consistency.ts';
import { type ClusterNode, smallExport, StoreCluster } from './store-cluster.ts';

async function founded(mode: Mode): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  return cluster;
}

async function write(cluster: StoreCluster, node: ClusterNode, traces: readonly number[]): Promise<void> {
  for (const trace of traces) await cluster.scheduler.complete(node.opened.write(smallExport(trace)));
}

/** One step for all times. */
const ever = createStepsBetween(0, 1e14, 1e14);

const asked = async <Answer extends object>(
  { scheduler }: StoreCluster,
  read: Promise<AggregationResult<Answer>>,
): Promise<Answer> => (await scheduler.complete(read)).result;

/** How many spans the node counts, by services and by the blocks. */
async function counted(cluster: StoreCluster, { opened }: ClusterNode): Promise<number[]> {
  const { statistics } = opened;
  const rates = await asked(cluster, statistics.callRates(null, ever, byService));
  const map = await asked(cluster, statistics.serviceMap(null, ever.time, { at: null, hops: 1 }));
  return [...rates.series.flatMap(({ calls }) => calls), map.sample.spans, map.sample.of];
}

test('in mode cp, every node counts what was acknowledged', async () => {
  const cluster = await founded('cp');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n1, [1, 2]);
  await write(cluster, n2, [3]);
  for (const node of [n1, n2, n3]) expect((await counted(cluster, node)).slice(0, 2)).toEqual([3, 3]);
});

test('in mode ap, a node also counts the spans that only it has, and none twice', async () => {
  const cluster = await founded('ap');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n3, [1, 2, 3]);
  await cluster.until(() => n3.opened.cluster.unreplicated.blocks === 0);
  await cluster.caughtUp();
  for (const node of [n1, n2]) node.crash();
  await cluster.runFor(3_000);
  await write(cluster, n3, [4, 5]);
  expect(n3.opened.cluster.unreplicated.blocks).toBe(2);
  expect((await counted(cluster, n3)).slice(0, 2)).toEqual([5, 5]);
  await cluster.start(n1, n2);
  await cluster.until(() => n3.opened.cluster.unreplicated.blocks === 0);
  await cluster.caughtUp();
  for (const node of [n1, n2, n3]) expect((await counted(cluster, node)).slice(0, 2)).toEqual([5, 5]);
});

test('in mode ap, a node that starts again counts nothing twice, from its first answer on', async () => {
  const cluster = await founded('ap');
  const [, , n3] = cluster.nodes;
  const traces = Array.from({ length: 20 }, (_, at) => at + 1);
  await write(cluster, n3, traces);
  await cluster.until(() => n3.opened.cluster.unreplicated.blocks === 0);
  await cluster.caughtUp();
  n3.crash();
  await cluster.start(n3);
  for (let looks = 0; looks < 20; looks += 1) {
    const [spans] = await counted(cluster, n3);
    expect(spans, `look ${looks}`).toBe(traces.length);
    await cluster.runFor(5);
  }
});

/** What `quorate services` and the chart of all spans say of their sums. */
async function toldOf(cluster: StoreCluster, { opened }: ClusterNode): Promise<unknown[]> {
  const rates = await asked(cluster, opened.statistics.callRates(null, ever, byService));
  const all = { kind: 'some', spans: { kind: 'and', of: [] } } as const;
  const histogram = await asked(cluster, opened.statistics.histogram(null, ever, all));
  return [rates.counted, histogram.counted];
}
const twice = (answer: unknown): unknown[] => [answer, answer];

test('an export that came again is in atMost, and not in atLeast: on every node, and after a restart', async () => {
  const cluster = await founded('cp');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n1, [1, 2]);
  expect(await toldOf(cluster, n1)).toEqual(twice('all'));
  await write(cluster, n2, [2]);
  await cluster.caughtUp();
  for (const node of [n1, n2, n3]) expect(await toldOf(cluster, node)).toEqual(twice({ atLeast: 2, atMost: 3 }));
  n3.crash();
  await cluster.start(n3);
  await cluster.caughtUp();
  await write(cluster, n3, [1]);
  expect(await toldOf(cluster, n3)).toEqual(twice({ atLeast: 2, atMost: 4 }));
});

test('an export that another cell may have, too, is in atMost alone', async () => {
  const cluster = await founded('cp');
  const [n1] = cluster.nodes;
  await write(cluster, n1, [1]);
  await cluster.scheduler.complete(n1.opened.write(smallExport(2), { origin: { isSecondTry: true } }));
  expect(await toldOf(cluster, n1)).toEqual(twice({ atLeast: 1, atMost: 2 }));
});

test('in mode ap, an export that came to two nodes is in atMost alone, before and after it is copied', async () => {
  const cluster = await founded('ap');
  const [n1, n2, n3] = cluster.nodes;
  await write(cluster, n1, [1, 2]);
  await cluster.until(() => n1.opened.cluster.unreplicated.blocks === 0);
  await cluster.caughtUp();
  for (const node of [n1, n2]) node.crash();
  await cluster.runFor(3_000);
  await write(cluster, n3, [2, 3]);
  expect(n3.opened.cluster.unreplicated.blocks).toBe(2);
  expect(await toldOf(cluster, n3)).toEqual(twice({ atLeast: 3, atMost: 4 }));
  await cluster.start(n1, n2);
  await cluster.until(() => n3.opened.cluster.unreplicated.blocks === 0);
  await cluster.caughtUp();
  for (const node of [n1, n2, n3]) expect(await toldOf(cluster, node)).toEqual(twice({ atLeast: 3, atMost: 4 }));
});

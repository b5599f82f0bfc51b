/** Compares the statistics of every node in a cluster with a full scan of the exports that the cluster accepted. */
import { expect, test } from 'vitest';
import { asNodeId } from '../../src/raft/types.ts';
import { createOperationGrouping, serviceGrouping } from '../../src/query/statistics/call-rates.ts';
import { minuteMs } from '../../src/common/units.ts';
import { createStepsBetween } from '../../src/query/time/time-steps.ts';
import { epochMs } from '../sim/platform/clock.ts';
import { randomExport } from '../store/blocks/random-spans.ts';
import { computeReferenceRollups } from '../store/blocks/reference-rollups.ts';
import { type RollupCountsByKey, sumReferenceRollups, sumRollups } from '../store/index/indexed-node.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from './store-cluster.ts';

const allTraces = { kind: 'some', spans: { kind: 'and', operands: [] } } as const;
const allTime = { fromNs: 0n, toNs: (1n << 64n) - 1n };
const exportOptions = { nowMs: epochMs, serviceCount: 3, versionCount: 2, operationCount: 4, addressCount: 6 };

/** A cluster, together with the exports that were sent to it. */
class RecordingCluster {
  readonly cluster: StoreCluster;
  readonly random = new SeededRandom(35);
  readonly exports: Uint8Array[] = [];

  constructor(options: Omit<StoreClusterOptions, 'logVerifyBytes'> = {}) {
    this.cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  }

  async start(): Promise<void> {
    await this.cluster.start(...this.cluster.nodes);
    await this.cluster.waitUntilCaughtUp();
  }

  /** Sends random exports sequentially, each through a random one of `nodes`. */
  async send(count: number, nodes: readonly ClusterNode[] = this.cluster.nodes): Promise<void> {
    for (let sent = 0; sent < count; sent += 1) {
      const request = randomExport(this.random, 1 + this.random.below(8), exportOptions);
      this.exports.push(request);
      await this.cluster.scheduler.complete(this.random.pick(nodes).runningStore.write(request));
    }
  }

  /** Returns all rollups of a node, or null while it reports that some spans have not been counted yet. */
  async readCounts({ runningStore }: ClusterNode): Promise<RollupCountsByKey | null> {
    const { rollups } = await this.cluster.scheduler.complete(
      runningStore.statistics.withRollupView(null, async (view) => {
        const windows = await view.rollupWindows(allTime);
        return { rollups: await Promise.all(windows.map((window) => window.readRollups())) };
      }),
    );
    return rollups.every((windowRollups) => windowRollups !== null) ? sumRollups(rollups) : null;
  }

  get expectedCounts(): RollupCountsByKey {
    return sumReferenceRollups(computeReferenceRollups(this.exports).values());
  }

  /** Returns the node's results for a fixed set of aggregations, as JSON. */
  async runAggregations({ runningStore: { statistics } }: ClusterNode): Promise<string> {
    const steps = createStepsBetween(epochMs - 10 * minuteMs, epochMs + 10 * minuteMs, minuteMs);
    const aggregations = [
      () => statistics.computeCallRates(null, steps, serviceGrouping),
      () => statistics.computeCallRates(null, steps, createOperationGrouping('service 1')),
      () => statistics.computeHistogram(null, steps, allTraces),
      () => statistics.readServiceMap(null, steps.time, { at: null, hops: 1 }),
      () => statistics.computeBaselines(null, { fromMs: epochMs, toMs: epochMs + 3_600_000 }, allTraces),
      () => statistics.listAttributeNames(null, { fromMs: epochMs, toMs: epochMs + 3_600_000 }, null),
    ];
    const results: object[] = [];
    for (const runAggregation of aggregations)
      results.push((await this.cluster.scheduler.complete<{ result: object }>(runAggregation())).result);
    return JSON.stringify(results, null, 1);
  }
}

const sumSpans = (counts: RollupCountsByKey | null): number =>
  Object.values(counts ?? {})
    .flatMap(({ buckets }) => Object.values(buckets))
    .reduce((sum, count) => sum + count, 0);

test('all nodes return identical results, including after restarts, after an index rebuild, and on a new member', async () => {
  const fixture = new RecordingCluster();
  const { cluster } = fixture;
  await fixture.start();
  await fixture.send(40);
  await cluster.waitUntilCaughtUp();
  const { expectedCounts } = fixture;
  const expectedResults = await fixture.runAggregations(cluster.nodes[0]);
  const check = async (node: ClusterNode, phase: string): Promise<void> => {
    expect(await fixture.readCounts(node), `${node.id} ${phase}`).toEqual(expectedCounts);
    expect(await fixture.runAggregations(node), `${node.id} ${phase}`).toBe(expectedResults);
  };
  for (const node of cluster.nodes) await check(node, 'at first');
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
    await check(node, 'after a restart');
  }
  const [rebuilt] = cluster.nodes;
  rebuilt.crash();
  for (let bit = 0; bit < 40; bit += 1)
    rebuilt.disk.flipBit('index', { gte: Uint8Array.of(0), lt: Uint8Array.of(255) });
  await cluster.start(rebuilt);
  await cluster.waitUntilCaughtUp();
  expect(rebuilt.logLines.filter((line) => line.includes('rebuilding the index'))).not.toEqual([]);
  await check(rebuilt, 'after an index rebuild');

  const newMember = cluster.createJoiningNode('n4');
  await cluster.start(newMember);
  const { runningStore } = cluster.nodes[1];
  await cluster.runUntil(() => cluster.leader?.runningStore.cluster.status.applicants.length === 1);
  const change = { kind: 'add', node: asNodeId('n4'), replaces: null, expected: null } as const;
  await cluster.scheduler.complete(runningStore.cluster.changeMembers(change));
  await cluster.runUntil(() => newMember.runningStore.ready);
  await check(newMember, 'after joining');
});

test('counts agree with search results after retention, wherever the base falls within a window', async () => {
  const tuning = { trimEveryMs: 200, retentionWindowBytesMin: 2_000 };
  const fixture = new RecordingCluster({ retention: { ageMs: null, bytes: 12_000 }, tuning });
  const { cluster } = fixture;
  await fixture.start();
  const bases = new Set<number>();
  for (let round = 0; round < 12; round += 1) {
    await fixture.send(6);
    // A restart gives this node different window boundaries from the other nodes.
    const restarted = cluster.nodes[round % 3] as ClusterNode;
    await cluster.scheduler.complete(restarted.stop());
    await cluster.start(restarted);
    await cluster.runFor(500);
    await cluster.waitUntilCaughtUp();
    for (const node of cluster.nodes) {
      const request = {
        query: { traces: allTraces, lastMs: null },
        time: allTime,
        limit: 1_000,
        after: null,
        timeBudgetMs: 1e4,
      };
      const getBase = (): number => node.runningStore.cluster.status.retention.trimmedTo;
      const read = async () => {
        const base = getBase();
        const page = await cluster.scheduler.complete(node.runningStore.searches.readPage(request, 'linearizable'));
        const spanCount = sumSpans(await fixture.readCounts(node));
        return { ...page, spanCount, wasTrimmed: getBase() !== base };
      };
      const first = await read();
      // A trim between the two reads gives them different logs.
      const { traces, end, spanCount } = first.wasTrimmed ? await read() : first;
      expect(end.next).toBeNull();
      // Each span is in a separate trace.
      expect([node.id, round, spanCount]).toEqual([node.id, round, traces.length]);
    }
    bases.add(cluster.nodes[0].runningStore.cluster.status.retention.trimmedTo);
  }
  expect(bases.size).toBeGreaterThan(4);
});

test('in mode ap, totals never decrease or exceed what was sent while blocks move to the Raft log', async () => {
  const fixture = new RecordingCluster();
  const { cluster } = fixture;
  for (const node of cluster.nodes) node.mode = 'ap';
  await fixture.start();
  const totals = new Map<ClusterNode, number>();
  for (let round = 0; round < 60; round += 1) {
    await fixture.send(1);
    for (const node of cluster.nodes) {
      const total = sumSpans(await fixture.readCounts(node));
      expect(total).toBeGreaterThanOrEqual(totals.get(node) ?? 0);
      expect(total).toBeLessThanOrEqual(sumSpans(fixture.expectedCounts));
      totals.set(node, total);
    }
    await cluster.runFor(fixture.random.below(8));
  }
  await cluster.runUntil(() =>
    cluster.nodes.every(({ runningStore }) => runningStore.cluster.unreplicated.blocks === 0),
  );
  await cluster.waitUntilCaughtUp();
  for (const node of cluster.nodes) expect(await fixture.readCounts(node)).toEqual(fixture.expectedCounts);
});

/** Statistics of a whole cluster against a full scan of the exports that it took (acceptance tests 3, 4, 5 and 9 of issue 35). */
import { describe, expect, test } from 'vitest';
import { asNodeId } from '../../src/raft/types.ts';
import { byOperation, byService } from '../../src/query/aggregate/call-rates.ts';
import { minuteMs } from '../../src/common/units.ts';
import { createStepsBetween } from '../../src/query/scan/time-steps.ts';
import type { RollupLabels, Rollup } from '../../src/store/blocks/rollups.ts';
import { epochMs } from '../sim/platform/clock.ts';
import { randomExport } from '../store/blocks/random-spans.ts';
import { computeReferenceRows } from '../store/blocks/reference-rollups.ts';
import { type RollupCounts, sumReferenceRows, sumRollups } from '../store/index/indexed-node.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from './store-cluster.ts';

const everything = { kind: 'some', spans: { kind: 'and', of: [] } } as const;
const ever = { fromNs: 0n, toNs: (1n << 64n) - 1n };
const eachMinute = { ...createStepsBetween(epochMs, epochMs + minuteMs, minuteMs), time: ever };
const few = { nowMs: epochMs, services: 3, versions: 2, operations: 4, addresses: 6 };

/** A cluster, and what clients sent to it. */
class Stage {
  readonly cluster: StoreCluster;
  readonly random = new SeededRandom(35);
  readonly exports: Uint8Array[] = [];

  constructor(options: Omit<StoreClusterOptions, 'logVerifyBytes'> = {}) {
    this.cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  }

  async start(): Promise<void> {
    await this.cluster.start(...this.cluster.nodes);
    await this.cluster.caughtUp();
  }

  /** Sends random exports, one after the other, through these nodes. */
  async send(count: number, nodes: readonly ClusterNode[] = this.cluster.nodes): Promise<void> {
    for (let sent = 0; sent < count; sent += 1) {
      const request = randomExport(this.random, 1 + this.random.below(8), few);
      this.exports.push(request);
      await this.cluster.scheduler.complete(this.random.pick(nodes).opened.write(request));
    }
  }

  /** Every row that a node counts; null while it says that some spans are not counted yet. */
  async counted({ opened }: ClusterNode): Promise<RollupCounts | null> {
    const [labels, rows]: [(RollupLabels | null)[], Rollup[]] = [[], []];
    const take = (one: RollupLabels | null, { minute, longestUs, buckets, counts }: Rollup): boolean =>
      rows.push({ minute, longestUs, buckets, counts, series: labels.push(one) - 1 }) > 0;
    const aggregator = {
      spans: 0,
      addRollup: take,
      addUnlabeled: (row: Rollup) => take(null, row),
      result: () => null,
    };
    const { summarisedFrom } = await this.cluster.scheduler.complete(
      opened.statistics.rollups(null, eachMinute, aggregator),
    );
    return summarisedFrom === null ? sumRollups([{ labels, rows }]) : null;
  }

  get scanned(): RollupCounts {
    return sumReferenceRows(computeReferenceRows(this.exports).values());
  }

  /** What the node answers, as text. */
  async answers({ opened: { statistics } }: ClusterNode): Promise<string> {
    const steps = createStepsBetween(epochMs - 10 * minuteMs, epochMs + 10 * minuteMs, minuteMs);
    const asked = [
      () => statistics.callRates(null, steps, byService),
      () => statistics.callRates(null, steps, byOperation('service 1')),
      () => statistics.histogram(null, steps, everything),
      () => statistics.serviceMap(null, steps.time, { at: null, hops: 1 }),
      () => statistics.baselines(null, { fromMs: epochMs, toMs: epochMs + 3_600_000 }, everything),
      () => statistics.attributes(null, { fromMs: epochMs, toMs: epochMs + 3_600_000 }, null),
    ];
    const answers: object[] = [];
    for (const ask of asked) answers.push((await this.cluster.scheduler.complete<{ result: object }>(ask())).result);
    return JSON.stringify(answers, null, 1);
  }
}

const totalOf = (counted: RollupCounts | null): number =>
  Object.values(counted ?? {})
    .flatMap(({ buckets }) => Object.values(buckets))
    .reduce((sum, count) => sum + count, 0);

test('all nodes give the same answers, byte for byte: after restarts, from a new index, and from a node that joined later', async () => {
  const stage = new Stage();
  const { cluster } = stage;
  await stage.start();
  await stage.send(40);
  await cluster.caughtUp();
  const { scanned } = stage;
  const answers = await stage.answers(cluster.nodes[0]);
  const check = async (node: ClusterNode, when: string): Promise<void> => {
    expect(await stage.counted(node), `${node.id} ${when}`).toEqual(scanned);
    expect(await stage.answers(node), `${node.id} ${when}`).toBe(answers);
  };
  for (const node of cluster.nodes) await check(node, 'at first');
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    await cluster.start(node);
    await cluster.caughtUp();
    await check(node, 'after a restart');
  }
  const [one] = cluster.nodes;
  one.crash();
  for (let bit = 0; bit < 40; bit += 1) one.disk.flipBit('index', { gte: Uint8Array.of(0), lt: Uint8Array.of(255) });
  await cluster.start(one);
  await cluster.caughtUp();
  expect(one.log.filter((line) => line.includes('the index is rebuilt'))).not.toEqual([]);
  await check(one, 'with a new index');

  const late = cluster.newcomer('n4');
  await cluster.start(late);
  const { opened } = cluster.nodes[1];
  await cluster.until(() => cluster.leader?.opened.cluster.status.applicants.length === 1);
  const change = { kind: 'add', node: asNodeId('n4'), replaces: null, expected: null } as const;
  await cluster.scheduler.complete(opened.cluster.changeMembers(change));
  await cluster.until(() => late.opened.ready);
  await check(late, 'new');
});

test('after retention, each number is as large as its list, wherever in a window the log begins', async () => {
  const tuning = { trimEveryMs: 200, retentionWindowBytesMin: 2_000 };
  const stage = new Stage({ retention: { ageMs: null, bytes: 12_000 }, tuning });
  const { cluster } = stage;
  await stage.start();
  const bases = new Set<number>();
  for (let round = 0; round < 12; round += 1) {
    await stage.send(6);
    // The windows of this node begin with other entries than those of the others.
    const restarted = cluster.nodes[round % 3] as ClusterNode;
    await cluster.scheduler.complete(restarted.stop());
    await cluster.start(restarted);
    await cluster.runFor(500);
    await cluster.caughtUp();
    for (const node of cluster.nodes) {
      const request = {
        query: { traces: everything, lastMs: null },
        time: ever,
        limit: 1_000,
        after: null,
        workMs: 1e4,
      };
      const { traces, end } = await cluster.scheduler.complete(node.opened.searches.page(request, 'linearizable'));
      expect(end.next).toBeNull();
      // Each span has a trace of its own.
      expect([node.id, round, totalOf(await stage.counted(node))]).toEqual([node.id, round, traces.length]);
    }
    bases.add(cluster.nodes[0].opened.cluster.status.retention.trimmedTo);
  }
  expect(bases.size).toBeGreaterThan(4);
});

test('in mode ap, while blocks move to the common log, no total falls or exceeds what was sent', async () => {
  const stage = new Stage();
  const { cluster } = stage;
  for (const node of cluster.nodes) node.mode = 'ap';
  await stage.start();
  const totals = new Map<ClusterNode, number>();
  for (let round = 0; round < 60; round += 1) {
    await stage.send(1);
    for (const node of cluster.nodes) {
      const total = totalOf(await stage.counted(node));
      expect(total).toBeGreaterThanOrEqual(totals.get(node) ?? 0);
      expect(total).toBeLessThanOrEqual(totalOf(stage.scanned));
      totals.set(node, total);
    }
    await cluster.runFor(stage.random.below(8));
  }
  await cluster.until(() => cluster.nodes.every(({ opened }) => opened.cluster.unreplicated.blocks === 0));
  await cluster.caughtUp();
  for (const node of cluster.nodes) expect(await stage.counted(node)).toEqual(stage.scanned);
});

describe('a cluster that is upgraded under load', () => {
  test('loses no count when the level is raised to 3', async () => {
    const stage = new Stage();
    const { cluster } = stage;
    for (const node of cluster.nodes) node.formats = { oldest: 1, newest: 2 };
    await stage.start();
    await stage.send(20);
    const levels = new Set<number>();
    /** By node, since its last start. */
    const totals = new Map<ClusterNode, number>();
    const load = async (rounds: number, nodes: readonly ClusterNode[] = cluster.nodes): Promise<void> => {
      for (let round = 0; round < rounds; round += 1) {
        await stage.send(1, nodes);
        for (const node of nodes) {
          const counted = await stage.counted(node);
          // Blocks of earlier levels are counted in the background, and the answer says so.
          if (counted === null) continue;
          expect(totalOf(counted)).toBeGreaterThanOrEqual(totals.get(node) ?? 0);
          totals.set(node, totalOf(counted));
          levels.add(node.opened.cluster.replicaStatus?.formatLevel ?? 0);
        }
        await cluster.runFor(30);
      }
    };
    await load(5);
    for (const node of cluster.nodes) {
      await cluster.scheduler.complete(node.stop());
      totals.delete(node);
      await load(
        3,
        cluster.nodes.filter((other) => other !== node),
      );
      node.formats = { oldest: 1, newest: 3 };
      await cluster.start(node);
      await cluster.caughtUp();
      await load(10);
    }
    await load(30);
    expect([...levels]).toEqual([2, 3]);
    await cluster.runFor(2_000);
    await cluster.caughtUp();
    for (const node of cluster.nodes) expect(await stage.counted(node)).toEqual(stage.scanned);
  });
});

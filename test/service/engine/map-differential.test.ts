/**
 * Compares the call rows and the edges of the service map with a naive join of whole traces, whose spans arrive in any
 * order. `SEED=n` selects other seeds, and `ENGINE_SEEDS=n` sets their number.
 */
import { expect, test } from 'vitest';
import { hourMs, KiB, minuteMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { allTime, type TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { CallCluster, defaultAccess, overrideLimits } from './call-cluster.ts';
import { inMemoryNode, openNode, packingNode } from './engine-cluster.ts';
import type { CallSpan } from './naive-calls.ts';
import { nowNs } from './random-workload.ts';

const seedCount = Number(process.env['ENGINE_SEEDS'] ?? (isDeep ? 10 : 2));
const seeds = Array.from({ length: seedCount }, (_, run) => 1_000 * testSeed + run);
const tenants = ['default', 'prod'];
const services = ['web', 'cart', 'pay', 'stock'];

class Scenario {
  readonly calls: CallCluster;
  readonly counts = { hour: 0, window: 0, joined: 0 };
  readonly #random: SeededRandom;
  readonly #sharesIds: boolean;
  readonly #unsent: CallSpan[] = [];
  readonly #sent: CallSpan[] = [];

  constructor(calls: CallCluster, seed: number) {
    this.calls = calls;
    this.#random = new SeededRandom(seed);
    this.#sharesIds = seed % 2 === 0;
    // Small limits divide windows into slices, and leave most windows to the search by start times.
    if (seed % 3 > 0) overrideLimits({ mapSliceBytes: seed % 3 === 1 ? 4 * KiB : 64 * KiB, mapRecentWindows: 1 });
  }

  #createTrace(): CallSpan[] {
    const random = this.#random;
    const tenant = random.pickSkewed(tenants);
    // Tenants can use the same IDs.
    const template = this.#sent.findLast((span) => span.tenant !== tenant && span.parentId === '');
    const isUsed = (span: CallSpan): boolean => span.tenant === tenant && span.traceId === template?.traceId;
    const isReused = template !== undefined && random.below(4) === 0 && ![...this.#sent, ...this.#unsent].some(isUsed);
    const traceId = isReused ? template.traceId : random.bytes(16).toString('hex');
    const startNs = nowNs - BigInt(random.pick([1, 2, 3, 4, 90, 200])) * nsPerMinute;
    const spans: CallSpan[] = [];
    const spanCount = random.between(1, 9);
    while (spans.length < spanCount) {
      const parent = spans.length === 0 ? null : random.pick(spans.slice(-2));
      const isRemote =
        parent === null || random.below(4) < (parent.kind === 'client' || parent.kind === 'producer' ? 3 : 1);
      const kind = random.pick<CallSpan['kind']>(
        isRemote ? ['server', 'server', 'consumer', 'client'] : ['client', 'client', 'internal', 'producer'],
      );
      const isShared =
        this.#sharesIds &&
        kind === 'server' &&
        parent?.kind === 'client' &&
        spans.filter(({ spanId }) => spanId === parent.spanId).length === 1;
      const peers = kind === 'client' ? ['db', 'cart:8080', 'proxy:80'] : ['orders'];
      spans.push({
        tenant,
        traceId,
        spanId: isShared ? parent.spanId : String(spans.length + 1).padStart(16, '0'),
        parentId: (isShared ? parent.parentId : parent?.spanId) ?? '',
        service: isRemote ? random.pick(services) : parent.service,
        kind,
        peer: kind === 'server' || kind === 'internal' || random.below(4) === 0 ? null : random.pick(peers),
        isError: random.below(5) === 0,
        startNs: startNs + BigInt(random.pick([0, random.below(2 * minuteMs)])) * nsPerMs + BigInt(random.below(2)),
        durationNs: random.pick([0, 1_000, random.below(1e7), random.below(1e9)]),
      });
    }
    return spans.filter(() => random.below(12) > 0);
  }

  /** Some spans arrive much later than their trace, and some arrive again, or as other versions. */
  async send(exportCount: number): Promise<void> {
    const random = this.#random;
    for (let step = 0; step < exportCount; step += 1) {
      while (this.#unsent.length < 25) this.#unsent.push(...this.#createTrace());
      const { tenant } = random.pick(this.#unsent);
      const resent = this.#sent.filter((span) => span.tenant === tenant && random.below(this.#sent.length) < 1);
      const fresh = this.#unsent.filter((span) => span.tenant === tenant && random.below(3) === 0);
      const spans = [
        ...fresh.map((span) => {
          if (random.below(8) === 0) return { ...span, peer: null, durationNs: null };
          this.#unsent.splice(this.#unsent.indexOf(span), 1);
          return span;
        }),
        ...resent.map((span) => random.pick([span, span, { ...span, isError: !span.isError, durationNs: 77 }])),
      ];
      // A block does not keep the order of two versions within one export.
      const distinct = [
        ...new Map(spans.map((span) => [`${span.traceId} ${span.spanId} ${span.kind}`, span])).values(),
      ];
      this.#sent.push(...distinct);
      if (distinct.length > 0) await this.calls.send(distinct);
      if (random.below(6) === 0) await this.check('while spans arrive', 1, [this.calls.node]);
    }
  }

  deleteTraces(): Promise<number> {
    const { tenant } = this.#random.pick(this.#sent);
    const traceIds = Array.from({ length: 3 }, () => this.#random.pick(this.#sent).traceId);
    return this.calls.deleteTraces(traceIds, tenant);
  }

  #pickTime(): TimeRangeNs {
    const random = this.#random;
    const pickBound = (): bigint => {
      const { startNs } = random.pick(this.#sent);
      return random.pick([startNs, startNs - (startNs % nsPerMinute)]) + BigInt(random.below(3) - 1);
    };
    const bounds = [pickBound(), random.pick([pickBound(), allTime.toNs])].toSorted((a, b) => Number(a - b));
    return { fromNs: bounds[0] as bigint, toNs: bounds[1] as bigint };
  }

  #pickAccess(): ReadAccess {
    const random = this.#random;
    return {
      tenants: new Set(random.pick([tenants, [random.pick(tenants)]])),
      services: random.below(2) === 0 ? null : new Set(services.filter(() => random.below(3) > 0)),
    };
  }

  async check(
    label: string,
    rounds = 4,
    nodes: readonly ClusterNode[] = this.calls.cluster.runningNodes,
  ): Promise<void> {
    const random = this.#random;
    for (const node of this.#sent.length === 0 ? [] : nodes)
      for (let round = 0; round < rounds; round += 1) {
        const access = this.#pickAccess();
        const counts = await this.calls.check(node, access, random.below(3) === 0 ? allTime : this.#pickTime(), label);
        for (const source of ['hour', 'window', 'joined'] as const) this.counts[source] += counts[source];
      }
  }

  /** Checks that the stored tables answer, and that nothing but the open window is joined. */
  async checkStored(label: string): Promise<void> {
    const { calls } = this;
    await calls.waitForTables();
    for (const node of calls.cluster.runningNodes) {
      const { hour, window, joined } = await calls.check(node, defaultAccess, allTime, label);
      expect(hour + window, label).toBeGreaterThan(joined);
    }
    await this.check(label);
    for (let round = 0; round < 8; round += 1)
      await calls.checkEdgeQuery(this.#pickAccess(), this.#pickTime(), (edges) => this.#random.pick(edges));
  }
}

test.each(seeds)('seed %i: the map is exact across packing, deletions and restarts', async (seed) => {
  const mode = seed % 4 < 2 ? 'cp' : 'ap';
  const settings = [packingNode, openNode, inMemoryNode].map((node) => ({ ...node, crashesWorkers: true }));
  const scenario = new Scenario(await CallCluster.launch(settings, mode), seed);
  const { cluster } = scenario.calls;
  await scenario.send(40);
  await cluster.settle();
  await scenario.checkStored('with tables');

  const resumePurges = cluster.suspendPurges();
  const deletion = await scenario.deleteTraces();
  await scenario.send(10);
  await cluster.settle();
  await scenario.check('before the purge');
  resumePurges();
  await scenario.check('during the purge', 2);
  await cluster.runUntilDone(() => cluster.isPurged(cluster.nodes[0], deletion));
  await scenario.checkStored('after the purge');

  await cluster.restart(cluster.nodes[0]);
  cluster.nodes[1].crash();
  await cluster.start(cluster.nodes[1]);
  await cluster.restart(cluster.nodes[2], {}, () => cluster.nodes[2].disk.loseStore('index'));
  await scenario.check('after restarts', 2);
  await scenario.send(10);
  await cluster.settle();
  await scenario.checkStored('with rebuilt tables');
});

test.each(seeds)('seed %i: the map is exact with a local log', async (seed) => {
  const scenario = new Scenario(await CallCluster.launch([packingNode, openNode, openNode], 'ap'), seed);
  const { cluster } = scenario.calls;
  const [survivor, ...others] = cluster.nodes;
  await scenario.send(20);
  await cluster.settle();
  await scenario.calls.waitForTables();
  for (const node of others) node.crash();
  await cluster.runFor(3_000);
  await scenario.send(20);
  expect(survivor.runningStore.cluster.unreplicated.blocks).toBeGreaterThan(10);
  await scenario.check('with a local log', 10);
  await cluster.start(...others);
  await scenario.check('while the local log is replicated', 6, [survivor]);
  await cluster.settle();
  await scenario.checkStored('once it is replicated');
});

test.each(seeds)('seed %i: the map is exact while spans expire', async (seed) => {
  const retention = { ageMs: minuteMs, bytes: null };
  const settings = { ...packingNode, retention, tuning: { ...packingNode.tuning, trimEveryMs: 1_000 } };
  const scenario = new Scenario(await CallCluster.launch([settings]), seed);
  const { calls } = scenario;
  for (let round = 0; round < 16; round += 1) {
    await scenario.send(5);
    if (round % 5 === 4) await scenario.deleteTraces();
    await calls.cluster.runFor(7_000);
    await scenario.check(`in round ${round}`, 3);
  }
  expect(calls.getBase()).toBeGreaterThan(20);
  expect(scenario.counts.window).toBeGreaterThan(50);
});

test.each(seeds)('seed %i: the map is exact with the tables of whole hours', async (seed) => {
  const scenario = new Scenario(await CallCluster.launch([packingNode]), seed);
  const { cluster, node } = scenario.calls;
  for (let hour = 0; hour < 3; hour += 1) {
    await scenario.send(15);
    await cluster.restart(node, {}, () => (node.skew.offsetMs += hourMs));
  }
  await scenario.send(15);
  for (const label of ['at first', 'after a purge']) {
    await scenario.checkStored(label);
    expect((await scenario.calls.check()).hour, label).toBe(3);
    await scenario.check(label, 10);
    const deletion = await scenario.deleteTraces();
    await scenario.check('during the purge', 2);
    await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
    await scenario.check('before tables are rebuilt', 2);
    await cluster.restart(node);
  }
});

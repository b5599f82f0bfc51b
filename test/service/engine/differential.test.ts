/**
 * Compares the read services with a naive evaluation of every distinct span, in every storage state. `SEED=n` selects
 * other seeds, and `ENGINE_SEEDS=n` sets their number. To replay one, add `-t 'seed 1007:'` to the same command.
 */
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/common/units.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { conditionKinds } from '../../../src/query/filter/condition-kinds.ts';
import type { SpanCondition, TraceCondition } from '../../../src/query/language/query.ts';
import type { Mode } from '../../../src/raft/types.ts';
import { raftLogName } from '../../../src/store/segments/segment-cache.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { EngineCluster, inMemoryNode, openNode, packingNode } from './engine-cluster.ts';
import { RandomWorkload, serviceNames, tenantNames } from './random-workload.ts';
import { checkHistogram, checkPartitions, checkSearch, readChecks } from './read-checks.ts';

const seedCount = Number(process.env['ENGINE_SEEDS'] ?? (isDeep ? 30 : 5));
const seeds = Array.from({ length: seedCount }, (_, run) => 1_000 * testSeed + run);

// The types make these lists fail to compile if a kind is added. Only deletions test redaction stamps.
const otherSpanKinds: Record<Exclude<SpanCondition['kind'], keyof typeof conditionKinds | 'redaction'>, true> = {
  and: true,
  or: true,
  not: true,
  predicate: true,
  'tenant-set': true,
};
const traceKinds: Record<TraceCondition['kind'], true> = {
  and: true,
  or: true,
  some: true,
  none: true,
  duration: true,
};

/** Each of these must have been part of a read whose result was exact and not empty. */
const requiredFeatures = [
  ...Object.keys({ ...conditionKinds, ...otherSpanKinds })
    // This oracle has no peers. map-attribution.test.ts compares those conditions with the map on random traces.
    .filter((kind) => kind !== 'peer')
    .map((kind) => `span condition ${kind}`),
  ...Object.keys(traceKinds).map((kind) => `trace condition ${kind}`),
  ...['search', 'histogram', 'groups', 'attribute values', 'metrics', 'amounts'],
  ...['partitions of groups', 'partitions of values'],
];
/** The first seed runs up to this many further rounds, until it has reached every feature. */
const maxExtraRounds = 1_000;
/** A partitioned query makes dozens of scans, so only some states run one. */
const partitionRound = { rounds: 1, checks: [checkPartitions] };

function pickAccess(random: SeededRandom): ReadAccess {
  const services = random.below(4) === 0 ? new Set([random.pick(serviceNames), random.pick(serviceNames)]) : null;
  const tenants = random.pick([null, [random.pick(tenantNames)], tenantNames.slice(0, 2), tenantNames]);
  return { services, tenants: tenants === null ? undefined : new Set(tenants) };
}

class Scenario {
  readonly workload: RandomWorkload;
  readonly coveredFeatures = new Set<string>();
  readonly #cluster: EngineCluster;
  readonly #random: SeededRandom;
  #replayedExamples: readonly NaiveSpan[] | null = null;

  constructor(cluster: EngineCluster, random: SeededRandom, resendPercent: number) {
    this.#cluster = cluster;
    this.#random = random;
    this.workload = new RandomWorkload(cluster, random, resendPercent);
  }

  /** Runs each kind of read once per round and node. */
  async check(
    state: string,
    nodes: readonly ClusterNode[],
    { rounds = 2, isSettled = true, checks = readChecks } = {},
  ): Promise<void> {
    const [cluster, random, { oracle }] = [this.#cluster, this.#random, this.workload];
    const joinedSpans = oracle.listVisible({ services: null, tenants: new Set(tenantNames) });
    const examples = [...joinedSpans, ...oracle.sentSpans].map(({ span }) => span);
    for (let round = 0; round < rounds; round += 1)
      for (const node of nodes) {
        const access = pickAccess(random);
        const [tenants, services] = [access.tenants, access.services].map((names) => (names ? [...names].join() : '-'));
        const trial = {
          random,
          api: node.runningStore.getScopedReadApi(access),
          spans: oracle.listVisible(access),
          examples,
          isSettled,
          description: `${state}, on ${node.id}, tenants ${tenants}, services ${services}`,
          cover: (feature: string) => void this.coveredFeatures.add(feature),
        };
        for (const check of checks) {
          // Reads convert the blocks of the open node. Some later reads start afresh, and some reuse those segments.
          if (node === cluster.nodes[0] && random.below(2) === 0)
            cluster.getSegments(node).discardThrough(raftLogName, Infinity);
          await cluster.scheduler.complete(check(trial));
        }
      }
  }

  /** Asks the same questions as the previous call, as several clients, so that a stale cached result would be wrong. */
  async replay(state: string, node: ClusterNode, seed: number): Promise<void> {
    const { oracle } = this.workload;
    const examples = (this.#replayedExamples ??= oracle.sentSpans.map(({ span }) => span));
    for (const access of replayedAccesses) {
      const trial = {
        random: new SeededRandom(seed),
        api: node.runningStore.getScopedReadApi(access),
        spans: oracle.listVisible(access),
        examples,
        isSettled: true,
        description: `replayed ${state}, as client ${replayedAccesses.indexOf(access)}`,
        cover: () => undefined,
      };
      for (const check of [...readChecks, ...readChecks]) await this.#cluster.scheduler.complete(check(trial));
    }
  }
}

const replayedAccesses: readonly ReadAccess[] = [
  { services: null, tenants: new Set(tenantNames) },
  { services: null, tenants: new Set(tenantNames.slice(0, 1)) },
  { services: new Set(serviceNames.slice(0, 2)), tenants: new Set(tenantNames) },
];

const getShare = (states: readonly string[], state: string): number =>
  states.filter((other) => other === state).length / states.length;

test.each(seeds)('seed %i: every read agrees with a naive evaluation of the distinct spans', async (seed) => {
  const random = new SeededRandom(seed);
  const mode: Mode = seed % 2 === 0 ? 'ap' : 'cp';
  // With few recent keys, the search for copies must consult the trace index.
  const tuning = { indexFlushEntries: random.pick([3, 5, 8]), ...(random.below(3) > 0 && { recentSpanKeysMin: 64 }) };
  const settings = [openNode, inMemoryNode, packingNode].map((node) => ({
    ...node,
    crashesWorkers: true,
    tuning: { ...node.tuning, ...tuning, runPacks: mode === 'cp' ? 3 : 2 },
  }));
  const cluster = await EngineCluster.launch(settings, mode);
  const { nodes } = cluster;
  const [open, inMemory, packed] = nodes;
  const scenario = new Scenario(cluster, random, seed % 5 === 2 ? 0 : 25);
  const { workload } = scenario;

  await workload.send(12, nodes);
  await workload.sendLarge(random.pick(nodes));
  await workload.send(12, nodes);
  await cluster.settle();
  expect(getShare(cluster.listStates(open), 'open')).toBe(1);
  expect(getShare(cluster.listStates(inMemory), 'in memory')).toBeGreaterThan(0.5);
  await cluster.runUntilDone(() => getShare(cluster.listStates(packed), 'packed') > 0.5);
  await cluster.runUntilDone(() => packed.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  expect(packed.runningStore.cluster.runIndexTotals.bytes).toBeGreaterThan(0);
  await cluster.settle();
  await scenario.check('settled', nodes);
  await scenario.check('settled', nodes, partitionRound);
  await scenario.replay('when settled', packed, seed);

  for (const node of nodes) {
    await workload.send(3, [node]);
    await scenario.check('directly after a write', [node], { rounds: 1, isSettled: false });
    await cluster.settle();
  }

  const resumePurges = cluster.suspendPurges();
  await workload.deleteTraces(random.pick(nodes));
  const deletion = await workload.deleteTraces(random.pick(nodes));
  await workload.send(3, nodes);
  await cluster.settle();
  await scenario.check('before the purge', nodes);
  await scenario.check('before the purge', nodes, partitionRound);
  await scenario.replay('after retries and deletions', packed, seed);
  expect(cluster.isPurged(open, deletion)).toBe(false);
  resumePurges();
  await cluster.runFor(random.below(1_000));
  await scenario.check('during the purge', nodes, { rounds: 1 });
  await cluster.runUntilDone(() => cluster.isPurged(open, deletion));
  await workload.send(3, nodes);
  await cluster.settle();
  await scenario.check('after the purge', nodes, { rounds: 1 });
  await scenario.replay('after the purge', packed, seed);

  if (mode === 'ap') {
    const survivor = random.pick(nodes);
    const others = nodes.filter((node) => node !== survivor);
    for (const node of others) node.crash();
    await cluster.runFor(3_000);
    for (let batch = 0; batch < 2; batch += 1) {
      await workload.send(4, [survivor]);
      expect(survivor.runningStore.cluster.unreplicated.blocks).toBeGreaterThan(0);
      await scenario.check('with a local log', [survivor], { isSettled: false });
    }
    await scenario.check('with a local log', [survivor], partitionRound);
    await cluster.start(...others);
    await scenario.check('while the local log is replicated', [survivor], { isSettled: false });
    await cluster.settle();
    await scenario.check('after the local log was replicated', nodes, { rounds: 1 });
  }

  for (const node of [inMemory, packed]) {
    const columnCacheBytes = random.pick([0, 8 * KiB, 48 * KiB]);
    await cluster.restart(node, { columnCacheBytes });
    await scenario.check('directly after a restart', [node], { rounds: 1, isSettled: false });
    await workload.send(3, nodes);
    await cluster.settle();
    await scenario.check(`with a cache of ${columnCacheBytes} bytes`, [node]);
    expect(cluster.getSegments(node).usedBytes).toBeLessThanOrEqual(columnCacheBytes);
  }
  expect(cluster.getRaftNode(open).requireGroup().index.windows.length).toBeGreaterThan(1);
  expect(nodes.map(({ failure }) => failure)).toEqual([null, null, null]);

  if (seed !== seeds[0]) return;
  await cluster.restart(packed, { columnCacheBytes: 32 * MiB });
  const listMissing = (): string[] => requiredFeatures.filter((feature) => !scenario.coveredFeatures.has(feature));
  for (let round = 0; round < maxExtraRounds && listMissing().length > 0; round += 1) {
    if (listMissing().some((feature) => feature.startsWith('partitions'))) {
      await scenario.check('at the end', [packed], partitionRound);
      continue;
    }
    const lacksOnlySpanKinds = listMissing().every((feature) => feature.startsWith('span condition'));
    const lacksOnlyKinds = listMissing().every((feature) => feature.includes('condition'));
    const checks = lacksOnlySpanKinds ? [checkHistogram] : lacksOnlyKinds ? [checkHistogram, checkSearch] : readChecks;
    await scenario.check('at the end', [packed], { rounds: 1, checks });
  }
  expect(listMissing()).toEqual([]);
});

/** No single node's flags expire data, and disagreements are reported (rules SP7 and SP8 in docs/protocol.md). */
import { describe, expect, test, vi } from 'vitest';
import { formatDisagreement } from '../../../src/api/admin/disagreement-status.ts';
import type { RetentionLimits } from '../../../src/common/limits.ts';
import { dayMs } from '../../../src/common/units.ts';
import { asNodeId, modes, type QueryRule } from '../../../src/raft/types.ts';
import { restoreBackup } from '../../../src/recovery/restore-backup.ts';
import type { ArchiveSettings } from '../../../src/store/log/archive-record.ts';
import { MemoryWorker } from '../../archive/memory-worker.ts';
import { bootPlatform, createBackup } from '../../recovery/simulated-recovery.ts';
import { startPackingCluster } from '../../service/packing-cluster.ts';
import { ClusterNode, StoreCluster } from '../../service/store-cluster.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';

type Flags = Partial<ClusterNode>;

const unlimited: RetentionLimits = { ageMs: null, bytes: null };
const week: RetentionLimits = { ageMs: 7 * dayMs, bytes: 1e9 };
const shortAge: RetentionLimits = { ...week, ageMs: 2_000 };
const shortSize: RetentionLimits = { ...week, bytes: 300 };

const confirming = (...policyConfirmations: string[]): Flags => ({ policy: { policyConfirmations } });
const getRetention = (node: ClusterNode): RetentionLimits | undefined => node.runningStore.cluster.settings?.retention;
const listDisagreements = (node: ClusterNode) =>
  node.runningStore.cluster.settings?.disagreements.map(formatDisagreement);

/** Starts a cluster, and writes traces 1 to 3. */
async function setUp(flags: Flags | ((node: ClusterNode) => Flags)) {
  const tuning = { trimEveryMs: 250, retentionWindowBytesMin: 100, archiveMarginMs: 500 };
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, tuning });
  for (const node of cluster.nodes) Object.assign(node, typeof flags === 'function' ? flags(node) : flags);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  await cluster.write(cluster.nodes[0], [1, 2, 3]);
  const restart = async (node: ClusterNode, changes: Flags = {}): Promise<void> => {
    node.crash();
    await cluster.start(Object.assign(node, changes));
    await cluster.runFor(3_000);
  };
  const elect = async (node: ClusterNode): Promise<void> => {
    await cluster.waitUntilCaughtUp();
    if (cluster.leader !== node)
      await cluster.scheduler.complete(node.runningStore.cluster.transferLeadership(node.id));
  };
  /** Lets `node` lead for long enough to expire trace 1 under the short limits. */
  const isKeptUnder = async (node: ClusterNode): Promise<boolean> => {
    await elect(node);
    for (const trace of [4, 5, 6]) {
      await cluster.write(node, [trace]);
      await cluster.runFor(2_000);
    }
    return (await cluster.read(node, 1, 'stale')).trace !== null;
  };
  return { cluster, nodes: cluster.nodes, restart, elect, isKeptUnder };
}

describe.each([
  ['retention', shortAge],
  ['retention-bytes', shortSize],
])('a shorter --%s', (setting, retention) => {
  test.each(modes)('is pending in %s mode until a rolling restart has reached the last voter', async (mode) => {
    const { nodes, restart, isKeptUnder } = await setUp({ mode, retention: week });
    const [n1, n2, n3] = nodes;
    await restart(n3, { retention });
    expect(await isKeptUnder(n3)).toBe(true);
    for (const node of nodes)
      expect(listDisagreements(node)).toMatchObject([{ setting, isPending: true, confirmation: `${setting}:1` }]);
    expect(n3.logLines.filter((line) => line.includes('do not agree'))).toHaveLength(1);

    await restart(n2, { retention });
    expect(await isKeptUnder(n2)).toBe(true);
    await restart(n1, { retention });
    expect(await isKeptUnder(n1)).toBe(false);
    expect(nodes.map(listDisagreements)).toEqual([[], [], []]);
  });

  test.each([
    ['a recorded limit', week, 1],
    ['no limit', unlimited, 0],
  ])('replaces %s only with a confirmation while a voter is down', async (_, initial, version) => {
    const { nodes, restart, isKeptUnder } = await setUp({ retention: initial });
    const [n1, n2, n3] = nodes;
    n3.crash();
    for (const node of [n1, n2]) await restart(node, { retention, ...confirming(`${setting}:${version + 1}`) });
    expect(await isKeptUnder(n1)).toBe(true);
    expect(listDisagreements(n1)).toContainEqual(expect.objectContaining({ confirmation: `${setting}:${version}` }));

    await restart(n2, confirming(`${setting}:${version}`));
    expect(await isKeptUnder(n1)).toBe(false);
  });
});

test('a new cluster records the longest of its values', async () => {
  const { nodes, restart, isKeptUnder } = await setUp(({ id }) => ({ retention: id === 'n1' ? week : shortAge }));
  const [n1, n2, n3] = nodes;
  n1.crash();
  for (const node of [n2, n3]) await restart(node);
  expect(await isKeptUnder(n2)).toBe(true);
  expect(getRetention(n2)).toEqual(week);
});

test('a longer value on one voter applies at once, and still does while that voter is down', async () => {
  const { nodes, restart, isKeptUnder } = await setUp({ retention: { ...week, ageMs: 12_000 } });
  const [n1, n2, n3] = nodes;
  await restart(n3, { retention: unlimited });
  await restart(n1);
  n3.crash();
  for (const node of [n1, n2]) await restart(node);
  expect(await isKeptUnder(n1)).toBe(true);
  expect(getRetention(n2)).toEqual(unlimited);
});

test('a confirmation overrides the other voters until it is withdrawn, and confirms no later change', async () => {
  const { nodes, restart } = await setUp({ retention: week });
  const [n1, n2, n3] = nodes;
  const day = { ...week, ageMs: dayMs };
  await restart(n3, { retention: day, ...confirming('retention:1') });
  await restart(n1);
  expect(nodes.map(getRetention)).toEqual([day, day, day]);
  await restart(n3, { retention: shortAge });
  expect(nodes.map(getRetention)).toEqual([day, day, day]);
  n2.crash();
  await restart(n3, { retention: week });
  expect(getRetention(n1)).toEqual(week);
});

test('the record outlives the entry that holds it', async () => {
  const { cluster, nodes, restart } = await setUp({ retention: shortAge });
  const [n1, n2, n3] = nodes;
  await cluster.runUntil(() => n1.runningStore.cluster.status.retention.trimmedTo > 3);
  await cluster.runFor(1_000);
  n3.crash();
  for (const node of [n1, n2]) await restart(node, { retention: { ...week, ageMs: 1_000 } });
  expect([n1, n2].map(getRetention)).toEqual([shortAge, shortAge]);
});

test('the flags and the confirmation of a node that is not a voter have no effect', async () => {
  const { cluster, nodes, isKeptUnder } = await setUp({ retention: week });
  const node = Object.assign(cluster.createJoiningNode('n4'), confirming('retention:1'));
  node.retention = { ageMs: 2_000, bytes: null };
  node.members = new Map([...nodes[0].members, [node.id, node.address]]);
  await cluster.start(node);
  await cluster.runUntil(() => nodes[0].runningStore.cluster.status.applicants.length > 0);
  expect(await isKeptUnder(nodes[0])).toBe(true);
  expect(getRetention(nodes[0])).toEqual(week);
});

test('a restored node inherits no limit, and as the only voter applies its own flags', async () => {
  const { cluster, nodes, restart } = await setUp({ retention: shortAge });
  const files = [await createBackup(cluster, nodes[0])];
  for (const node of nodes) node.crash();
  const [id, disk] = [asNodeId('n7'), new SimDiskState(cluster.random.fork('restored'))];
  await cluster.scheduler.complete(
    restoreBackup({ platform: bootPlatform(cluster, disk), node: id, until: null, files }),
  );
  await cluster.runFor(10_000);
  const restored = new ClusterNode(id, cluster, [id], disk);
  cluster.joiningNodes.push(restored);
  await restart(restored, { retention: week });
  expect(await cluster.readSpanNames(restored, 1)).toEqual(['span of 1']);
  expect(restored.runningStore.cluster.settings?.inForce.retention).toEqual({ version: 2, value: week.ageMs });

  await restart(restored, { retention: shortAge });
  await cluster.runFor(3_000);
  expect(await cluster.readSpanNames(restored, 1)).toEqual([]);
});

test('a leader that does not pack keeps the spans that fit on the other voters, and expires the rest', async () => {
  const cluster = await startPackingCluster(
    { retention: { ageMs: null, bytes: 8_000 }, tuning: { retentionWindowBytesMin: 100, trimEveryMs: 100 } },
    (node) => node.id === 'n3' && (node.packAfterMs = null),
  );
  const leader = cluster.nodes[2];
  if (cluster.leader !== leader)
    await cluster.scheduler.complete(leader.runningStore.cluster.transferLeadership(leader.id));
  // 48 entries take about 13,000 bytes, and their packs about 5,000.
  const writeTraces = async (first: number): Promise<void> => {
    for (let trace = first; trace < first + 48; trace += 1) {
      await cluster.write(leader, [trace]);
      await cluster.runFor(250);
    }
  };
  await writeTraces(1);
  expect(await cluster.readSpanNames(leader, 1)).toEqual(['span of 1']);
  await writeTraces(49);
  expect(await cluster.readSpanNames(leader, 1)).toEqual([]);
  expect(cluster.leader).toBe(leader);
});

describe('archive', () => {
  function createArchive() {
    const worker = new MemoryWorker();
    const withSettings = (days: number, settings: Partial<ArchiveSettings> = {}): Flags => ({
      archive: {
        location: 'memory',
        worker,
        settings: { everyMs: 1_000, keep: [{ service: '*', days }], ...settings },
      },
    });
    const listPeriods = (): string[] => [...new Set([...worker.files.keys()].map((name) => name.split('/')[0] ?? ''))];
    return { withSettings, listPeriods };
  }

  test('a shorter --archive-keep applies to new files only once all voters have it', async () => {
    const { withSettings, listPeriods } = createArchive();
    const { nodes, restart, isKeptUnder } = await setUp(withSettings(400));
    for (const node of nodes) {
      expect(listPeriods()).not.toContain('keep=4d');
      await restart(node, withSettings(4));
      await isKeptUnder(node);
    }
    expect(listPeriods()).toEqual(['keep=400d', 'keep=4d']);
  });

  test('the rules of the first node do not apply before the others get --archive', async () => {
    const { withSettings, listPeriods } = createArchive();
    const { nodes, restart, isKeptUnder } = await setUp({});
    for (const [position, node] of nodes.entries()) {
      await restart(node, withSettings(position === 0 ? 4 : 400));
      await isKeptUnder(nodes[0]);
    }
    expect(listPeriods()).toEqual(['keep=400d']);
  });

  describe('--archive-rules', () => {
    const payments = { name: 'payments', tenant: 'acme', query: 'payment.id=*', samplePpm: 1e6, days: 2_557 };
    function createArchiveWithRules() {
      const worker = new MemoryWorker();
      const write = vi.spyOn(worker, 'write');
      const settings = { everyMs: 1_000, keep: [{ service: '*', days: 8 }] };
      const withRules = (...queryRules: QueryRule[]): Flags => ({
        archive: { location: 'memory', worker, settings, queryRules },
      });
      return { withRules, listApplied: () => write.mock.calls.map(([task]) => task.queryRules ?? []) };
    }

    test.each([
      ['removed', []],
      ['edited', [{ ...payments, query: 'payment.ID=*' }]],
      ['shortened', [{ ...payments, days: 30 }]],
      ['sampled', [{ ...payments, samplePpm: 1 }]],
      ['moved to another tenant', [{ ...payments, tenant: 'default' }]],
    ])('a rule that is %s on all voters still applies until the change is confirmed', async (_, rules) => {
      const { withRules, listApplied } = createArchiveWithRules();
      const { nodes, restart, isKeptUnder } = await setUp(withRules(payments));
      for (const node of nodes) {
        await restart(node, withRules(...rules));
        await isKeptUnder(node);
      }
      expect(listApplied().length).toBeGreaterThan(3);
      for (const applied of listApplied()) expect(applied).toContainEqual(payments);
      const [disagreement] = listDisagreements(nodes[1]) ?? [];
      expect(disagreement).toMatchObject({ setting: 'archive-rules', isPending: true });
      expect(JSON.stringify(disagreement)).not.toMatch(/payment|acme/);

      await restart(nodes[0], confirming(disagreement?.confirmation ?? ''));
      await isKeptUnder(nodes[1]);
      expect([listApplied().at(-1), listDisagreements(nodes[1])]).toEqual([rules, []]);
    });

    test('a new or longer rule needs no confirmation', async () => {
      const { withRules, listApplied } = createArchiveWithRules();
      const { nodes, restart, isKeptUnder } = await setUp(withRules());
      for (const rule of [{ ...payments, days: 30 }, payments]) {
        for (const node of nodes) await restart(node, withRules(rule));
        await isKeptUnder(nodes[0]);
        expect([listApplied().at(-1), listDisagreements(nodes[0])]).toEqual([[rule], []]);
      }
    });
  });

  test('the status does not reveal the rules of tenants', async () => {
    const { withSettings } = createArchive();
    const { nodes, restart } = await setUp(withSettings(400));
    const keep = [
      { service: '*', days: 400 },
      { service: 'merger', days: 1, tenant: 'acme' },
    ];
    await restart(nodes[0], withSettings(400, { keep }));
    const disagreements = listDisagreements(nodes[1]);
    expect(disagreements).toMatchObject([{ setting: 'archive-keep', inForce: '*=400d' }]);
    expect(JSON.stringify(disagreements)).not.toMatch(/merger|acme/);
  });
});

test("every node reports the settings for which the leader's value applies, without the digests of files", async () => {
  const leaderSettings = { alertmanager: 'digest', 'archive-every': '1h', 'service-graph': null };
  const { nodes, restart } = await setUp({ leaderSettings });
  expect(listDisagreements(nodes[0])).toEqual([]);
  await restart(nodes[2], { leaderSettings: { ...leaderSettings, alertmanager: null, 'archive-every': '2h' } });
  for (const node of nodes)
    expect(
      listDisagreements(node)?.map(({ setting, nodes: voters }) => [setting, ...voters.map(({ value }) => value)]),
    ).toEqual([
      ['archive-every', '1h', '1h', '2h'],
      ['alertmanager', 'variant A', 'variant A', 'not set'],
    ]);
});

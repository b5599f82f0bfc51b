/** Flow control on links with limited bandwidth, with the real transport (rules C11 and G2 in docs/protocol.md). */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { modes } from '../../src/raft/types.ts';
import { LeaderHealthMonitor } from '../../src/replication/membership/leader-health.ts';
import type { ClusterNode } from '../service/store-cluster.ts';
import { TcpCluster } from '../service/tcp-cluster.ts';
import { Wire } from '../sim/platform/pipe.ts';
import { bottlenecks, findSlowLinkViolation, runSlowLinkScenario } from '../sim/slow-links.ts';

const toBytesPerMs = (megabitsPerSecond: number): number => 125 * megabitsPerSecond;
const getTerm = (node: ClusterNode): number | undefined => node.runningStore.cluster.replicaStatus?.term;
const getApplied = (node: ClusterNode): number => node.runningStore.cluster.replicaStatus?.applied ?? 0;
const countSent = ({ sentMessages }: TcpCluster, kind: string): number =>
  sentMessages.filter((message) => message.endsWith(` ${kind}`)).length;

describe.each(modes)('in %s mode, a link that is 70%% loaded', (mode) => {
  test.each([
    ...bottlenecks.map((bottleneck) => ({ bottleneck, cause: 'burst' as const })),
    { bottleneck: 'follower downlink', cause: 'outage' } as const,
  ])('recovers, and carries each span once: $cause on the $bottleneck', async (variant) => {
    const scenario = {
      ...variant,
      seed: 1,
      mode,
      bytesPerMs: toBytesPerMs(1),
      backlogMs: 6_000,
      backlogExportCount: 3,
    };
    expect(findSlowLinkViolation(await runSlowLinkScenario(scenario))).toBeNull();
  });
});

test.each(bottlenecks)(
  'the %s recovers from a burst even though clients retry every failed export',
  async (bottleneck) => {
    const { cluster, leader, followers } = await TcpCluster.start();
    const [follower] = followers;
    const copies = bottleneck === 'leader uplink' ? 2 : 1;
    const direction = bottleneck === 'follower downlink' ? 'downlink' : 'uplink';
    cluster.throttle(copies === 2 ? leader : follower, direction, new Wire(toBytesPerMs(copies)));
    let unacknowledgedCount = 0;
    const exportUntilAcknowledged = async (bytes: number): Promise<void> => {
      unacknowledgedCount += 1;
      // The HTTP server sheds load in the same way.
      while (follower.runningStore.getAdmissionError() !== null || !(await cluster.export(follower, bytes)))
        await new Promise<void>((resolve) => void cluster.scheduler.after(1_000, resolve));
      unacknowledgedCount -= 1;
    };
    void cluster.export(follower, 1_500_000);
    for (let second = 0; second < 120; second += 1) {
      void exportUntilAcknowledged(80_000);
      await cluster.runFor(1_000);
    }
    expect(unacknowledgedCount).toBeLessThanOrEqual(1);
  },
);

describe('one 3 MB export', () => {
  test.each(['leader', 'follower'])('to the %s causes no election on 20 Mbit/s links', async (target) => {
    const { cluster, leader, followers } = await TcpCluster.start();
    for (const node of cluster.nodes) cluster.throttle(node, 'uplink', new Wire(toBytesPerMs(20)));
    const term = getTerm(leader);
    const isAcknowledged = cluster.export(target === 'leader' ? leader : followers[0], 3_000_000);
    expect(await cluster.scheduler.complete(isAcknowledged)).toBe(true);
    expect(cluster.nodes.map(getTerm)).toEqual([term, term, term]);
    expect(cluster.leader).toBe(leader);
  });

  test.each<[string, (cluster: TcpCluster, leader: ClusterNode) => void]>([
    ['its uplink barely carries heartbeats', (cluster, leader) => cluster.throttle(leader, 'uplink', new Wire(40))],
    [
      'only small packets leave it',
      (cluster, leader) => cluster.nodes.forEach((node) => (cluster.link(leader, node).stuckAboveBytes = 1_400)),
    ],
    [
      'the followers receive the entry but cannot store it',
      (cluster, leader) => cluster.nodes.forEach((node) => node === leader || node.disk.stall(Infinity)),
    ],
  ])('still deposes the leader if %s', async (_, degrade) => {
    const { cluster, leader } = await TcpCluster.start();
    degrade(cluster, leader);
    void cluster.export(leader, 3_000_000);
    await cluster.runFor(2 * limits.electionTicksMax * limits.tickMs + 500);
    expect(cluster.leader).not.toBe(leader);
  });
});

describe.each(modes)('in %s mode, blocks that the leader drops', (mode) => {
  test('are sent again with backoff, and are stored once it accepts them', async () => {
    const { cluster, followers } = await TcpCluster.start({ mode });
    const [follower] = followers;
    const rejectBlocks = vi.spyOn(LeaderHealthMonitor.prototype, 'canAcceptBlocks', 'get').mockReturnValue(false);
    onTestFinished(() => rejectBlocks.mockRestore());
    const applied = getApplied(follower);
    const isAcknowledged = cluster.export(follower, 1_000);
    await cluster.runFor(2_000);
    expect(countSent(cluster, mode === 'cp' ? 'forward' : 'early')).toBeOneOf([2, 3]);
    rejectBlocks.mockRestore();
    await cluster.runUntil(() => getApplied(follower) > applied);
    expect(await cluster.scheduler.complete(isAcknowledged)).toBe(true);
  });
});

test('a state transfer sends each chunk once, even if a chunk takes longer than the timeout', async () => {
  const tuning = { transferTimeoutMs: 2_000, indexFlushEntries: 4, packEntriesMax: 4, packSavingsPercentMin: -1_000 };
  const { cluster, leader } = await TcpCluster.start({ tuning, packAfterMs: 100 });
  for (let count = 0; count < 12; count += 1) await cluster.scheduler.complete(cluster.export(leader, 100_000));
  await cluster.runFor(30_000);
  const newcomer = cluster.createJoiningNode('n4');
  cluster.throttle(newcomer, 'downlink', new Wire(toBytesPerMs(1)));
  await cluster.start(newcomer);
  const change = { kind: 'add', node: newcomer.id, replaces: null, expected: null } as const;
  await cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(change));
  await cluster.scheduler.run({
    untilMs: cluster.scheduler.nowMs + 60_000,
    afterEvent: () => newcomer.runningStore.ready,
  });
  expect(newcomer.logLines).toContain('info: state transfer completed');
  expect(newcomer.runningStore.ready).toBe(true);
  // The plan, the index and the log each fit in one chunk.
  expect(countSent(cluster, 'transfer-response')).toBe(3);
});

test('the repair of a corrupt entry takes at most one copy from each peer', async () => {
  const { cluster, leader, followers } = await TcpCluster.start({ tuning: { logVerifyBytes: 1e7 } });
  const [follower] = followers;
  await cluster.scheduler.complete(cluster.export(leader, 1_000_000));
  const index = getApplied(leader);
  await cluster.write(leader, [1, 2, 3]);
  await cluster.runFor(1_000);
  await cluster.scheduler.complete(follower.stop());
  follower.corruptEntry(index);
  cluster.throttle(follower, 'downlink', new Wire(toBytesPerMs(4)));
  await cluster.start(follower);
  await cluster.runUntil(() => follower.runningStore.cluster.logRepairs.repaired === 1);
  expect(countSent(cluster, 'fetched')).toBeLessThanOrEqual(2);
});

test.each([300, 20_000])(
  'slow disks carry exports of %i bytes again after one block was nearly late',
  async (bytes) => {
    const { cluster, followers } = await TcpCluster.start();
    const [follower] = followers;
    for (const { disk } of cluster.nodes) disk.latency = { ...disk.latency, syncMs: [400, 400], slowChance: 0 };
    await cluster.runFor(3_000);
    void cluster.export(follower, 500);
    await cluster.runFor(5);
    follower.pauseFor(0.8 * limits.writeDeadlineMs);
    await cluster.runFor(2 * limits.writeDeadlineMs);
    const results: Promise<boolean>[] = [];
    for (let n = 0; n < 600; n += 1) {
      results.push(cluster.export(follower, bytes));
      await cluster.runFor(50);
    }
    // Small exports fit the smallest window. For larger ones, it must first grow.
    const settled = await cluster.scheduler.complete(Promise.all(results.slice(bytes < 1_000 ? 0 : 400)));
    expect(new Set(settled)).toEqual(new Set([true]));
  },
);

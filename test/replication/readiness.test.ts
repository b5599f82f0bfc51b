/**
 * A node is ready only while its requests can succeed, and explains a failure from evidence (rule G7 in
 * docs/protocol.md). The nodes use the real transport.
 */
import { describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { type Mode, modes } from '../../src/raft/types.ts';
import type { StallKind } from '../../src/replication/stall-monitor.ts';
import type { ClusterNode } from '../service/store-cluster.ts';
import { TcpCluster, type TcpClusterFixture } from '../service/tcp-cluster.ts';
import { Wire } from '../sim/platform/pipe.ts';

type Fault = (fixture: TcpClusterFixture, node: ClusterNode) => unknown;

const mtuBytes = 1_400;

/** Sends an export to `target` every half second. */
async function runLoad(cluster: TcpCluster, target: ClusterNode, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 500) {
    void cluster.export(target, 2 * mtuBytes);
    await cluster.runFor(500);
  }
}

const getStatus = (node: ClusterNode) => node.runningStore.cluster.status;

describe('a follower without progress', () => {
  test.each<{ mode: Mode; fault: string; kind: StallKind; inflict: Fault }>([
    ...modes.map((mode) => ({
      mode,
      fault: 'its disk is frozen',
      kind: 'sync' as const,
      inflict: ((_, node) => node.disk.stall(Infinity)) satisfies Fault,
    })),
    {
      mode: 'cp',
      fault: 'large packets from the leader are lost',
      kind: 'receive',
      inflict: ({ cluster, leader }, node) => (cluster.link(leader, node).stuckAboveBytes = mtuBytes),
    },
    {
      mode: 'cp',
      fault: 'large packets to the leader are lost',
      kind: 'send',
      inflict: ({ cluster, leader }, node) => (cluster.link(node, leader).stuckAboveBytes = mtuBytes),
    },
  ])('is not ready in $mode mode while $fault, and all nodes know why', async ({ mode, kind, inflict }) => {
    const fixture = await TcpCluster.start({ mode });
    const { cluster, leader, followers } = fixture;
    const [node] = followers;
    inflict(fixture, node);
    await runLoad(cluster, node, limits.stallMs - 1_000);
    expect(node.runningStore.ready).toBe(true);
    await runLoad(cluster, node, 2_500);
    // Reconnecting must not make the node look ready again.
    for (let second = 0; second < 30; second += 1) {
      expect(getStatus(node).waiting, `after ${second} s`).toMatch(/ for \d+ s: /);
      await runLoad(cluster, node, 1_000);
    }
    expect(getStatus(leader).members.find(({ id }) => id === node.id)).toMatchObject({
      ready: false,
      waiting: expect.stringMatching(/ for \d+ s: /),
    });
    expect(node.runningStore.cluster.stalledMsByKind[kind]).toBeGreaterThan(limits.stallMs);
    expect(node.runningStore.unconfirmedWriteError.message).toMatch(/ for \d+ s: /);
    expect(node.runningStore.getAdmissionError()).not.toBeNull();
    expect(node.logLines).toContain('error: node is stalled, and is not ready until it makes progress');
    node.disk.heal();
    cluster.pipes.heal();
    await cluster.runUntil(() => node.runningStore.ready);
    expect(await cluster.scheduler.complete(cluster.export(node, 100))).toBe(true);
  });

  test('is not ready while it cannot apply an entry', async () => {
    const { cluster, leader, followers } = await TcpCluster.start({ tuning: { indexFlushEntries: 1_000 } });
    const [node] = followers;
    const index = (await cluster.write(leader, [1, 2, 3])).get(1) ?? 0;
    await cluster.write(leader, [4]);
    await cluster.runFor(500);
    for (const other of cluster.nodes) {
      other.crash();
      other.corruptEntry(index);
    }
    await cluster.start(...cluster.nodes);
    await cluster.runFor(limits.stallMs + 5_000);
    expect(getStatus(node).waiting).toContain(`unable to apply log entry ${index}`);
  });
});

test.each<[string, Fault]>([
  ['its disk is slow', (_, node) => (node.disk.latency = { ...node.disk.latency, syncMs: [3_000, 3_000] })],
  ['its disk is full', (_, node) => node.disk.space.fillTo(1_000_000)],
  ['its link is slower than the load', ({ cluster }, node) => cluster.throttle(node, 'downlink', new Wire(14))],
])('a follower stays ready while %s', async (_, inflict) => {
  const fixture = await TcpCluster.start();
  const [node] = fixture.followers;
  inflict(fixture, node);
  for (let second = 0; second < 25; second += 1) {
    await runLoad(fixture.cluster, fixture.leader, 1_000);
    expect(getStatus(node).waiting, `after ${second} s`).toBeNull();
  }
});

describe('the connections to a peer', () => {
  test('are both replaced when the control connection dies', async () => {
    const { cluster, leader } = await TcpCluster.start();
    cluster.pipes.forgetConnections();
    await cluster.runFor(limits.controlSilenceMs + limits.pingMs + 1_500);
    expect(await cluster.scheduler.complete(cluster.export(leader, 100))).toBe(true);
    expect(cluster.nodes.map((node) => getStatus(node).brokenLinks)).toEqual([[], [], []]);
  });

  test('fail independently if only the bulk connection is stuck, which is logged', async () => {
    const { cluster, leader, followers } = await TcpCluster.start();
    const [node] = followers;
    cluster.link(leader, node).stuckAboveBytes = mtuBytes;
    leader.logLines.length = 0;
    void cluster.export(leader, 2 * mtuBytes);
    await cluster.runFor(limits.bulkSilenceMs);
    await cluster.runUntil(() => getStatus(leader).brokenLinks.length > 0);
    expect(getStatus(leader).brokenLinks).toEqual([
      { from: leader.id, to: node.id, channel: 'bulk', error: expect.stringContaining('no data received') },
    ]);
    expect(leader.logLines).toEqual([expect.stringContaining(`bulk connection to ${node.id} failed`)]);
  });

  test('do not count as repaired until a large packet gets through, even without exports', async () => {
    const { cluster, leader, followers } = await TcpCluster.start();
    const [node] = followers;
    cluster.link(node, leader).stuckAboveBytes = mtuBytes;
    void cluster.export(node, 2 * mtuBytes);
    await cluster.runFor(limits.stallMs + 2_000);
    for (let second = 0; second < 40; second += 1) {
      expect(getStatus(node).waiting, `after ${second} s`).toMatch(/cannot send log entries/);
      await cluster.runFor(1_000);
    }
    cluster.pipes.heal();
    await cluster.runUntil(() => node.runningStore.ready);
    expect(getStatus(node).brokenLinks).toEqual([]);
  });
});

describe('a node without a leader', () => {
  test('names the broken link if its peers have a leader, and a third node shows that link', async () => {
    const { cluster, leader, followers } = await TcpCluster.start();
    const [node, third] = followers;
    cluster.cut(leader, node);
    await cluster.runFor(10_000);
    expect(getStatus(node).waiting).toBe(
      `no leader: ${node.id} cannot reach ${leader.id} (no answer from ${leader.id}:4319); ${third.id} reports that ${leader.id} is the leader`,
    );
    expect(
      getStatus(third)
        .brokenLinks.map(({ from, to }) => `${from} ${to}`)
        .toSorted(),
    ).toEqual([`${leader.id} ${node.id}`, `${node.id} ${leader.id}`].toSorted());
    cluster.pipes.heal();
    await cluster.runFor(5_000);
    expect(getStatus(third).brokenLinks).toEqual([]);
  });

  test('names the initial members that it cannot reach', async () => {
    const cluster = new TcpCluster();
    const [first, second] = cluster.nodes;
    await cluster.start(first, second);
    await cluster.runFor(1_000);
    expect(getStatus(first).waiting).toMatch(/: start n3, or check the network: n1 cannot reach n3 \(nobody listens/);
  });

  test('reports that it was removed while it was away', async () => {
    const { cluster, leader, followers } = await TcpCluster.start();
    const [node] = followers;
    await cluster.scheduler.complete(node.stop());
    const removal = { kind: 'remove', node: node.id, replaces: null, expected: null } as const;
    await cluster.scheduler.complete(leader.runningStore.cluster.changeMembers(removal));
    await cluster.runFor(10_000);
    expect(getStatus(leader).brokenLinks).toEqual([]);
    await cluster.start(node);
    await cluster.runFor(5_000);
    expect(getStatus(node).waiting).toMatch(/^this node was removed from the cluster/);
  });
});

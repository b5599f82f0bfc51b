/**
 * Leadership transfer with real stores, on request through any node and at shutdown (thesis 3.10, rule G2 in
 * docs/protocol.md). Cited invariants are in test/sim/invariants.ts, and bugs in test/raft/known-bugs.ts.
 */
import { describe, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asNodeId, type NodeId } from '../../../src/raft/types.ts';
import {
  type ClusterNode,
  startReadyCluster,
  createSingleSpanExport,
  type ClusterFixture,
} from '../../service/store-cluster.ts';

/** Starts a cluster whose nodes have exchanged readiness reports. */
const startCluster = (): Promise<ClusterFixture> => startReadyCluster(500);

/** Requests a transfer through `node`. Returns a string such as `n2 leads term 3`, or the error as `code: message`. */
async function requestTransfer(node: ClusterNode, to: NodeId | null): Promise<string> {
  try {
    const { leader, term } = await node.runningStore.cluster.transferLeadership(to);
    return `${leader} leads term ${term}`;
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    return `${error.code}: ${error.message}`;
  }
}

const transfer = ({ cluster }: ClusterFixture, node: ClusterNode, to: NodeId | null): Promise<string> =>
  cluster.scheduler.complete(requestTransfer(node, to));

const getTerm = (node: ClusterNode): number => node.store?.cluster.replicaStatus?.term ?? 0;

function isolate({ cluster }: ClusterFixture, node: ClusterNode): void {
  for (const other of cluster.nodes) {
    cluster.network.cut(node.id, other.id);
    cluster.network.cut(other.id, node.id);
  }
}

describe('a requested transfer', () => {
  test.each(['the leader', 'the target', 'another follower'])(
    'sent to %s makes the target the leader of the next term',
    async (receiverRole) => {
      const fixture = await startCluster();
      const { cluster, leader, followers } = fixture;
      const term = getTerm(leader);
      const receiver = receiverRole === 'the leader' ? leader : followers[receiverRole === 'another follower' ? 1 : 0];
      expect(await transfer(fixture, receiver, followers[0].id)).toBe(`${followers[0].id} leads term ${term + 1}`);
      await cluster.waitUntilCaughtUp();
      expect(cluster.leader).toBe(followers[0]);
      await cluster.write(leader, [1]);
      expect(await cluster.readSpanNames(followers[1], 1)).toHaveLength(1);
    },
  );

  test('completes without waiting for an election timeout', async () => {
    const fixture = await startCluster();
    const startMs = fixture.cluster.scheduler.nowMs;
    await transfer(fixture, fixture.leader, fixture.followers[0].id);
    expect(fixture.cluster.scheduler.nowMs - startMs).toBeLessThan(limits.electionTicksMin * limits.tickMs);
  });

  test('forwards pending writes to the new leader without a retry delay', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const startMs = cluster.scheduler.nowMs;
    const pendingTransfer = requestTransfer(leader, followers[0].id);
    const writes = cluster.nodes.map(async (node, i) => node.runningStore.write(createSingleSpanExport(i + 1)));
    await cluster.scheduler.complete(Promise.all([pendingTransfer, ...writes]));
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(limits.forwardRetryMs);
    for (const trace of [1, 2, 3]) expect(await cluster.readSpanNames(followers[1], trace)).toHaveLength(1);
  });

  test('without a target picks a ready voter, not one that is behind, stopping or disconnected', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const [behind, upToDate] = followers;
    // Entries travel on the bulk channel, and heartbeats on the control channel.
    cluster.network.cut(leader.id, behind.id, 'bulk');
    await cluster.write(leader, [1]);
    expect(await transfer(fixture, leader, null)).toBe(`${upToDate.id} leads term ${getTerm(upToDate)}`);

    const withStopping = await startCluster();
    await withStopping.cluster.scheduler.complete(withStopping.followers[0].runningStore.prepareToStop());
    await withStopping.cluster.runFor(100);
    expect(await transfer(withStopping, withStopping.followers[1], null)).toContain(
      `${withStopping.followers[1].id} leads`,
    );

    const withIsolated = await startCluster();
    isolate(withIsolated, withIsolated.followers[0]);
    await withIsolated.cluster.runFor(2_000);
    expect(await transfer(withIsolated, withIsolated.leader, null)).toContain(`${withIsolated.followers[1].id} leads`);
  });

  test('succeeds if the network duplicates every message', async () => {
    const fixture = await startCluster();
    const { cluster, followers } = fixture;
    cluster.network.setFaults({ duplicatePpm: 1_000_000 });
    expect(await transfer(fixture, followers[1], followers[0].id)).toContain(`${followers[0].id} leads term`);
  });

  test('that is invalid is rejected by any node with the reason, and the leader keeps serving', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    for (const node of cluster.nodes) {
      expect(await transfer(fixture, node, asNodeId('n9'))).toBe(
        'bad-request: n9 is not a member of this cluster: choose one of n1, n2, n3',
      );
      expect(await transfer(fixture, node, leader.id)).toBe(`conflict: ${leader.id} is already the leader`);
    }
    isolate(fixture, followers[0]);
    await cluster.runFor(2_000);
    for (const node of [leader, followers[1]]) {
      expect(await transfer(fixture, node, followers[0].id)).toMatch(
        new RegExp(`^conflict: .*${followers[0].id} is not connected to the leader`),
      );
    }
    await cluster.write(leader, [1]);
  });

  test('is rejected while another one is in progress', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const outcomes = await cluster.scheduler.complete(
      Promise.all([requestTransfer(leader, followers[0].id), requestTransfer(leader, followers[1].id)]),
    );
    expect(outcomes).toEqual([
      `${followers[0].id} leads term ${getTerm(followers[0])}`,
      `conflict: cannot transfer leadership to ${followers[1].id}: another transfer is in progress, so retry in a second`,
    ]);
  });

  test.each(['leader', 'follower'] as const)(
    'to an unresponsive target fails when sent to a %s, and writes continue',
    async (receiverRole) => {
      const fixture = await startCluster();
      const { cluster, leader, followers } = fixture;
      const [target, other] = followers;
      // The partition has only just begun, so the target still counts as connected.
      isolate(fixture, target);
      const outcome = await transfer(fixture, receiverRole === 'leader' ? leader : other, target.id);
      expect(outcome).toBe(
        `unavailable: leadership transfer to ${target.id} timed out because it is unresponsive or too far behind: retry later or choose another node`,
      );
      expect(cluster.leader).toBe(leader);
      await cluster.write(other, [1]);
    },
  );

  test('fails at the deadline if the leader does not respond', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    cluster.network.cut(followers[0].id, leader.id);
    const startMs = cluster.scheduler.nowMs;
    expect(await transfer(fixture, followers[0], followers[1].id)).toMatch(
      /^unavailable: no new leader was elected within/,
    );
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(limits.transferDeadlineMs + 10);
  });

  test('is rejected by a former leader, and does not move leadership again', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const [next, unaware] = followers;
    cluster.network.cut(next.id, unaware.id);
    await transfer(fixture, leader, next.id);
    expect(await transfer(fixture, unaware, unaware.id)).toBe(
      `unavailable: ${leader.id} is no longer the leader: retry`,
    );
    expect(cluster.leader).toBe(next);
  });

  test('fails immediately if no leader is known', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    isolate(fixture, followers[0]);
    await cluster.runFor(2_000);
    expect(await transfer(fixture, followers[0], leader.id)).toMatch(/^unavailable: no leader is currently known/);
  });

  test('fails if the requesting node shuts down', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    cluster.network.cut(followers[0].id, leader.id);
    const pendingTransfer = requestTransfer(followers[0], followers[1].id);
    await cluster.runFor(10);
    await cluster.scheduler.complete(followers[0].runningStore.close());
    expect(await pendingTransfer).toMatch(/^not-ready: this node is stopping/);
  });
});

describe('a leader whose heartbeats arrive but whose entries do not', () => {
  test('is replaced in time for a new leader to acknowledge the write (rule G2, bug l3)', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    for (const { id } of followers) cluster.network.cut(leader.id, id, 'bulk');
    await cluster.write(followers[0], [1]);
    expect(followers).toContain(cluster.leader);
    expect(await cluster.readSpanNames(followers[1], 1)).toHaveLength(1);
  });
});

describe('shutdown', () => {
  test('a leader transfers leadership before it closes (invariant T4)', async () => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    const term = getTerm(leader);
    const startMs = cluster.scheduler.nowMs;
    await cluster.scheduler.complete(leader.runningStore.close());
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(limits.electionTicksMin * limits.tickMs);
    leader.crash();
    expect(cluster.leader?.store?.cluster.replicaStatus).toMatchObject({ role: 'leader', term: term + 1 });
  });

  test('a follower stops without affecting the leader', async () => {
    const { cluster, leader, followers } = await startCluster();
    const term = getTerm(leader);
    await cluster.scheduler.complete(followers[0].runningStore.close());
    await cluster.runFor(1_000);
    expect([cluster.leader, getTerm(leader)]).toEqual([leader, term]);
  });

  test('a stopping node reports not ready, but serves requests until it closes', async () => {
    const { cluster, leader, followers } = await startCluster();
    await cluster.scheduler.complete(leader.runningStore.prepareToStop());
    expect(leader.runningStore.cluster.status).toMatchObject({ ready: false, waiting: 'this node is stopping' });
    await cluster.write(leader, [1]);
    expect(await cluster.readSpanNames(leader, 1)).toHaveLength(1);
    expect(followers).toContain(cluster.leader);
  });

  test('a leader tries another voter if the first does not take over', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    // The two followers are equally up to date, and this one is tried first.
    cluster.network.cut(leader.id, followers[0].id, 'control');
    await cluster.scheduler.complete(leader.runningStore.close());
    leader.crash();
    expect(cluster.leader).toBe(followers[1]);
    expect(leader.logLines.filter((line) => /transferred leadership|leadership transfer failed/.test(line))).toEqual([
      expect.stringMatching(/^warn: leadership transfer failed during shutdown/),
      'info: transferred leadership',
    ]);
  });

  test('a leader without a successor closes within a second', async () => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    isolate(fixture, leader);
    const startMs = cluster.scheduler.nowMs;
    await cluster.scheduler.complete(leader.runningStore.close());
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(limits.shutdownTransferMs + limits.tickMs);
  });

  test('all nodes can close concurrently within about a second', async () => {
    const { cluster } = await startCluster();
    const startMs = cluster.scheduler.nowMs;
    await cluster.scheduler.complete(Promise.all(cluster.nodes.map(async (node) => node.runningStore.close())));
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(2 * limits.shutdownTransferMs);
    expect(cluster.nodes.map(({ failure }) => failure)).toEqual([null, null, null]);
  });
});

/** Clusters with long round trips between nodes. All times are simulated. */
import { describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import type { Mode, NodeId } from '../../src/raft/types.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from '../service/store-cluster.ts';

const roundTripMs = 100;

class Fixture {
  /** All messages from and to these nodes are delayed. */
  readonly distantNodes = new Set<NodeId>();
  readonly cluster: StoreCluster = new StoreCluster({
    logVerifyBytes: 1e6,
    connect: ({ id }, { process }) => {
      const transport = this.cluster.network.createTransport(id, process);
      const send = transport.send.bind(transport);
      transport.send = (to, channel, message) => {
        if (!this.distantNodes.has(id) && !this.distantNodes.has(to)) return send(to, channel, message);
        this.cluster.scheduler.after(roundTripMs / 2, () => void send(to, channel, message));
        return true;
      };
      return transport;
    },
  });
  /** The latency of each write that `startWriting` has completed. */
  readonly ackLatenciesMs: number[] = [];

  async start(mode: Mode = 'cp'): Promise<{ leader: ClusterNode; follower: ClusterNode }> {
    const { cluster } = this;
    cluster.network.setFaults({ maxDelayMs: 0 });
    for (const node of cluster.nodes) node.mode = mode;
    await cluster.start(...cluster.nodes);
    await cluster.runUntil(() => cluster.leader !== null);
    await cluster.waitUntilCaughtUp();
    const { leader } = cluster;
    const follower = cluster.nodes.find((node) => node !== leader);
    if (leader === null || follower === undefined) throw new Error('the cluster has no leader');
    return { leader, follower };
  }

  /** Starts a write through `node` every 20 ms, for as long as the simulation runs. */
  startWriting(node: ClusterNode, trace = 1): void {
    const { scheduler } = this.cluster;
    const startedMs = scheduler.nowMs;
    void node.runningStore
      .write(createSingleSpanExport(trace))
      .then(() => this.ackLatenciesMs.push(scheduler.nowMs - startedMs));
    scheduler.after(20, () => this.startWriting(node, trace + 1));
  }
}

describe('when all nodes are far apart', () => {
  function createFixture(): Fixture {
    const fixture = new Fixture();
    for (const { id } of fixture.cluster.nodes) fixture.distantNodes.add(id);
    return fixture;
  }

  test('followers become ready and serve linearizable reads', async () => {
    const fixture = createFixture();
    const { leader, follower } = await fixture.start();
    await fixture.cluster.write(leader, [1]);
    expect(await fixture.cluster.readSpanNames(follower, 1)).toEqual(['span of 1']);
  });

  test('an export through a follower does not wait for earlier ones to commit', async () => {
    const fixture = createFixture();
    fixture.startWriting((await fixture.start()).follower);
    await fixture.cluster.runUntil(() => fixture.ackLatenciesMs.length >= 50);
    expect(Math.max(...fixture.ackLatenciesMs)).toBeLessThan(3 * roundTripMs);
  });

  test('leadership can be transferred under load', async () => {
    const fixture = createFixture();
    const { leader, follower } = await fixture.start();
    fixture.startWriting(leader);
    await fixture.cluster.runFor(500);
    await fixture.cluster.scheduler.complete(leader.runningStore.cluster.transferLeadership(follower.id));
    expect(fixture.cluster.leader?.id).toBe(follower.id);
  });

  test('in ap mode, a block that follows an idle period is sent to the leader once', async () => {
    const fixture = createFixture();
    const { cluster } = fixture;
    const { follower } = await fixture.start('ap');
    const traces = [1, 2, 3];
    for (const trace of traces) {
      await cluster.runFor(2 * limits.forwardRetryMs);
      await cluster.write(follower, [trace]);
    }
    await cluster.runFor(limits.forwardRetryMs);
    // A message of the kind `early` forwards a locally acknowledged block to the leader.
    expect(cluster.sentMessages.filter((message) => message.endsWith(' early'))).toHaveLength(traces.length);
  });
});

describe('when nearby nodes commit continuously without a distant one', () => {
  test('the lag of the distant follower stays low, and grows once it is down', async () => {
    const fixture = new Fixture();
    const { leader, follower } = await fixture.start();
    const getLagMs = (): number | null | undefined =>
      leader.runningStore.cluster.status.members.find(({ id }) => id === follower.id)?.lagMs;
    const periodMs = 1_000;
    fixture.distantNodes.add(follower.id);
    fixture.startWriting(leader);
    await fixture.cluster.runFor(2 * periodMs);
    expect(getLagMs()).toBeLessThan(periodMs / 2);
    follower.crash();
    await fixture.cluster.runFor(periodMs + roundTripMs);
    expect(getLagMs()).toBeGreaterThan(periodMs);
  });

  test('a distant learner is promoted', async () => {
    const fixture = new Fixture();
    const { cluster } = fixture;
    const { leader } = await fixture.start();
    const admin = leader.runningStore.cluster;
    const learner = cluster.createJoiningNode('n4');
    fixture.distantNodes.add(learner.id);
    fixture.startWriting(leader);
    await cluster.start(learner);
    await cluster.runUntil(() => admin.status.applicants.length > 0);
    await cluster.scheduler.complete(
      admin.changeMembers({ kind: 'add', node: learner.id, replaces: null, expected: null }),
    );
    await cluster.runUntil(() => admin.replicaStatus?.configuration.configuration.voters.length === 4);
    expect(admin.replicaStatus?.configuration.configuration.learners).toEqual([]);
  });
});

/**
 * Adding, removing and replacing members, tested with real stores (rules B2, G4 in docs/protocol.md). An *applicant* is
 * a connected node that is waiting to be added. Cutting the `bulk` channel blocks entries, and cutting `control` blocks
 * heartbeats and replies.
 *
 * Cited bugs are in test/raft/known-bugs.ts.
 */
import { describe, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asIndex, asNodeId, toNodeId } from '../../../src/raft/types.ts';
import type { MemberChange } from '../../../src/replication/transport/transport.ts';
import { type ClusterNode, createSingleSpanExport, StoreCluster } from '../../service/store-cluster.ts';

class Fixture {
  readonly cluster = new StoreCluster({ logVerifyBytes: 1e6 });

  get leader(): ClusterNode {
    const { leader } = this.cluster;
    if (leader === null) throw new Error('the cluster has no leader');
    return leader;
  }

  /** The initial members other than the leader. */
  get followers(): [ClusterNode, ClusterNode] {
    return this.cluster.nodes.filter((node) => node !== this.leader) as [ClusterNode, ClusterNode];
  }

  /** Starts a new node, and waits until the leader lists it as an applicant. */
  async startApplicant(id: string): Promise<ClusterNode> {
    const node = this.cluster.createJoiningNode(id);
    await this.cluster.start(node);
    await this.cluster.runUntil(() =>
      this.leader.runningStore.cluster.status.applicants.some((applicant) => applicant.id === id),
    );
    return node;
  }

  /** Requests a change through `node`. Returns the resulting voters, or the error as `code: message`. */
  changeMembers(
    node: ClusterNode,
    kind: MemberChange['kind'],
    id: string,
    overrides: Partial<MemberChange> = {},
  ): Promise<string> {
    const change: MemberChange = { kind, node: asNodeId(id), replaces: null, expected: null, ...overrides };
    const submit = async (): Promise<string> => {
      try {
        const { configuration } = await node.runningStore.cluster.changeMembers(change);
        return configuration.voters.map(toNodeId).join(' ');
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
        return `${error.code}: ${error.message}`;
      }
    };
    return this.cluster.scheduler.complete(submit());
  }
}

/** Starts three nodes that are ready and hold traces 1 and 2. */
async function startCluster(): Promise<Fixture> {
  const fixture = new Fixture();
  const { cluster } = fixture;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(fixture.leader, [1, 2]);
  await cluster.runFor(500);
  return fixture;
}

describe('a new node', () => {
  test('reports how to add it, and once added through any node, catches up and is promoted to voter', async () => {
    const fixture = await startCluster();
    const { cluster, followers } = fixture;
    const newcomer = await fixture.startApplicant('n4');
    expect(newcomer.runningStore.cluster.status).toMatchObject({
      ready: false,
      waiting: expect.stringContaining('run `quorate cluster add n4` against any member'),
    });
    expect(await fixture.changeMembers(followers[1], 'add', 'n4')).toMatch(/^n1 n2 n3( n4)?$/);
    await cluster.runUntil(() => newcomer.runningStore.ready);
    expect(newcomer.runningStore.cluster.status.members.map(({ id, voter }) => [id, voter])).toEqual(
      expect.arrayContaining([
        ['n1', true],
        ['n2', true],
        ['n3', true],
        ['n4', true],
      ]),
    );
    for (const trace of [1, 2]) expect(await cluster.readSpanNames(newcomer, trace)).toEqual([`span of ${trace}`]);
    // With one initial member down, the new voter is needed for a majority of four.
    followers[0].crash();
    await cluster.write(newcomer, [3]);
    expect(await cluster.readSpanNames(followers[1], 3)).toEqual(['span of 3']);
  });

  test('restarts as a member, without being configured with the other members', async () => {
    const fixture = await startCluster();
    const newcomer = await fixture.startApplicant('n4');
    await fixture.changeMembers(fixture.leader, 'add', 'n4');
    await fixture.cluster.runUntil(() => newcomer.runningStore.ready);
    // Append more entries, so that the configuration entry is not the last one in the log.
    await fixture.cluster.write(fixture.leader, [3, 4, 5]);
    await fixture.cluster.runFor(500);
    for (const node of [newcomer, ...fixture.cluster.nodes]) node.crash();
    await fixture.cluster.start(newcomer);
    expect(newcomer.runningStore.cluster.replicaStatus?.configuration.configuration.voters.map(toNodeId)).toEqual([
      'n1',
      'n2',
      'n3',
      'n4',
    ]);
    expect(newcomer.runningStore.cluster.status.members.map(({ id, peer }) => `${id} ${peer}`).toSorted()).toEqual([
      'n1 n1:4319',
      'n2 n2:4319',
      'n3 n3:4319',
      'n4 n4:4319',
    ]);
    await fixture.cluster.start(...fixture.cluster.nodes);
    await fixture.cluster.runUntil(() => newcomer.runningStore.ready);
  });

  test('fails to start on the data directory of a node with a different ID', async () => {
    const fixture = await startCluster();
    const newcomer = await fixture.startApplicant('n4');
    await fixture.changeMembers(fixture.leader, 'add', 'n4');
    await fixture.cluster.runUntil(() => newcomer.runningStore.ready);
    await fixture.cluster.write(fixture.leader, [3]);
    await fixture.cluster.runFor(500);
    newcomer.crash();
    const other = fixture.cluster.createJoiningNode('n5', newcomer.disk);
    await expect(fixture.cluster.start(other)).rejects.toThrow('the data directory belongs to n4, not n5');
  });

  test('can replace a member, which then leaves the cluster', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const newcomer = await fixture.startApplicant('n4');
    const [leaving, staying] = followers;
    await fixture.changeMembers(staying, 'add', 'n4', { replaces: leaving.id });
    await cluster.runUntil(() => newcomer.runningStore.ready && !leaving.runningStore.ready);
    const voters = [leader.id, staying.id, newcomer.id].toSorted();
    expect(
      leader.runningStore.cluster.status.members
        .filter(({ voter }) => voter)
        .map(({ id }) => id)
        .toSorted(),
    ).toEqual(voters);
    expect(leaving.runningStore.cluster.status.waiting).toContain('not a member');
  });

  test('stays a learner while it cannot catch up, without blocking writes', async () => {
    const fixture = await startCluster();
    const { cluster } = fixture;
    const newcomer = await fixture.startApplicant('n4');
    for (const node of cluster.nodes) cluster.network.cut(node.id, newcomer.id, 'bulk');
    expect(await fixture.changeMembers(fixture.leader, 'add', 'n4')).toBe('n1 n2 n3');
    await cluster.write(fixture.leader, [3]);
    await cluster.runFor(2_000);
    expect(fixture.leader.runningStore.cluster.status.members.find(({ id }) => id === 'n4')).toMatchObject({
      voter: false,
      learner: true,
    });
    expect(await fixture.changeMembers(fixture.leader, 'remove', 'n4')).toBe('n1 n2 n3');
  });

  test.each(['joins', 'replaces a voter'])(
    'that loses its disk while it %s is added again automatically',
    async (action) => {
      const fixture = await startCluster();
      const { cluster, followers } = fixture;
      const replaces = action === 'joins' ? null : followers[0].id;
      const newcomer = await fixture.startApplicant('n4');
      for (const node of cluster.nodes) cluster.network.cut(node.id, newcomer.id, 'bulk');
      expect(await fixture.changeMembers(fixture.leader, 'add', 'n4', { replaces })).toBe('n1 n2 n3');

      newcomer.crash();
      newcomer.disk.wipe();
      cluster.network.heal();
      await cluster.start(newcomer);
      await cluster.runFor(10_000);
      const { voters, learners } = fixture.leader.runningStore.cluster.replicaStatus?.configuration.configuration ?? {};
      expect(learners).toEqual([]);
      expect(voters?.map(toNodeId)).toEqual(['n1', 'n2', 'n3', 'n4'].filter((id) => id !== replaces));
      expect(await cluster.readSpanNames(newcomer, 1)).toEqual(['span of 1']);
    },
  );
});

describe('removing a member', () => {
  test('a removed follower becomes not ready, and the others keep serving', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const [leaving, staying] = followers;
    expect(await fixture.changeMembers(leaving, 'remove', leaving.id)).not.toContain(leaving.id);
    await cluster.runUntil(() => !leaving.runningStore.ready);
    await cluster.write(staying, [3]);
    expect(await cluster.readSpanNames(leader, 3)).toEqual(['span of 3']);
    // It is now an ordinary applicant, and can be added again.
    await cluster.runUntil(() =>
      fixture.leader.runningStore.cluster.status.applicants.some(({ id }) => id === leaving.id),
    );
    await fixture.changeMembers(staying, 'add', leaving.id);
    await cluster.runUntil(() => leaving.runningStore.ready);
    expect(await cluster.readSpanNames(leaving, 3)).toEqual(['span of 3']);
  });

  test('a hung member blocks neither its removal nor concurrent writes (bug l6)', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const [hanging, other] = followers;
    hanging.pauseFor(60_000);
    await cluster.runFor(100);
    const startMs = cluster.scheduler.nowMs;
    const written = leader.runningStore.write(createSingleSpanExport(3));
    expect(await fixture.changeMembers(other, 'remove', hanging.id)).not.toContain(hanging.id);
    await cluster.scheduler.complete(written);
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(1_000);
    await cluster.write(other, [4]);
    expect(await cluster.readSpanNames(leader, 4)).toEqual(['span of 4']);
  });

  test('a removed member stays removed after all nodes restart with it in --cluster (bug m9)', async () => {
    const fixture = await startCluster();
    const { cluster, followers } = fixture;
    const [leaving] = followers;
    const voters = await fixture.changeMembers(leaving, 'remove', leaving.id);
    await cluster.runUntil(() => !leaving.runningStore.ready);
    for (const node of cluster.nodes) node.crash();
    await cluster.start(...cluster.nodes);
    const staying = cluster.nodes.filter((node) => node !== leaving);
    await cluster.runUntil(() => staying.every(({ runningStore }) => runningStore.ready));
    await cluster.runFor(2_000);
    for (const { runningStore } of cluster.nodes) {
      const reportedVoters = runningStore.cluster.status.members.filter(({ voter }) => voter).map(({ id }) => id);
      expect(reportedVoters.join(' ')).toBe(voters);
    }
    expect(leaving.runningStore.ready).toBe(false);
    // It does not count toward a quorum: with one of the two voters down, there is no leader.
    staying[0]?.crash();
    await cluster.runFor(2_000);
    expect(staying[1]?.runningStore.cluster.replicaStatus?.leader).toBeNull();
  });

  test('a removed leader is replaced without waiting for an election timeout', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const startMs = cluster.scheduler.nowMs;
    await fixture.changeMembers(followers[0], 'remove', leader.id);
    await cluster.runUntil(() => cluster.leader !== null && cluster.leader !== leader);
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(limits.electionTicksMin * limits.tickMs);
    await cluster.write(followers[1], [3]);
    expect(await cluster.readSpanNames(followers[0], 3)).toEqual(['span of 3']);
    expect(leader.runningStore.ready).toBe(false);
  });
});

describe('a node with a wiped disk', () => {
  test('automatically replaces its old replica and catches up', async () => {
    const fixture = await startCluster();
    const { cluster, followers } = fixture;
    const [wiped, other] = followers;
    wiped.crash();
    wiped.disk.wipe();
    await cluster.start(wiped);
    const reasons = new Set<string | null>();
    await cluster.runUntil(() => {
      reasons.add(wiped.runningStore.cluster.status.waiting);
      return wiped.runningStore.ready;
    });
    expect([...reasons].join()).not.toContain('delete its data directory');
    expect(wiped.logLines.filter((line) => line.includes('joined an existing'))).toEqual([
      'info: joined an existing cluster',
    ]);
    for (const trace of [1, 2]) expect(await cluster.readSpanNames(wiped, trace)).toEqual([`span of ${trace}`]);
    // It is a voter again, so the cluster tolerates losing the other follower.
    other.crash();
    await cluster.write(wiped, [3]);
    expect(await cluster.readSpanNames(wiped, 3)).toEqual(['span of 3']);
  });

  test('rejoins even if the bootstrap message is lost on an open connection', async () => {
    const { cluster, leader, followers } = await startCluster();
    const [wiped, other] = followers;
    wiped.crash();
    wiped.disk.wipe();
    await cluster.start(wiped);
    await cluster.runUntil(() => leader.runningStore.cluster.status.applicants.some(({ id }) => id === wiped.id));
    for (const from of [leader, other]) cluster.network.cut(from.id, wiped.id);
    await cluster.runUntil(() => leader.logLines.some((line) => line.includes('re-adding a member')));
    await cluster.runFor(300);
    cluster.network.heal();
    await cluster.runUntil(() => wiped.runningStore.ready);
  });

  test('rejoins even if the leader is not in its --cluster', async () => {
    const fixture = await startCluster();
    const { cluster } = fixture;
    const newcomer = await fixture.startApplicant('n4');
    await fixture.changeMembers(fixture.leader, 'add', 'n4');
    await cluster.runUntil(() => newcomer.runningStore.ready);
    await cluster.scheduler.complete(fixture.leader.runningStore.cluster.transferLeadership(newcomer.id));
    const [wiped] = cluster.nodes;
    wiped.crash();
    wiped.disk.wipe();
    await cluster.start(wiped);
    await cluster.runUntil(() => wiped.runningStore.ready);
    expect(wiped.runningStore.cluster.status.members.find(({ id }) => id === 'n4')).toMatchObject({
      voter: true,
      peer: 'n4:4319',
    });
  });

  test.each([
    ['does not cancel its replacement by a node that is catching up', true],
    ['rejoins if the node that was to replace it is unreachable', false],
  ])('%s', async (_, isReachable) => {
    const fixture = await startCluster();
    const { cluster, leader } = fixture;
    const [wiped, other] = fixture.followers;
    const newcomer = await fixture.startApplicant('n4');
    newcomer.disk.stall(cluster.scheduler.nowMs + 3_000);
    await fixture.changeMembers(leader, 'add', 'n4', { replaces: wiped.id });
    if (!isReachable) cluster.network.cut(leader.id, newcomer.id);
    wiped.crash();
    wiped.disk.wipe();
    await cluster.start(wiped);
    const successor = isReachable ? newcomer : wiped;
    await cluster.runUntil(() => successor.runningStore.ready);
    const voters = leader.runningStore.cluster.replicaStatus?.configuration.configuration.voters;
    expect(voters?.map(toNodeId)).toEqual([leader.id, other.id, successor.id].toSorted());
  });

  test('rejoins after being wiped twice in a row', async () => {
    const fixture = await startCluster();
    const { cluster, followers } = fixture;
    const [wiped] = followers;
    for (let attempt = 0; attempt < 2; attempt += 1) {
      wiped.crash();
      wiped.disk.wipe();
      await cluster.start(wiped);
      await cluster.runFor(attempt === 0 ? 300 : 0);
    }
    await cluster.runUntil(() => wiped.runningStore.ready);
    expect(fixture.leader.runningStore.cluster.status.members.filter(({ voter }) => voter)).toHaveLength(3);
  });

  test('is not readmitted if two of three disks are wiped, which protects the surviving data', async () => {
    const fixture = await startCluster();
    const { cluster, followers } = fixture;
    for (const node of followers) {
      node.crash();
      node.disk.wipe();
    }
    await cluster.start(...followers);
    await cluster.runFor(5_000);
    expect(followers.map(({ store }) => store?.ready)).toEqual([false, false]);
    expect(followers[0].runningStore.cluster.status.waiting).toContain('data directory is empty');
  });
});

describe('rejects a change', () => {
  test.each([
    ['add', 'n9', {}, 'conflict: n9 is not connected to the leader: start it with --join'],
    ['add', 'n1', {}, 'conflict: n1 is already a member'],
    ['add', 'n4', { replaces: asNodeId('n9') }, 'conflict: cannot replace n9 because it is not a voter'],
    ['add', 'n4', { expected: asIndex(77) }, 'conflict: the membership was changed concurrently (at log index 0)'],
    ['remove', 'n4', {}, 'conflict: n4 is not a member'],
  ] as const)('%s %s %o', async (kind, id, overrides, message) => {
    const fixture = await startCluster();
    await fixture.startApplicant('n4');
    for (const node of [fixture.leader, fixture.followers[0]]) {
      expect(await fixture.changeMembers(node, kind, id, overrides)).toContain(message);
    }
    expect(fixture.leader.runningStore.cluster.replicaStatus?.configuration.index).toBe(0);
  });

  test('within the deadline if there is no majority, and on a node that is not a member yet', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    const newcomer = await fixture.startApplicant('n4');
    expect(await fixture.changeMembers(newcomer, 'add', 'n4')).toContain('not-ready: waiting to be added');
    for (const node of followers) node.crash();
    const startMs = cluster.scheduler.nowMs;
    expect(await fixture.changeMembers(leader, 'add', 'n4')).toContain('unavailable: ');
    expect(cluster.scheduler.nowMs - startMs).toBeLessThan(limits.writeDeadlineMs + 100);
    await cluster.runFor(5_000);
    expect(await fixture.changeMembers(leader, 'add', 'n4')).toContain('unavailable: no leader is reachable');
  });

  test('while another one is in progress', async () => {
    const fixture = await startCluster();
    const { cluster, leader, followers } = fixture;
    await fixture.startApplicant('n4');
    const { cluster: admin } = leader.runningStore;
    const first = admin.changeMembers({ kind: 'add', node: asNodeId('n4'), replaces: null, expected: null });
    await cluster.runUntil(() => admin.replicaStatus?.configuration.configuration.learners.length === 1);
    const second = await fixture.changeMembers(leader, 'remove', followers[0].id);
    expect(second).toContain('conflict: another membership change is in progress');
    await cluster.scheduler.complete(first);
  });
});

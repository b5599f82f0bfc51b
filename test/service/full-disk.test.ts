/**
 * A disk that fills up under a running node, partly or completely (rules A5 and G3 in docs/protocol.md). Titles cite
 * test/sim/invariants.ts and test/raft/known-bugs.ts.
 */
import { describe, expect, test } from 'vitest';
import { QuorateError } from '../../src/common/errors.ts';
import { limits } from '../../src/common/limits.ts';
import { encodeTestExport } from '../store/export-fixtures.ts';
import { type ClusterNode, startReadyCluster, type ClusterFixture } from './store-cluster.ts';

const MiB = 2 ** 20;
/** With this much free space, a node rejects exports, but still appends replicated blocks. */
const lowBytes = 50 * MiB;
/** With this much free space, only the reserve is left, and a node appends no blocks at all. */
const reserveBytes = 20 * MiB;

/** Waits until every node has created its ballast file. */
const startClusterWithBallast = (): Promise<ClusterFixture> => startReadyCluster(limits.ballastDelayMs + 15_000);

async function tryWrite({ cluster }: ClusterFixture, node: ClusterNode, trace: number): Promise<string> {
  const span = { trace, resource: 'r', scope: 's', text: `span of ${trace}`, startNs: 1, endNs: 2 };
  return cluster.scheduler.complete(
    node.runningStore.write(encodeTestExport([span])).then(
      () => 'ok',
      (error: unknown) => {
        if (!(error instanceof QuorateError)) throw error;
        return error.code;
      },
    ),
  );
}

const fill = (node: ClusterNode, freeBytes: number): void => node.disk.space.fillTo(freeBytes);
const getLastIndex = (node: ClusterNode): number => node.runningStore.cluster.replicaStatus?.last ?? 0;

describe('the ballast file', () => {
  test('is created after startup, and recreated after deletion only if there is enough free space', async () => {
    const { cluster, leader } = await startClusterWithBallast();
    const { space } = leader.disk;
    expect(space.ballastBytes).toBe(limits.ballastBytes);
    space.ballastBytes = 0;
    fill(leader, 100 * MiB);
    await cluster.runFor(30_000);
    expect(space.ballastBytes).toBe(0);
    leader.disk.heal();
    await cluster.runFor(30_000);
    expect(space.ballastBytes).toBe(limits.ballastBytes);
  });
});

describe('a follower', () => {
  test('with low space rejects exports, but still appends entries and serves reads (invariant Z9)', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, leader, followers } = fixture;
    const [low, healthy] = followers;
    fill(low, lowBytes);
    await cluster.runFor(1_000);
    expect(low.runningStore.getAdmissionError()).toMatchObject({
      code: 'no-space',
      message:
        'this node is low on disk space (50 MiB free, 4.9%) and rejects exports below 64 MiB: free up space, lower --free-space-min, or export to another node',
    });
    expect(await tryWrite(fixture, low, 1)).toBe('no-space');
    expect(await tryWrite(fixture, healthy, 2)).toBe('ok');
    expect(await cluster.readSpanNames(low, 1)).toEqual([]);
    expect(await cluster.readSpanNames(low, 2)).toEqual(['span of 2']);
    expect(getLastIndex(low)).toBe(getLastIndex(leader));
    expect(cluster.leader).toBe(leader);

    low.disk.heal();
    await cluster.runFor(1_000);
    expect(low.runningStore.getAdmissionError()).toBeNull();
    expect(await tryWrite(fixture, low, 3)).toBe('ok');
    expect(low.logLines.filter((line) => /rejecting exports|accepting exports again/.test(line))).toHaveLength(2);
  });

  test('with only its reserve left stops appending blocks, and resumes once there is space', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, leader, followers } = fixture;
    const [full, healthy] = followers;
    fill(full, reserveBytes);
    await cluster.runFor(1_000);
    const before = getLastIndex(full);
    for (const trace of [1, 2, 3]) expect(await tryWrite(fixture, healthy, trace)).toBe('ok');
    expect(getLastIndex(full)).toBe(before);
    expect(full.failure).toBeNull();
    expect(cluster.leader).toBe(leader);
    const stale = await cluster.read(full, 1, 'stale');
    expect(stale.trace).toBeNull();

    full.disk.heal();
    await cluster.runUntil(() => getLastIndex(full) === getLastIndex(leader));
    expect(await cluster.readSpanNames(full, 3)).toEqual(['span of 3']);
  });

  test('with only its reserve left still accepts a membership change', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, leader, followers } = fixture;
    const [full] = followers;
    fill(full, reserveBytes);
    await cluster.runFor(1_000);
    const flushes = full.disk.keyValue('index').history.length;
    await cluster.scheduler.complete(
      leader.runningStore.cluster.changeMembers({ kind: 'remove', node: full.id, replaces: null, expected: null }),
    );
    await cluster.runUntil(
      () => full.runningStore.cluster.replicaStatus?.configuration.configuration.voters.length === 2,
    );
    await cluster.runFor(2_000);
    // The index stays in memory, because it may not use the reserve.
    expect(full.disk.keyValue('index').history).toHaveLength(flushes);
    full.disk.heal();
    await cluster.runFor(2_000);
    expect(full.disk.keyValue('index').history.length).toBeGreaterThan(flushes);
  });
});

describe('a leader', () => {
  test('with low space transfers leadership to a node with space, and writes continue (bug d2)', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, leader, followers } = fixture;
    fill(leader, lowBytes);
    fill(followers[0], lowBytes);
    await cluster.runFor(500);
    expect(await tryWrite(fixture, followers[1], 1)).toBe('ok');
    expect(cluster.leader).toBe(followers[1]);
    expect(await cluster.readSpanNames(leader, 1)).toEqual(['span of 1']);
    expect(leader.runningStore.cluster.status.lastHandOver).toMatchObject({
      from: leader.id,
      to: followers[1].id,
      why: 'low space',
    });
  });

  test('with low space and no better successor accepts no exports from any node', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, leader, followers } = fixture;
    for (const node of cluster.nodes) fill(node, lowBytes);
    await cluster.runFor(5_000);
    const before = getLastIndex(leader);
    const { term } = leader.runningStore.cluster.replicaStatus ?? {};
    for (const node of cluster.nodes) expect(await tryWrite(fixture, node, 1)).toBe('no-space');
    // A follower with an outdated disk reading admits the export, but the leader must not append it.
    followers[0].disk.heal();
    await cluster.runFor(550);
    fill(followers[0], lowBytes);
    await tryWrite(fixture, followers[0], 2);
    await cluster.runFor(5_000);
    expect([leader.runningStore.cluster.replicaStatus?.term, getLastIndex(leader)]).toEqual([term, before]);
  });

  test('whose followers have stopped appending accepts no exports, but remains the leader', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, leader, followers } = fixture;
    for (const node of followers) fill(node, reserveBytes);
    await cluster.runFor(1_500);
    const before = getLastIndex(leader);
    expect(await tryWrite(fixture, leader, 1)).toBe('unavailable');
    expect([cluster.leader, getLastIndex(leader)]).toEqual([leader, before]);
    for (const node of followers) node.disk.heal();
    await cluster.runFor(1_500);
    expect(await tryWrite(fixture, leader, 2)).toBe('ok');
  });
});

describe('a completely full disk', () => {
  test('stops the node with a clear error; it restarts by deleting its ballast, and recovers once there is space (invariant Z10)', async () => {
    const fixture = await startClusterWithBallast();
    const { cluster, followers } = fixture;
    const [full, healthy] = followers;
    fill(full, 0);
    expect(await tryWrite(fixture, healthy, 1)).toBe('ok');
    await cluster.runUntil(() => full.failure !== null);
    expect(full.failure?.message).toBe(
      'failed to write the log: the disk is full. Restart the node: it will delete its ballast file to make room, and accept exports again once space is freed',
    );

    full.crash();
    full.failure = null;
    await cluster.start(full);
    expect(full.disk.space.ballastBytes).toBe(0);
    await cluster.runFor(2_000);
    const before = getLastIndex(full);
    for (const trace of [2, 3]) expect(await tryWrite(fixture, healthy, trace)).toBe('ok');
    expect([full.failure, getLastIndex(full)]).toEqual([null, before]);

    // Another process fills the freed space, so the node cannot even open its data directory.
    full.crash();
    fill(full, 0);
    const starting = full.start();
    await cluster.runFor(30_000);
    expect([full.store, full.failure]).toEqual([null, null]);
    expect(full.logLines.filter((line) => line.includes('waiting for free space before starting'))).toHaveLength(1);

    full.disk.heal();
    await cluster.scheduler.complete(starting);
    await cluster.runUntil(() => full.runningStore.ready && full.runningStore.getAdmissionError() === null);
    expect(await tryWrite(fixture, full, 4)).toBe('ok');
    for (const trace of [1, 2, 3]) expect(await cluster.readSpanNames(full, trace)).toEqual([`span of ${trace}`]);
  });
});

/**
 * A corrupt entry inside the log is fetched from a peer and verified by its hash. Meanwhile, the node can still vote
 * and lead (rule A4 in docs/protocol.md, and invariant X4 in test/sim/invariants.ts). The "verified tail" is the end of
 * the log that a node checks at startup.
 */
import { describe, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { baseKey, entryKey } from '../../src/store/log/log-keys.ts';
import { type ClusterNode, StoreCluster } from './store-cluster.ts';

const traces = Array.from({ length: 12 }, (_, position) => position + 1);

interface RepairFixture {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
  readonly followers: readonly [ClusterNode, ClusterNode];
  /** The index of the entry with trace 4. It is old, and both of its neighbors have the same term. */
  readonly oldIndex: number;
}

/**
 * Values for `logVerifyBytes`. With a short verified tail, corruption in an old entry is detected only when the entry
 * is read. Otherwise the entry is a hole from startup.
 */
const verifyTailOnly = 600;
const verifyWholeLog = 1e6;

/** Starts a cluster with twelve traces, each in a separate entry and in the flushed index of every running node. */
async function startClusterWithTraces({
  lateFollower = false,
  logVerifyBytes = verifyTailOnly,
} = {}): Promise<RepairFixture> {
  const cluster = new StoreCluster({ logVerifyBytes });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const { leader } = cluster;
  if (leader === null) throw new Error('the cluster has no leader');
  const [firstFollower, secondFollower] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  if (lateFollower) secondFollower.crash();
  const indexByTrace = await cluster.write(leader, traces);
  await cluster.waitUntilCaughtUp();
  // Long enough to flush the indexes, and to persist the commit index in the hard states.
  await cluster.runFor(1_000);
  return { cluster, leader, followers: [firstFollower, secondFollower], oldIndex: indexByTrace.get(4) ?? 0 };
}

const corrupt = (node: ClusterNode, index: number): void => node.corruptEntry(index);
const lose = (node: ClusterNode, index: number): void => node.loseEntry(index);
const faults = [
  ['that is corrupt below the verified tail', verifyTailOnly, corrupt],
  ['that is missing below the verified tail', verifyTailOnly, lose],
  ['that is corrupt in the verified tail', verifyWholeLog, corrupt],
  ['that is missing in the verified tail', verifyWholeLog, lose],
] as const;

function expectRepaired(node: ClusterNode, reference: ClusterNode, index: number): void {
  expect(node.readEntryFromDisk(index)).toBe(reference.readEntryFromDisk(index));
  expect(node.store?.cluster.logRepairs).toMatchObject({ damaged: 0 });
  expect(node.logLines).toContain('info: repaired a corrupt log entry');
  expect(node.failure).toBeNull();
}

describe.each(faults)('an old entry %s', (_, logVerifyBytes, injectFault) => {
  test.each(['follower', 'leader'] as const)(
    'is repaired on the %s, which then returns the complete trace',
    async (role) => {
      const { cluster, leader, followers, oldIndex } = await startClusterWithTraces({ logVerifyBytes });
      const victim = role === 'leader' ? leader : followers[0];
      victim.crash();
      injectFault(victim, oldIndex);
      await cluster.start(victim);
      expect(victim.store?.cluster.replicaStatus?.lostTail).toBeNull();
      await cluster.waitUntilCaughtUp();
      expect(await cluster.readSpanNames(victim, 4)).toEqual(['span of 4']);
      expectRepaired(victim, followers[1], oldIndex);
      expect(victim.store?.cluster.logRepairs.repaired).toBe(1);
      expect(victim.store?.cluster.replicaStatus?.lostTail).toBeNull();
    },
  );

  test('does not prevent the only eligible node from leading, and is replicated once an intact copy is available', async () => {
    const { cluster, leader, followers, oldIndex } = await startClusterWithTraces({
      lateFollower: true,
      logVerifyBytes,
    });
    const [third, late] = followers;
    leader.crash();
    third.crash();
    injectFault(leader, oldIndex);
    await cluster.start(leader, late);
    await cluster.runUntil(() => leader.store?.cluster.replicaStatus?.role === 'leader');
    await cluster.runFor(4_000);
    expect(leader.store?.cluster.replicaStatus?.role).toBe('leader');
    expect(late.store?.cluster.replicaStatus?.last).toBe(oldIndex - 1);
    expect(leader.store?.cluster.logRepairs).toEqual({ damaged: 1, repaired: 0 });
    expect(leader.logLines.filter((line) => line.startsWith('error'))).toEqual([
      'error: no peer has provided an intact copy of a corrupt log entry; will retry',
    ]);
    await cluster.start(third);
    await cluster.waitUntilCaughtUp();
    expectRepaired(leader, third, oldIndex);
    expect(await cluster.readSpanNames(late, 4)).toEqual(['span of 4']);
  });

  test('fails a read at its deadline while no peer is reachable, and is repaired when one returns', async () => {
    const { cluster, leader, followers, oldIndex } = await startClusterWithTraces({ logVerifyBytes });
    for (const node of cluster.nodes) node.crash();
    injectFault(leader, oldIndex);
    await cluster.start(leader);
    const startMs = cluster.scheduler.nowMs;
    await expect(cluster.read(leader, 4, 'stale')).rejects.toMatchObject({
      code: 'unavailable',
      message: `log entry ${oldIndex} is corrupt on this node and is being repaired: retry later or try another node`,
    });
    // Round to nanoseconds, because simulated times are floating-point numbers.
    const waitedMs = Math.round(1e6 * (cluster.scheduler.nowMs - startMs)) / 1e6;
    expect(waitedMs).toBeGreaterThanOrEqual(limits.readDeadlineMs);
    expect(waitedMs).toBeLessThan(limits.readDeadlineMs + 50);
    await cluster.start(followers[0]);
    await cluster.waitUntilCaughtUp();
    expect(await cluster.readSpanNames(leader, 4)).toEqual(['span of 4']);
    expectRepaired(leader, followers[0], oldIndex);
  });
});

describe('several corrupt entries', () => {
  test('repairs adjacent entries one by one, starting with the highest', async () => {
    const { cluster, followers, oldIndex } = await startClusterWithTraces();
    const [victim, healthy] = followers;
    victim.crash();
    const corruptIndexes = [0, 1, 2, 3, 4].map((offset) => oldIndex + offset);
    for (const index of corruptIndexes) victim.corruptEntry(index);
    await cluster.start(victim);
    await cluster.waitUntilCaughtUp();
    expect(await cluster.readSpanNames(victim, 4)).toEqual(['span of 4']);
    for (const index of corruptIndexes) expectRepaired(victim, healthy, index);
    expect(victim.store?.cluster.logRepairs.repaired).toBe(5);
  });

  test('repairs a different entry on each node', async () => {
    const { cluster, oldIndex } = await startClusterWithTraces();
    for (const node of cluster.nodes) node.crash();
    for (const [position, node] of cluster.nodes.entries()) node.corruptEntry(oldIndex + position);
    await cluster.start(...cluster.nodes);
    await cluster.waitUntilCaughtUp();
    for (const node of cluster.nodes)
      for (const trace of traces) expect(await cluster.readSpanNames(node, trace)).toEqual([`span of ${trace}`]);
    // Each entry was either repaired, or truncated and replicated again if the hard state did not yet record its
    // commit.
    expect(cluster.nodes.map(({ store }) => store?.cluster.logRepairs.damaged)).toEqual([0, 0, 0]);
    for (const [position, node] of cluster.nodes.entries()) {
      const peer = cluster.nodes[(position + 1) % 3];
      expect(node.readEntryFromDisk(oldIndex + position)).toBe(peer?.readEntryFromDisk(oldIndex + position));
    }
  });

  test('if an entry is corrupt on all nodes, blocks only the reads and the node that need it', async () => {
    const { cluster, leader, followers, oldIndex } = await startClusterWithTraces();
    const [victim] = followers;
    for (const node of cluster.nodes) {
      node.crash();
      node.corruptEntry(oldIndex);
    }
    victim.disk.keyValues.delete('index');
    await cluster.start(...cluster.nodes);
    await cluster.runUntil(() => leader.store?.ready === true);
    expect(await cluster.readSpanNames(leader, 5)).toEqual(['span of 5']);
    await expect(cluster.read(leader, 4)).rejects.toMatchObject({ code: 'unavailable' });
    await expect(cluster.read(victim, 5)).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining(`log entry ${oldIndex} is corrupt on this node`),
    });
    expect(victim.store?.cluster.replicaStatus).toMatchObject({ applied: oldIndex - 1, lostTail: null });
    await cluster.write(leader, [13]);
    expect(await cluster.readSpanNames(leader, 13)).toEqual(['span of 13']);
    expect(cluster.nodes.map(({ failure }) => failure)).toEqual([null, null, null]);
    await cluster.scheduler.complete(victim.runningStore.close());
    expect(victim.logLines).not.toContainEqual(expect.stringContaining('failed to rebuild the index'));
  });

  test('repairs entries although messages are lost, duplicated and delayed', async () => {
    const { cluster, followers, oldIndex } = await startClusterWithTraces();
    const [victim, healthy] = followers;
    victim.crash();
    const corruptIndexes = [0, 2, 3, 4].map((offset) => oldIndex + offset);
    for (const index of corruptIndexes) victim.loseEntry(index);
    cluster.network.setFaults({ lossPpm: 300_000, duplicatePpm: 300_000, maxDelayMs: 50 });
    await cluster.start(victim);
    await cluster.runUntil(() => victim.store?.ready === true);
    for (const trace of [4, 6, 7, 8]) await cluster.read(victim, trace, 'stale');
    await cluster.runUntil(() => victim.store?.cluster.logRepairs.damaged === 0);
    for (const index of corruptIndexes) expectRepaired(victim, healthy, index);
  });

  test('repairs an entry that is needed to rebuild a corrupt index, and then serves all traces', async () => {
    const { cluster, followers, oldIndex } = await startClusterWithTraces();
    const [victim, healthy] = followers;
    victim.crash();
    await cluster.start(victim);
    await cluster.waitUntilCaughtUp();
    // The search for duplicates reads the newest entries after a restart, and would find the loss first.
    await cluster.scheduler.run({ untilMs: cluster.scheduler.nowMs + 2_000, afterEvent: () => false });
    victim.loseEntry(oldIndex);
    expect(victim.store?.cluster.logRepairs.damaged).toBe(0);
    for (let flips = 0; flips < 200; flips += 1) victim.disk.flipBit('index');
    await expect(cluster.read(victim, 5)).rejects.toMatchObject({ code: 'not-ready' });
    await cluster.waitUntilCaughtUp();
    for (const trace of traces) expect(await cluster.readSpanNames(victim, trace)).toEqual([`span of ${trace}`]);
    expectRepaired(victim, healthy, oldIndex);
  });

  test('repairs an entry that is needed to rebuild a missing index, and then serves all traces', async () => {
    const { cluster, followers, oldIndex } = await startClusterWithTraces();
    const [victim, healthy] = followers;
    victim.crash();
    victim.disk.keyValues.delete('index');
    victim.loseEntry(oldIndex);
    await cluster.start(victim);
    await cluster.waitUntilCaughtUp();
    for (const trace of traces) expect(await cluster.readSpanNames(victim, trace)).toEqual([`span of ${trace}`]);
    expectRepaired(victim, healthy, oldIndex);
  });
});

describe('corruption at a term boundary below the verified tail', () => {
  test('the node joins the cluster once the entry is repaired, and can still vote', async () => {
    const { cluster, leader, followers, oldIndex } = await startClusterWithTraces();
    const [victim, healthy] = followers;
    victim.crash();
    victim.corruptEntry(1);
    victim.loseEntry(2);
    await cluster.start(victim);
    expect(victim.store?.cluster.status).toMatchObject({ ready: false, replica: null });
    await cluster.waitUntilCaughtUp();
    for (const index of [1, 2]) expectRepaired(victim, healthy, index);
    expect(victim.store?.cluster.replicaStatus).toMatchObject({ lostTail: null, applied: oldIndex + 8 });
    leader.crash();
    await cluster.runUntil(() => cluster.leader !== null);
    await cluster.write(victim, [13]);
    expect(await cluster.readSpanNames(victim, 13)).toEqual(['span of 13']);
  });

  test('recovers both the entry and a corrupt base record from peers', async () => {
    const { cluster, followers } = await startClusterWithTraces();
    const [victim, healthy] = followers;
    victim.crash();
    victim.disk.flipBit('log', { gte: baseKey, lt: entryKey(0) });
    victim.corruptEntry(1);
    await cluster.start(victim);
    await cluster.waitUntilCaughtUp();
    expect(victim.failure).toBeNull();
    expectRepaired(victim, healthy, 1);
  });

  test('nodes with different corrupt entries repair each other before any of them joins the cluster', async () => {
    const { cluster, leader, followers, oldIndex } = await startClusterWithTraces();
    leader.crash();
    await cluster.runUntil(() => cluster.leader !== null);
    await cluster.start(leader);
    await cluster.waitUntilCaughtUp();
    const laterTraces = [13, 14, 15, 16, 17, 18];
    await cluster.write(followers[0], laterTraces);
    await cluster.waitUntilCaughtUp();
    await cluster.runFor(1_000);
    const lastOfTerm = oldIndex + 8;
    const termBoundaries = [1, lastOfTerm, lastOfTerm + 1];
    for (const [position, node] of cluster.nodes.entries()) {
      node.crash();
      node.corruptEntry(termBoundaries[position] ?? 0);
    }
    await cluster.start(...cluster.nodes);
    expect(cluster.nodes.map(({ store }) => store?.cluster.replicaStatus)).toEqual([null, null, null]);
    await cluster.waitUntilCaughtUp();
    for (const [position, node] of cluster.nodes.entries()) {
      expectRepaired(node, cluster.nodes[(position + 1) % 3] as ClusterNode, termBoundaries[position] ?? 0);
      for (const trace of [...traces, ...laterTraces])
        expect(await cluster.readSpanNames(node, trace)).toEqual([`span of ${trace}`]);
    }
  });

  test('the node waits for its peers, reports why, and can be stopped', async () => {
    const { cluster, leader } = await startClusterWithTraces();
    for (const node of cluster.nodes) node.crash();
    leader.corruptEntry(1);
    await cluster.start(leader);
    await cluster.runFor(1_000);
    expect(leader.store?.cluster.status.waiting).toBe('this node is repairing a corrupt log entry from another node');
    await expect(cluster.read(leader, 1, 'stale')).rejects.toMatchObject({ code: 'not-ready' });
    await cluster.scheduler.complete(leader.runningStore.close());
    expect(leader.failure).toBeNull();
  });
});

describe('corruption in the verified tail', () => {
  test('truncates the log if both an inner entry and the last one are lost, and replicates them again', async () => {
    const { cluster, followers, oldIndex } = await startClusterWithTraces({ logVerifyBytes: verifyWholeLog });
    const [victim, healthy] = followers;
    victim.crash();
    const end = oldIndex + 8;
    // The batch with the newest entry is lost, and with it the durable tail. The inner gap therefore does not count as
    // a hole, and the log ends below it.
    for (const index of [oldIndex, end]) victim.loseEntry(index);
    await cluster.start(victim);
    expect(victim.store?.cluster.replicaStatus).toMatchObject({ last: oldIndex - 1, lostTail: { index: end } });
    await cluster.waitUntilCaughtUp();
    // Entries that a quorum holds are applied before this node's disk has them.
    await cluster.runUntil(() => victim.store?.cluster.replicaStatus?.lostTail === null);
    expect(victim.readEntryFromDisk(oldIndex)).toBe(healthy.readEntryFromDisk(oldIndex));
    expect(victim.store?.cluster.logRepairs).toEqual({ damaged: 0, repaired: 0 });
    expect(victim.store?.cluster.replicaStatus?.lostTail).toBeNull();
  });

  test('does not rebuild the index if the last entry that it covers is lost', async () => {
    const { cluster, leader, followers, oldIndex } = await startClusterWithTraces({ logVerifyBytes: verifyWholeLog });
    const [victim, healthy] = followers;
    victim.crash();
    // The victim's flushed index ends at trace 12. Trace 13 makes that entry an inner entry of the log.
    const flushedIndex = oldIndex + 8;
    await cluster.write(leader, [13]);
    await cluster.start(victim);
    await cluster.runUntil(() => victim.store?.cluster.replicaStatus?.last === flushedIndex + 1);
    await cluster.runFor(100);
    victim.crash();
    for (const index of [oldIndex, flushedIndex]) victim.loseEntry(index);
    await cluster.start(victim);
    await cluster.runUntil(() => victim.store?.cluster.logRepairs.repaired === 2);
    for (const index of [oldIndex, flushedIndex]) expectRepaired(victim, healthy, index);
    expect(victim.logLines.filter((line) => line.includes('rebuilding the index'))).toEqual([]);
  });
});

/** Runs `quorate recover` on simulated disks, including runs that are interrupted at every step. */
import { describe, expect, test } from 'vitest';
import { asIndex, asNodeId, zeroHash } from '../../src/raft/types.ts';
import { decodeBaseRecord, encodeBaseRecord } from '../../src/store/log/base-record.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { baseKey } from '../../src/store/log/log-keys.ts';
import { recoverDirectory } from '../../src/recovery/recover-directory.ts';
import { planRecovery } from '../../src/recovery/recovery-plan.ts';
import { readRecoverySource, type RecoverySource } from '../../src/recovery/recovery-source.ts';
import { MemoryLocation } from '../archive/memory-location.ts';
import { ClockSkew } from '../sim/platform/clock.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { bootSimPlatform, type SimPlatform } from '../sim/platform/platform.ts';
import { makeEntriesAfter } from '../store/entry-fixtures.ts';
import { isDeep } from '../support/depth.ts';
import { ClusterNode, StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';

const traces = [1, 2, 3, 4, 5];

/** Returns three nodes that stored `traces` and then crashed. */
async function createCrashedCluster(options: Partial<StoreClusterOptions> = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(cluster.nodes[0], traces);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(500);
  for (const node of cluster.nodes) node.crash();
  return cluster;
}

/** Boots a platform for running a command on the node's disk. `runId` selects the random stream. */
function bootPlatform({ scheduler, random }: StoreCluster, node: ClusterNode, runId = ''): SimPlatform {
  return bootSimPlatform({ scheduler, disk: node.disk, skew: new ClockSkew() }, random.fork(`command ${runId}`));
}

async function readSource(cluster: StoreCluster, node: ClusterNode): Promise<RecoverySource> {
  const platform = bootPlatform(cluster, node);
  return cluster.scheduler.complete(readRecoverySource(platform, node.id));
}

/** Reads, plans and executes a recovery, as the command does with --yes. */
async function recover(cluster: StoreCluster, node: ClusterNode): ReturnType<typeof recoverDirectory> {
  const { chosen, rejectionReason } = planRecovery([await readSource(cluster, node)], {
    keep: null,
    acceptLoss: false,
  });
  if (rejectionReason !== null) throw new Error(rejectionReason);
  return cluster.scheduler.complete(recoverDirectory(bootPlatform(cluster, node), chosen));
}

/** Restarts a recovered node, with itself as the only configured member. */
async function startSingleNode(cluster: StoreCluster, { id, disk }: ClusterNode): Promise<ClusterNode> {
  const node = new ClusterNode(id, cluster, [id], disk);
  cluster.joiningNodes.push(node);
  await cluster.start(node);
  return node;
}

async function readAllSpanNames(cluster: StoreCluster, node: ClusterNode): Promise<string[]> {
  const texts: string[] = [];
  for (const trace of traces) texts.push(...(await cluster.readSpanNames(node, trace)));
  return texts;
}
const expectedSpanNames = traces.map((trace) => `span of ${trace}`);

describe('a cluster recovered from one disk', () => {
  // Invariant W5 in test/sim/invariants.ts.
  test('serves all data on that disk, accepts new nodes, and rejects a former voter', async () => {
    const cluster = await createCrashedCluster();
    const { clusterId, replica, lastRetained } = await recover(cluster, cluster.nodes[0]);
    expect(clusterId).toMatch(/^[0-9a-f]{32}\.1\.[0-9a-f]{16}$/);
    const first = await startSingleNode(cluster, cluster.nodes[0]);
    await cluster.runUntil(() => first.runningStore.ready);
    expect(first.runningStore.cluster.status.clusterId).toBe(clusterId);
    expect(first.runningStore.cluster.replicaStatus?.configuration.configuration.voters).toEqual([replica]);
    expect(await readAllSpanNames(cluster, first)).toEqual(expectedSpanNames);

    for (const id of ['n4', 'n5']) {
      const node = cluster.createJoiningNode(id);
      await cluster.start(node);
      await cluster.runUntil(() =>
        first.runningStore.cluster.status.applicants.some((applicant) => applicant.id === id),
      );
      const change = { kind: 'add', node: asNodeId(id), replaces: null, expected: null } as const;
      await cluster.scheduler.complete(first.runningStore.cluster.changeMembers(change));
      await cluster.runUntil(() => node.runningStore.ready);
      expect(await readAllSpanNames(cluster, node)).toEqual(expectedSpanNames);
      // The new node also knows where the old cluster's log ended, so event consumers can resume on it.
      const ancestors = await cluster.scheduler.complete(node.runningStore.events.listAncestors());
      expect([...ancestors.values()]).toEqual([lastRetained.index]);
    }

    const [, second] = cluster.nodes;
    await cluster.start(second);
    await cluster.runUntil(() => second.failure !== null);
    expect(second.failure?.message).toMatch(
      /^rejected by n1: the cluster was recovered or restored on n1 and no longer includes n2: move the data directory of n2 aside, then start it with an empty one and --join$/,
    );
    expect(first.runningStore.ready).toBe(true);
    expect(first.runningStore.cluster.status.members.map(({ id, voter }) => [id, voter])).not.toContainEqual([
      'n2',
      true,
    ]);
  });

  test('keeps entries that were not known to be committed, because they may have been acknowledged', async () => {
    const cluster = await createCrashedCluster();
    const [node] = cluster.nodes;
    const { end, state } = await readSource(cluster, node);
    await cluster.scheduler.complete(
      (async () => {
        const log = await BlockLog.open({ kvStore: await bootPlatform(cluster, node).disk.openKeyValue('log') });
        log.stage({ sequence: 1, truncateFrom: null, entries: makeEntriesAfter(end, [end.term]) });
        await log.flush();
        await log.close();
      })(),
    );
    const { lastRetained } = await recover(cluster, node);
    expect(lastRetained.index).toBe(end.index + 1);
    expect(state?.commit).toBeLessThanOrEqual(end.index);
  });

  test('takes over the archive, even if the base refers to an archive entry beyond the end of the log', async () => {
    const worker = new MemoryLocation();
    const archive = { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker };
    const cluster = await createCrashedCluster({ archive });
    const [node] = cluster.nodes;
    // After a point-in-time restore, the base's log metadata (`facts`) can refer to entries that the log lacks.
    const base = decodeBaseRecord(node.disk.peek('log', baseKey) as Uint8Array);
    const newest = { index: asIndex(1_000), hash: zeroHash };
    const archiveState = { epoch: 'older', newest, to: asIndex(900), holdsBack: true };
    const value = encodeBaseRecord({ ...base, facts: { modeEpoch: 0, early: {}, archive: archiveState } });
    node.disk.keyValue('log').apply([{ key: toByteKey(baseKey), value }], true);
    await recover(cluster, node);
    const first = await startSingleNode(cluster, node);
    await cluster.runUntil(() => first.runningStore.ready);
    await cluster.scheduler.complete(
      first.runningStore.archive.takeOverService.takeOver({ acceptLoss: false, inPlace: false, by: 'ada' }),
    );
    await cluster.write(first, [6]);
    await cluster.runFor(15_000);
    expect(first.runningStore.archive.status).toMatchObject({ holdsBack: true, spans: 6, failure: null });
    expect(first.runningStore.cluster.replicaStatus?.last).toBeLessThan(30);
  });

  test('rejects a repeated recovery, because the node is already the only voter', async () => {
    const cluster = await createCrashedCluster();
    await recover(cluster, cluster.nodes[0]);
    await expect(recover(cluster, cluster.nodes[0])).rejects.toThrow('only voter');
  });

  test('advances the recovery epoch in its cluster ID when it is recovered a second time', async () => {
    const cluster = await createCrashedCluster();
    const { clusterId: before } = await recover(cluster, cluster.nodes[0]);
    const first = await startSingleNode(cluster, cluster.nodes[0]);
    await cluster.runUntil(() => first.runningStore.ready);
    const node = cluster.createJoiningNode('n4');
    await cluster.start(node);
    await cluster.runUntil(() => first.runningStore.cluster.status.applicants.length > 0);
    const change = { kind: 'add', node: asNodeId('n4'), replaces: null, expected: null } as const;
    await cluster.scheduler.complete(first.runningStore.cluster.changeMembers(change));
    await cluster.runUntil(() => node.runningStore.ready);
    first.crash();
    node.crash();
    const { clusterId } = await recover(cluster, node);
    expect([before.split('.')[1], clusterId.split('.')[1]]).toEqual(['1', '2']);
    expect(clusterId.split('.')[0]).toBe(before.split('.')[0]);
  });
});

describe('an interrupted recovery', () => {
  /** Crashes the machine after `events` steps of a recovery. Returns false if the recovery had finished by then. */
  async function crashAfter(
    cluster: StoreCluster,
    { events, trial, kind }: { events: number; trial: number; kind: 'process' | 'power' },
  ): Promise<boolean> {
    const [node] = cluster.nodes;
    const source = await readSource(cluster, node);
    const platform = bootPlatform(cluster, node, `${events} ${trial}`);
    let isDone = false;
    void recoverDirectory(platform, source, { archive: null, deletions: null }).then(() => (isDone = true));
    for (let event = 0; event < events && !isDone; event += 1) await cluster.scheduler.step();
    platform.disk.crash(kind);
    return !isDone;
  }

  test.each(['process', 'power'] as const)(
    'after a %s failure, leaves the old cluster intact or is completed by another run',
    async (kind) => {
      const outcomes = new Set<string>();
      let wasInterrupted = true;
      for (let events = 0; wasInterrupted; events += 1) {
        // A power failure keeps a random part of the unsynced writes, so deep runs try each step several times.
        for (let trial = 0; trial < (isDeep ? 4 : 1); trial += 1) {
          const cluster = await createCrashedCluster();
          const [node] = cluster.nodes;
          const before = await readSource(cluster, node);
          wasInterrupted = await crashAfter(cluster, { events, trial, kind });
          const { interruptedRecovery, clusterId, state, end } = await readSource(cluster, node);
          const outcome =
            interruptedRecovery !== null ? 'interrupted' : clusterId === before.clusterId ? 'before' : 'after';
          outcomes.add(outcome);
          if (outcome === 'interrupted')
            await expect(startSingleNode(cluster, node)).rejects.toThrow('`quorate recover` was interrupted');
          else expect(state?.clusterId).toBe(clusterId);
          node.crash();
          if (outcome === 'before') expect(end).toEqual(before.end);
          if (outcome !== 'after') await recover(cluster, node);
          const first = await startSingleNode(cluster, node);
          await cluster.runUntil(() => first.runningStore.ready);
          expect(await readAllSpanNames(cluster, first)).toEqual(expectedSpanNames);
        }
      }
      expect([...outcomes].toSorted()).toEqual(['after', 'before', 'interrupted']);
    },
  );
});

/** What expires and what is archived depend on each other, also right after a change of the leader. */
import { afterEach, expect, test, vi } from 'vitest';
import { asIndex, emptyLog, type LogBase } from '../../src/raft/types.ts';
import { Replica } from '../../src/replication/replica/replica.ts';
import { getClusterEpoch } from '../../src/store/epoch.ts';
import { type ClusterNode, StoreCluster } from '../service/store-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

const settings = { everyMs: 5_000, keep: [] };

/** The newest replica of each node. */
function watchedReplicas(): () => Promise<Replica[]> {
  const start = vi.spyOn(Replica, 'start');
  return () => Promise.all(start.mock.results.map(({ value }) => value as Promise<Replica>));
}
afterEach(() => vi.restoreAllMocks());

test('a new leader trims nothing before it has applied the log of the leader before, which may hold back what expires', async () => {
  const replicas = watchedReplicas();
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.write(cluster.nodes[0], [1, 2, 3]);
  await cluster.runFor(1_000);
  const { leader } = cluster;
  const followers = (await replicas()).filter(({ status }) => status.role !== 'leader');
  leader?.crash();
  await cluster.until(() => followers.some(({ status }) => status.role === 'leader'));
  const next = followers.find(({ status }) => status.role === 'leader') as Replica;
  const { applied, last, term } = next.status;
  expect(applied).toBeLessThan(last);
  const base: LogBase = { ...next.base, position: { ...emptyLog, index: applied, term } };
  expect(next.control.proposeTrim(base)).toBe('busy');
});

test('an archive that lacks entries that have expired goes on with the first one that is left', async () => {
  const replicas = watchedReplicas();
  const worker = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings, worker },
    retention: { ageMs: 2_000, bytes: null },
    tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500, archiveAroundMs: 1_000 },
  });
  for (const node of cluster.nodes) node.archive = null;
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  for (let trace = 1; trace < 12; trace += 1) {
    await cluster.write(cluster.nodes[0], [trace]);
    await cluster.runFor(1_000);
  }
  const leader = (await replicas()).find(({ status }) => status.role === 'leader') as Replica;
  const begins = leader.base.position.index;
  expect(begins).toBeGreaterThan(5);
  const { clusterId } = cluster.nodes[0].opened.cluster.status;
  const previous = { index: emptyLog.index, hash: emptyLog.hash };
  const record = {
    what: 'begin',
    to: asIndex(3),
    epoch: getClusterEpoch(clusterId ?? ''),
    previous,
    settings,
  } as const;
  expect(leader.control.proposeArchive(record, emptyLog.index)).toBe('appended');
  await cluster.runFor(1_000);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.archive = undefined;
    await cluster.start(node);
    await cluster.caughtUp();
  }
  await cluster.runFor(15_000);
  const [first] = [...worker.files.values()].flat();
  expect(first?.index).toBeGreaterThan(begins);
  expect(cluster.leader?.opened.archive.status).toMatchObject({ failure: null, alarm: null });
});

test.each([
  ['without rules', []],
  ['with rules', [{ service: '*', days: 2 }]],
])('%s, the last spans of a cluster that went quiet expire, and the archive goes on after them', async (_, keep) => {
  const worker = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: 5_000, keep }, worker },
    retention: { ageMs: 8_000, bytes: null },
    tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500, archiveAroundMs: 2_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  const entryOf = await cluster.write(cluster.nodes[0], [1, 2, 3]);
  await cluster.runFor(40_000);
  const { retention } = cluster.leader?.opened.cluster.status ?? {};
  expect(retention?.trimmedTo).toBeGreaterThanOrEqual(entryOf.get(3) ?? Infinity);
  const { leader } = cluster;
  // A quiet cluster writes nothing.
  const last = leader?.opened.cluster.replicaStatus?.last;
  await cluster.runFor(40_000);
  expect(leader?.opened.cluster.replicaStatus?.last).toBe(last);

  leader?.crash();
  await cluster.until(() => cluster.leader !== null && cluster.leader.opened.ready);
  await cluster.write(cluster.leader as ClusterNode, [4]);
  await cluster.runFor(10_000);
  expect([...worker.files.values()].map((entries) => entries.length)).toEqual([3, 1]);
  expect([...worker.beside.values()]).toEqual([[], []]);
  const files =
    (await cluster.scheduler.complete(cluster.leader?.opened.archive.loadFiles() ?? Promise.resolve([]))) ?? [];
  expect(files[1]?.first).toBe((files[0]?.last ?? 0) + 1);
});

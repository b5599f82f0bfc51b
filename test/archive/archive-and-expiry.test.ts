/** Log expiry and archiving depend on each other, including immediately after a leader change. */
import { afterEach, expect, test, vi } from 'vitest';
import { asIndex, emptyLog, type LogBase } from '../../src/raft/types.ts';
import { Replica } from '../../src/replication/replica/replica.ts';
import { getClusterEpoch } from '../../src/store/epoch.ts';
import { type ClusterNode, StoreCluster } from '../service/store-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

const settings = { everyMs: 5_000, keep: [] };

/** Returns a function that lists the replicas started since this call. */
function spyOnReplicas(): () => Promise<Replica[]> {
  const start = vi.spyOn(Replica, 'start');
  return () => Promise.all(start.mock.results.map(({ value }) => value as Promise<Replica>));
}
afterEach(() => vi.restoreAllMocks());

test("a new leader trims nothing until it has applied its predecessor's entries, which may delay expiry", async () => {
  const getReplicas = spyOnReplicas();
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(cluster.nodes[0], [1, 2, 3]);
  await cluster.runFor(1_000);
  const { leader } = cluster;
  const followers = (await getReplicas()).filter(({ status }) => status.role !== 'leader');
  leader?.crash();
  await cluster.runUntil(() => followers.some(({ status }) => status.role === 'leader'));
  const newLeader = followers.find(({ status }) => status.role === 'leader') as Replica;
  const { applied, last, term } = newLeader.status;
  expect(applied).toBeLessThan(last);
  const base: LogBase = { ...newLeader.base, position: { ...emptyLog, index: applied, term } };
  expect(newLeader.controlProposer.proposeTrim(base)).toBe('busy');
});

test('an archive whose next entries have expired resumes at the first remaining entry', async () => {
  const getReplicas = spyOnReplicas();
  const worker = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings, worker },
    retention: { ageMs: 2_000, bytes: null },
    tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500, archiveMarginMs: 1_000 },
  });
  for (const node of cluster.nodes) node.archive = null;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  for (let trace = 1; trace < 12; trace += 1) {
    await cluster.write(cluster.nodes[0], [trace]);
    await cluster.runFor(1_000);
  }
  const leader = (await getReplicas()).find(({ status }) => status.role === 'leader') as Replica;
  const baseIndex = leader.base.position.index;
  expect(baseIndex).toBeGreaterThan(5);
  const { clusterId } = cluster.nodes[0].runningStore.cluster.status;
  const previous = { index: emptyLog.index, hash: emptyLog.hash };
  const record = {
    what: 'begin',
    to: asIndex(3),
    epoch: getClusterEpoch(clusterId ?? ''),
    previous,
    settings,
  } as const;
  expect(leader.controlProposer.proposeArchive(record, emptyLog.index)).toBe('appended');
  await cluster.runFor(1_000);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.archive = undefined;
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
  }
  await cluster.runFor(15_000);
  const [first] = [...worker.files.values()].flat();
  expect(first?.index).toBeGreaterThan(baseIndex);
  expect(cluster.leader?.runningStore.archive.status).toMatchObject({ failure: null, alarm: null });
});

test.each([
  ['without retention rules', []],
  ['with retention rules', [{ service: '*', days: 2 }]],
])('%s, the last spans of an idle cluster expire, and archiving later resumes after them', async (_, keep) => {
  const worker = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: 5_000, keep }, worker },
    retention: { ageMs: 8_000, bytes: null },
    tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500, archiveMarginMs: 2_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const indexByTrace = await cluster.write(cluster.nodes[0], [1, 2, 3]);
  await cluster.runFor(40_000);
  const { retention } = cluster.leader?.runningStore.cluster.status ?? {};
  expect(retention?.trimmedTo).toBeGreaterThanOrEqual(indexByTrace.get(3) ?? Infinity);
  const { leader } = cluster;
  // An idle cluster appends no entries.
  const last = leader?.runningStore.cluster.replicaStatus?.last;
  await cluster.runFor(40_000);
  expect(leader?.runningStore.cluster.replicaStatus?.last).toBe(last);

  leader?.crash();
  await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
  await cluster.write(cluster.leader as ClusterNode, [4]);
  await cluster.runFor(10_000);
  expect([...worker.files.values()].map((entries) => entries.length)).toEqual([3, 1]);
  expect([...worker.adjacentEntries.values()]).toEqual([[], []]);
  const files =
    (await cluster.scheduler.complete(cluster.leader?.runningStore.archive.loadFiles() ?? Promise.resolve([]))) ?? [];
  expect(files[1]?.first).toBe((files[0]?.last ?? 0) + 1);
});

test('a leader with an archive trims nothing before it has begun archiving', async () => {
  const worker = new MemoryWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings, worker },
    retention: { ageMs: 2_000, bytes: null },
    // The archiver first sees a leader long after the spans are old enough to expire.
    tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500, archiveMarginMs: 1_000, archivePollMs: 20_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  for (let trace = 1; trace <= 5; trace += 1) {
    await cluster.write(cluster.nodes[0], [trace]);
    await cluster.runFor(1_000);
  }
  await cluster.runFor(5_000);
  // `holdsBack` is false because the log has no `archive` entry yet that makes retention wait for the archive.
  expect(cluster.leader?.runningStore.archive.status).toMatchObject({ holdsBack: false });
  expect(cluster.leader?.runningStore.cluster.status.retention.trimmedTo).toBe(0);

  await cluster.runFor(120_000);
  expect([...worker.files.values()].flat()).toHaveLength(5);
  expect(cluster.leader?.runningStore.cluster.status.retention.trimmedTo).toBeGreaterThan(0);
});

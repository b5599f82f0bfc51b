/**
 * No operation destroys a span of a held trace (rule J10 in docs/protocol.md). Restores, recoveries and take-overs are
 * in test/recovery/inherited-state.test.ts, and accepted files in process/held-and-shared-traces.test.ts.
 */
import { describe, expect, test, vi } from 'vitest';
import { asIndex } from '../../src/raft/types.ts';
import { type ClusterNode, createSingleSpanExport } from '../service/store-cluster.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { FakeArchive } from './fake-archive.ts';
import { archiveAndExpire, everyMs, HoldCluster, skipNextRange } from './hold-cluster.ts';
import { MemoryLocation } from './memory-location.ts';
import { MemoryWorker } from './memory-worker.ts';

const archiveDelayMs = 2 * everyMs + 2_000;
const getLeader = ({ leader }: HoldCluster): ClusterNode['runningStore'] => (leader as ClusterNode).runningStore;

/** Starts a cluster without retention limits, and returns it with the log index of trace 1. */
async function startWithTrace(worker = new MemoryWorker()): Promise<readonly [HoldCluster, number]> {
  const cluster = new HoldCluster(worker, { tuning: { trimEveryMs: 500, retentionWindowBytesMin: 100 } });
  const reader = new FakeArchive([]);
  reader.locateTrace = async (_, files) => files.map((file) => ({ file, groups: [0] }));
  reader.readTrace = async (_, locations) => {
    if (locations.some(({ file }) => !worker.files.has(file.name))) throw new Error('the file is missing');
    return [createSingleSpanExport(1)];
  };
  for (const node of cluster.nodes) node.archiveReader = reader;
  await cluster.startAll();
  return [cluster, (await cluster.write(cluster.nodes[0], [1])).get(1) ?? 0];
}

async function restartAll(cluster: HoldCluster): Promise<void> {
  for (const node of cluster.nodes) node.crash();
  await cluster.startAll();
}

function abandon(cluster: HoldCluster, what: 'skip' | 'stop'): Promise<void> {
  const { archive } = cluster.follower.runningStore;
  const expected = asIndex(archive.status?.archivedTo ?? 0);
  return cluster.scheduler.complete(archive.requestChange({ what, expected }));
}

async function loseFiles(cluster: HoldCluster): Promise<void> {
  await cluster.runFor(archiveDelayMs);
  cluster.worker.files.clear();
}

async function acceptLostFile(cluster: HoldCluster): Promise<void> {
  await loseFiles(cluster);
  cluster.worker.purge = async () => [];
  const { files, integrity } = getLeader(cluster).archive;
  for (const file of files)
    await cluster.scheduler.complete(integrity.fileAcceptor.accept({ file, sha256: null, ticket: 'INC-1', by: 'ada' }));
}

describe.each([
  ['age', { ageMs: 2_000, bytes: null }],
  ['size', { ageMs: null, bytes: 100 }],
])('retention by %s', (_, retention) => {
  async function enableRetention(cluster: HoldCluster): Promise<void> {
    cluster.worker.failureMessage = null;
    cluster.retention = retention;
    await restartAll(cluster);
    await cluster.write(cluster.nodes[0], [20, 21, 22]);
    await cluster.runFor(2 * archiveDelayMs);
  }

  test.each([
    ['range was skipped', skipNextRange],
    ['file was accepted as lost', acceptLostFile],
    ['file has disappeared', loseFiles],
    ['file has expired', archiveAndExpire],
  ])('keeps a held trace whose %s, and reports that until the release', async (__, removeFromArchive) => {
    const [cluster, index] = await startWithTrace();
    await removeFromArchive(cluster);
    expect(await cluster.hold(1, 'case 12')).toBeNull();
    await enableRetention(cluster);
    const { archive, events } = getLeader(cluster);
    expect(events.baseIndex).toBeLessThan(index);
    expect(archive.status?.failure).toMatch(/legal hold|held traces/);
    expect(archive.status?.lagMs).toBeGreaterThan(0);

    expect(await cluster.release(1)).toBeNull();
    await cluster.runUntil(() => events.baseIndex >= index);
    expect(archive.status).toMatchObject({ failure: null, alarm: null });
  });

  test('asks for the take-over, and not for a release, while an archived held trace awaits one', async () => {
    const [cluster, index] = await startWithTrace();
    await cluster.runFor(archiveDelayMs);
    expect(await cluster.hold(1, 'case 12')).toBeNull();
    await cluster.write(cluster.nodes[0], [2, 3]);
    await cluster.runFor(archiveDelayMs);
    // This worker cannot complete a take-over.
    await cluster.scheduler.complete(
      getLeader(cluster).archive.requestChange({ what: 'take-over', from: null, inPlace: true, by: 'ada' }),
    );
    await enableRetention(cluster);
    const { archive, events } = getLeader(cluster);
    expect(events.baseIndex).toBeLessThan(index);
    expect(archive.status?.alarm).toContain('quorate archive take-over');
  });

  test.each([
    ['is held and archived', 'default', (cluster: HoldCluster) => cluster.runFor(archiveDelayMs)],
    ["was skipped, and has the ID of another tenant's held trace", 'prod', skipNextRange],
  ])('trims a trace that %s', async (__, tenant, prepare) => {
    const [cluster, index] = await startWithTrace();
    await prepare(cluster);
    expect(await cluster.hold(1, 'case 12', cluster.follower, tenant)).toBeNull();
    await enableRetention(cluster);
    const { archive, events } = getLeader(cluster);
    expect(events.baseIndex).toBeGreaterThanOrEqual(index);
    expect(archive.status?.failure).toBeNull();
  });
});

test.each<[string, (cluster: HoldCluster) => Promise<unknown>]>([
  ['skipping its range', skipNextRange],
  [
    'stopping the archive after its spans were archived',
    async (cluster) => {
      await cluster.runFor(archiveDelayMs);
      for (const node of cluster.nodes) node.archive = null;
      await restartAll(cluster);
      await abandon(cluster, 'stop');
    },
  ],
  [
    'deleting it',
    (cluster) =>
      cluster.scheduler.complete(
        getLeader(cluster).deletions.deleteTraces({ traceIds: makeTraceId(1), spans: 1, ticket: null, by: null }),
      ),
  ],
])('while a trace is held, %s is rejected', async (_, destroy) => {
  const [cluster] = await startWithTrace();
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  await expect(destroy(cluster)).rejects.toMatchObject({
    code: 'conflict',
    message: expect.stringContaining('case 12'),
  });
});

test("another tenant's trace with the same ID neither blocks a skip nor counts as unprotected", async () => {
  const cluster = new HoldCluster(new MemoryWorker(), { retention: { ageMs: 3_600_000, bytes: null } });
  await cluster.startAll();
  expect(await cluster.hold(1, 'case 12', cluster.follower, 'prod')).toBeNull();
  await cluster.write(cluster.nodes[0], [1]);
  await skipNextRange(cluster);
  const { archive } = cluster.follower.runningStore;
  const results = Promise.all(['default', 'prod'].map((tenant) => archive.hasUnprotectedSpans(makeTraceId(1), tenant)));
  expect(await cluster.scheduler.complete(results)).toEqual([true, false]);
});

test('a cluster whose archive was taken over rejects holds', async () => {
  const location = new MemoryLocation();
  const [cluster] = await startWithTrace(location);
  await cluster.runFor(archiveDelayMs);
  location.owner = 'successor';
  expect(await cluster.hold(1, 'case 12')).toContain('has taken over the archive');
  expect(getLeader(cluster).archive.holds).toEqual([]);
});

test.each<[string, () => Promise<null>]>([
  ['is missing', () => Promise.resolve(null)],
  ['is unreadable', () => Promise.reject(new Error('access denied'))],
  ['takes too long to read', () => new Promise(() => undefined)],
])('a hold is rejected while the ownership marker %s', async (_, readOwner) => {
  const location = new MemoryLocation();
  const [cluster] = await startWithTrace(location);
  await cluster.runFor(archiveDelayMs);
  const spy = vi.spyOn(location.control, 'readOwner').mockImplementation(readOwner);
  expect(await cluster.hold(1, 'case 12')).toEqual(expect.stringContaining('still owns the archive'));
  expect(getLeader(cluster).archive.holds).toEqual([]);
  spy.mockRestore();
  expect(await cluster.hold(1, 'case 12')).toBeNull();
});

test('a leader without --archive rejects holds, because it cannot rule out a take-over', async () => {
  const [cluster] = await startWithTrace(new MemoryLocation());
  await cluster.runFor(archiveDelayMs);
  for (const node of cluster.nodes) node.archive = null;
  await restartAll(cluster);
  expect(await cluster.hold(1, 'case 12')).toContain('without --archive');
});

/** Reads and verification report missing or corrupt data, also after a restart (rules D7, F5 and F6 in docs/protocol.md). */
import { expect, test, vi } from 'vitest';
import { toParquetKey } from '../../src/archive/file-name.ts';
import type { ArchiveListener, FileFault } from '../../src/common/archive-faults.ts';
import { limits } from '../../src/common/limits.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { allTime } from '../../src/query/time/time-range.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { FakeArchive } from '../archive/fake-archive.ts';
import { MemoryWorker } from '../archive/memory-worker.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from './store-cluster.ts';

/** Like the real reader, it reports the outcome of each verification to its listener. */
function createReader(corruptNames: ReadonlySet<string>): FakeArchive {
  let listener: ArchiveListener = () => undefined;
  return Object.assign(new FakeArchive([]), {
    watch: (newListener: ArchiveListener) => void (listener = newListener),
    verify: async (file: ArchivedFile) => {
      const name = toParquetKey(file.name);
      const fault: FileFault | null = corruptNames.has(file.name) ? { name, problem: 'corrupt', reason: '' } : null;
      listener({ kind: 'checked', name, fault });
      return fault === null ? [] : [fault];
    },
  });
}

async function startCluster(
  options: Partial<StoreClusterOptions>,
  configure: (node: ClusterNode) => void = () => undefined,
) {
  const tuning = { trimEveryMs: 500, archiveMarginMs: 100, scrubBytesPerSecond: 0 };
  const cluster = new StoreCluster({ logVerifyBytes: 1, tuning, ...options });
  for (const node of cluster.nodes) configure(node);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const restart = async (node: ClusterNode): Promise<void> => {
    await cluster.runFor(500);
    node.crash();
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
  };
  return { cluster, restart, leader: cluster.leader ?? expect.fail('no leader') };
}

/** Trace 1 is in `file`, and has expired from the log. */
async function startWithArchive() {
  const [worker, corruptNames] = [new MemoryWorker(), new Set<string>()];
  const fixture = await startCluster(
    {
      archive: { location: 'memory', settings: { everyMs: 1_000, keep: [] }, worker },
      retention: { ageMs: 3_000, bytes: null },
    },
    (node) => {
      node.archiveReader = createReader(corruptNames);
    },
  );
  const { cluster, leader } = fixture;
  const index = (await cluster.write(leader, [1])).get(1) ?? 0;
  await cluster.runFor(3_000);
  await cluster.runUntil(() => leader.runningStore.cluster.status.retention.trimmedTo >= index);
  const [file = expect.fail('no file')] = leader.runningStore.archive.files;
  const follower = cluster.nodes.find((node) => node !== leader) ?? expect.fail('no follower');
  return { ...fixture, follower, worker, corruptNames, file };
}

const countFaults = ({ runningStore }: ClusterNode): number => runningStore.archive.integrity.faults.length;

test('a faulty archive file stays known after a crash, reaches other nodes, and clears once it is restored', async () => {
  const { cluster, leader, follower, restart, corruptNames, file } = await startWithArchive();
  corruptNames.add(file.name);
  await cluster.scheduler.complete(follower.runningStore.archive.integrity.verify(null));
  await restart(follower);
  await cluster.runFor(500);
  expect([follower, leader].map(countFaults)).toEqual([1, 0]);
  // Every deletion makes this call.
  await cluster.scheduler.complete(leader.runningStore.archive.integrity.recheckNow([]));
  expect(countFaults(leader)).toBe(1);
  corruptNames.clear();
  await cluster.scheduler.complete(follower.runningStore.archive.integrity.verify(null));
  await restart(follower);
  expect(countFaults(follower)).toBe(0);
});

test('searches and lookups on every node report a file that was accepted as lost', async () => {
  const { cluster, leader, follower, restart, worker, file } = await startWithArchive();
  vi.spyOn(worker, 'purge').mockResolvedValueOnce([]);
  await cluster.scheduler.complete(
    leader.runningStore.archive.integrity.fileAcceptor.accept({ file, sha256: null, ticket: 'INC-1', by: 'ada' }),
  );
  await restart(follower);
  await cluster.write(leader, [1, 2]);
  const request = {
    query: parseQuery(''),
    time: allTime,
    limit: 9,
    after: null,
    timeBudgetMs: Infinity,
    archive: new AbortController().signal,
  };
  for (const node of cluster.nodes) {
    const { end } = await cluster.scheduler.complete(node.runningStore.searches.readPage(request, null));
    const pages = [end, await cluster.read(node, 1), await cluster.read(node, 2)];
    expect(pages.map(({ gaps }) => gaps)).toEqual([[{ kind: 'lost' }], [{ kind: 'lost' }], []]);
  }
});

test('a node without --archive never reports an archived trace as unknown or complete', async () => {
  const { cluster, leader, follower, restart } = await startWithArchive();
  Object.assign(follower, { archive: null, archiveReader: null });
  await restart(follower);
  await expect(cluster.read(follower, 1)).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('--archive') as string,
  });
  await cluster.write(leader, [1, 2]);
  expect((await cluster.read(follower, 1)).gaps).toContainEqual({ kind: 'archive-unreachable' });
  expect((await cluster.read(follower, 2)).gaps).toEqual([]);
});

test('a trace stays marked as partly expired after the index has dropped its first block', async () => {
  const { cluster, leader, restart } = await startCluster({ retention: { ageMs: 24_000, bytes: null } });
  const firstIndex = (await cluster.write(leader, [1])).get(1) ?? 0;
  // At this retention, a window covers one second.
  for (let i = 0; i < limits.indexExpiredWindows + 3; i += 1) {
    await cluster.write(leader, [2]);
    await cluster.runFor(1_050);
  }
  await cluster.runFor(3_500);
  await cluster.write(leader, [1, 3]);
  await cluster.runFor(22_000);
  const follower = cluster.nodes.find((node) => node !== leader) ?? expect.fail('no follower');
  await restart(follower);
  const page = await cluster.read(follower, 1);
  expect(page.base).toBeGreaterThan(firstIndex + limits.indexExpiredWindows);
  expect([page.trace !== null, page.gaps, (await cluster.read(follower, 3)).gaps]).toEqual([
    true,
    [{ kind: 'expired' }],
    [],
  ]);
});

test('a digest fails while an entry is known to be corrupt, even after a crash, until it is repaired', async () => {
  const { cluster } = await startCluster({});
  const [node, ...peers] = cluster.nodes;
  const index = (await cluster.write(node, [1, 2, 3, 4])).get(1) ?? 0;
  const computeDigest = () => cluster.scheduler.complete(node.runningStore.cluster.computeDigest(asIndex(1)));
  await cluster.runFor(3_000);
  for (const member of cluster.nodes) await cluster.scheduler.complete(member.stop());
  node.corruptEntry(index);
  await cluster.start(node);
  await expect(cluster.read(node, 1, 'stale')).rejects.toMatchObject({ code: 'unavailable' });
  await expect(computeDigest()).rejects.toMatchObject({ code: 'damaged' });
  await cluster.runFor(500);
  node.crash();
  // A restart can also find the corruption again, so the digest alone does not show that the fault was stored.
  expect(Buffer.from(node.disk.slotFiles.get('faults')?.bytes ?? []).includes(`"entries":[${index}]`)).toBe(true);
  await cluster.start(node);
  await expect(computeDigest()).rejects.toMatchObject({ code: 'damaged' });
  await cluster.start(...peers);
  await cluster.runUntil(() => node.runningStore.cluster.logRepairs.repaired === 1);
  expect(await computeDigest()).toMatchObject({ index: 1 });
});

test('digests as of one deletion are equal whether or not a node has purged it, and ignore later deletions', async () => {
  const { cluster, leader } = await startCluster({});
  const [paused, ...others] = cluster.nodes;
  const index = asIndex((await cluster.write(leader, [1, 2, 3, 4])).get(4) ?? 0);
  const deleteAndPurge = async (trace: number): Promise<number> => {
    const { deletions, cluster: admin } = leader.runningStore;
    await cluster.scheduler.complete(
      deletions.deleteTraces({ traceIds: makeTraceId(trace), spans: 1, ticket: null, by: null }),
    );
    await cluster.runFor(3_000);
    return admin.replicaStatus?.applied ?? 0;
  };
  const computeDigest = ({ runningStore }: ClusterNode, deletedThrough: number | null) =>
    cluster.scheduler.complete(
      runningStore.cluster.computeDigest(index, deletedThrough === null ? null : asIndex(deletedThrough)),
    );
  const first = await deleteAndPurge(1);
  await expect(computeDigest(paused, 0)).rejects.toMatchObject({ details: { deletedThrough: first } });
  const second = await deleteAndPurge(2);
  const purgedDigest = await computeDigest(others[0], null);
  await expect(computeDigest(paused, null)).rejects.toMatchObject({ code: 'not-ready' });
  for (const node of others)
    await expect(computeDigest(node, 0)).rejects.toMatchObject({ details: { deletedThrough: second } });
  await deleteAndPurge(3);
  for (const node of [paused, others[0]]) expect(await computeDigest(node, second)).toEqual(purgedDigest);
  // The purge resumes even on the node whose client never returned.
  await cluster.runFor(10_000);
  for (const node of cluster.nodes) expect(await computeDigest(node, null)).toMatchObject({ references: 1 });
});

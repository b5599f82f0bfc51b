/** Each range of the log is archived exactly once across leader changes, and no entry expires before it is archived. */
import { expect, test } from 'vitest';
import type { Archive } from '../../src/archive/archive.ts';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import type { ArchiveOptions } from '../../src/archive/archiver.ts';
import type { WriteTask } from '../../src/archive/archive-worker.ts';
import { toError } from '../../src/common/errors.ts';
import { limits } from '../../src/common/limits.ts';
import { runSync } from '../../src/platform/executor.ts';
import { asIndex, type Entry } from '../../src/raft/types.ts';
import { visitBlockSpans } from '../../src/query/spans/block-spans.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { NotInLogError } from '../../src/store/log/block-log.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../service/store-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';
import { Visibility } from '../../src/query/visibility.ts';

const everyMs = 5_000;
/** The production value is one minute. */
const archiveMarginMs = 2_000;

class ArchivingCluster extends StoreCluster {
  readonly worker: MemoryWorker;

  constructor(
    worker: MemoryWorker,
    options: Partial<StoreClusterOptions> = {},
    keep: ArchiveOptions['settings']['keep'] = [],
  ) {
    const archive: ArchiveOptions = { location: 'memory', settings: { everyMs, keep }, worker };
    super({ logVerifyBytes: 1e6, archive, ...options, tuning: { archiveMarginMs, ...options.tuning } });
    this.worker = worker;
  }

  /** The bytes of all archived spans, hex-encoded and sorted. */
  get spans(): string[] {
    const spans: string[] = [];
    for (const { payload } of [...this.worker.files.values()].flat())
      runSync(
        visitBlockSpans(new BlockReader(payload, simCodec), Visibility.all, ({ bytes, fields }) =>
          spans.push(bytes.toString('hex', fields.start, fields.end)),
        ),
      );
    return spans.toSorted();
  }

  /** Writes one trace per second, numbered from `firstTrace`. */
  async writeFor(seconds: number, firstTrace: number): Promise<void> {
    for (let second = 0; second < seconds; second += 1) {
      const node = this.nodes.find(({ store }) => store?.ready === true);
      if (node !== undefined) await this.write(node, [firstTrace + second]);
      await this.runFor(1_000);
    }
  }
}

test('archives each span exactly once, even if leaders crash', async () => {
  const cluster = new ArchivingCluster(new MemoryWorker());
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  for (const round of [1, 2]) {
    await cluster.writeFor(6, 100 * round);
    const { leader } = cluster;
    leader?.crash();
    await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
    if (leader !== null) await cluster.start(leader);
    await cluster.waitUntilCaughtUp();
  }
  // The last file is completed even though writes have stopped.
  await cluster.runFor(2 * everyMs);
  expect(cluster.spans).toHaveLength(12);
  expect(new Set(cluster.spans).size).toBe(12);
  const lists = await Promise.all(
    cluster.nodes.map(({ runningStore }) => cluster.scheduler.complete(runningStore.archive.loadFiles())),
  );
  expect(lists[0]?.map(({ name }) => name)).toEqual([...cluster.worker.files.keys()]);
  expect(lists[1]).toEqual(lists[0]);
});

test('nothing expires while the object store is down; afterward the archive catches up, and a restarted node lists all files', async () => {
  const worker = new MemoryWorker();
  worker.failureMessage = 'the bucket does not answer';
  const retention = { ageMs: 6_000, bytes: null };
  const cluster = new ArchivingCluster(worker, {
    retention,
    tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const [, , downNode] = cluster.nodes;
  await cluster.scheduler.complete(downNode.stop());
  await cluster.writeFor(20, 1);
  const getTrimmedIndex = (): number => cluster.leader?.runningStore.cluster.status.retention.trimmedTo ?? 0;
  expect(getTrimmedIndex()).toBe(0);
  expect(
    cluster.leader?.logLines.filter((line) => line.startsWith('warn: failed to write to the archive')),
  ).toHaveLength(1);

  worker.failureMessage = null;
  await cluster.runFor(40_000);
  expect(cluster.spans).toHaveLength(20);
  expect(getTrimmedIndex()).toBeGreaterThan(15);

  await cluster.start(downNode);
  await cluster.waitUntilCaughtUp();
  const files = await cluster.scheduler.complete(downNode.runningStore.archive.loadFiles());
  expect(files.map(({ name }) => name)).toEqual([...worker.files.keys()]);
});

test('deletes a file when its retention period has elapsed, and not earlier', async () => {
  const cluster = new ArchivingCluster(new MemoryWorker(), {}, [{ service: '*', days: 2 }]);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const fileCount = cluster.worker.files.size;
  expect(fileCount).toBeGreaterThan(0);
  // A new leader checks for expired files immediately.
  const replaceLeader = async (days: number): Promise<void> => {
    for (const { skew } of cluster.nodes) skew.offsetMs = days * 86_400_000;
    const { leader } = cluster;
    leader?.crash();
    await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
    if (leader !== null) await cluster.start(leader);
    await cluster.runFor(5_000);
  };
  const oldFiles = [...cluster.worker.files.keys()];
  await replaceLeader(1);
  expect(cluster.worker.files.size).toBe(fileCount);
  // New files advance the expiry clock, and only the old files expire.
  for (const { skew } of cluster.nodes) skew.offsetMs = 3 * 86_400_000;
  await cluster.writeFor(2, 10);
  await cluster.runFor(2 * everyMs);
  await replaceLeader(3);
  const files = [...cluster.worker.files.keys()];
  expect(files).not.toEqual([]);
  expect(files.filter((name) => oldFiles.includes(name))).toEqual([]);
  const { leader } = cluster;
  if (leader !== null)
    expect((await cluster.scheduler.complete(leader.runningStore.archive.loadFiles())).map(({ name }) => name)).toEqual(
      files,
    );
});

test('deletes an expired file while a backlog is still being written', async () => {
  const cluster = new ArchivingCluster(new MemoryWorker(), { tuning: { archiveExpireEveryMs: 1_000 } }, [
    { service: '*', days: 2 },
  ]);
  const { worker } = cluster;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const oldFiles = [...worker.files.keys()];
  worker.failureMessage = 'the store is down';
  for (const { skew } of cluster.nodes) skew.offsetMs = 3 * 86_400_000;
  await cluster.writeFor(200, 10);
  worker.failureMessage = null;
  worker.delay = () => new Promise((resolve) => void cluster.scheduler.after(1_000, resolve));
  const replaceLeader = async (): Promise<void> => {
    const leader = cluster.leader as ClusterNode;
    leader.crash();
    await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
    await cluster.start(leader);
  };
  await replaceLeader();
  await cluster.runUntil(() => (cluster.leader?.runningStore.archive.files.length ?? 0) > oldFiles.length + 2);
  // The expiry clock of a new leader starts at the newest archived span.
  await replaceLeader();
  await cluster.runUntil(() => oldFiles.every((name) => !worker.files.has(name)));
  expect(cluster.leader?.runningStore.archive.status?.lagMs).toBeGreaterThan(10_000);
});

test('a leader with a wrong clock deletes no file, even while a voter is down', async () => {
  const cluster = new ArchivingCluster(new MemoryWorker(), {}, [{ service: '*', days: 400 }]);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const initialFiles = [...cluster.worker.files.keys()];
  expect(initialFiles).not.toEqual([]);
  const [skewedNode, downNode] = cluster.nodes.filter((node) => node !== cluster.leader) as [ClusterNode, ClusterNode];
  await cluster.scheduler.complete(downNode.stop());
  // Wait until the last clock reading from the stopped voter is stale.
  await cluster.runFor(61_000);
  skewedNode.skew.offsetMs = 500 * 86_400_000;
  await cluster.scheduler.complete(skewedNode.runningStore.cluster.transferLeadership(skewedNode.id));
  await cluster.runFor(5_000);
  expect(cluster.leader).toBe(skewedNode);
  expect([...cluster.worker.files.keys()]).toEqual(initialFiles);
});

test('a skipped range leaves no file in the object store, despite late uploads and leader changes', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const [before] = worker.files.keys();
  expect(before).toBeDefined();

  const write = worker.write.bind(worker);
  worker.write = async (task) => {
    await write(task);
    throw new Error('the bucket is full');
  };
  await cluster.writeFor(2, 10);
  await cluster.runFor(2 * everyMs);
  const orphans = [...worker.files].filter(([name]) => name !== before);
  expect(orphans).toHaveLength(1);
  const expected = asIndex(cluster.leader?.runningStore.archive.status?.archivedTo ?? 0);
  await cluster.scheduler.complete(cluster.nodes[0].runningStore.archive.requestChange({ what: 'skip', expected }));
  worker.write = write;
  await cluster.runFor(2_000);
  expect([...worker.files.keys()]).toEqual([before]);

  // A paused writer finishes its upload.
  for (const [name, entries] of orphans) worker.files.set(name, entries);
  const { leader } = cluster;
  leader?.crash();
  await cluster.runUntil(() => cluster.leader !== null && cluster.leader.runningStore.ready);
  await cluster.runFor(2_000);
  expect([...worker.files.keys()]).toEqual([before]);

  for (const [name, entries] of orphans) worker.files.set(name, entries);
  await cluster.writeFor(2, 20);
  await cluster.runFor(2 * everyMs);
  const files = cluster.leader?.runningStore.archive.files ?? [];
  expect(files).toHaveLength(2);
  expect([...worker.files.keys()].toSorted()).toEqual(files.map(({ name }) => name));
});

test('with retention rules, a writer also reads the blocks adjacent to its range, even if the log expires early', async () => {
  const cluster = new ArchivingCluster(
    new MemoryWorker(),
    { retention: { ageMs: 1_000, bytes: null }, tuning: { trimEveryMs: 500, retentionWindowBytesMin: 500 } },
    [{ service: '*', days: 2 }],
  );
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(22, 1);
  // The last file is written even though writes have stopped.
  await cluster.runFor(3 * everyMs);
  expect(cluster.spans).toHaveLength(22);
  expect(cluster.leader?.runningStore.cluster.status.retention.trimmedTo).toBeGreaterThan(10);
  const { files, adjacentEntries } = cluster.worker;
  const allEntries = [...files.values()].flat();
  expect(files.size).toBeGreaterThan(3);
  for (const [name, entries] of files) {
    const [first, last] = [allEntries.indexOf(entries[0] as Entry), allEntries.indexOf(entries.at(-1) as Entry)];
    const before = allEntries
      .slice(0, first)
      .filter(({ timeMs }) => timeMs > (allEntries[first - 1]?.timeMs ?? 0) - archiveMarginMs);
    const after = allEntries
      .slice(last + 1)
      .filter(({ timeMs }) => timeMs < (allEntries[last + 1]?.timeMs ?? 0) + archiveMarginMs);
    expect(adjacentEntries.get(name)?.map(({ index }) => index)).toEqual(
      [...before, ...after].map(({ index }) => index),
    );
  }
});

test('a leader without --archive warns that expiry is blocked, until the archive is stopped', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker, {
    retention: { ageMs: 6_000, bytes: null },
    tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.archive = null;
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
  }
  await cluster.writeFor(20, 10);
  const getStatus = (): ArchiveStatus | null => cluster.leader?.runningStore.archive.status ?? null;
  // `place` is the node's --archive location, and `holdsBack` means that retention waits for the archive.
  expect(getStatus()).toMatchObject({ place: null, holdsBack: true });
  expect(getStatus()?.alarm).toContain('`quorate archive stop`');
  expect(getStatus()?.lagMs).toBeGreaterThan(5_000);
  const warnings = cluster.leader?.logLines.filter((line) =>
    line.startsWith('warn: the leader is running without --archive'),
  );
  expect(warnings).toHaveLength(1);
  const getTrimmedIndex = (): number => cluster.leader?.runningStore.cluster.status.retention.trimmedTo ?? 0;
  const before = getTrimmedIndex();

  const [follower] = cluster.nodes.filter((node) => node !== cluster.leader) as [ClusterNode];
  const expected = asIndex(getStatus()?.archivedTo ?? 0);
  await cluster.scheduler.complete(follower.runningStore.archive.requestChange({ what: 'stop', expected }));
  await cluster.runFor(20_000);
  expect(getStatus()).toMatchObject({ holdsBack: false, alarm: null, lagMs: 0 });
  expect(getTrimmedIndex()).toBeGreaterThan(before);
});

test('a lagging archive reports its throughput, and when the disk will be full', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker, {
    retention: { ageMs: 6_000, bytes: null },
    tuning: { trimEveryMs: 1_000, retentionWindowBytesMin: 500 },
  });
  worker.delay = () => new Promise((resolve) => void cluster.scheduler.after(1_000, resolve));
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const getStatus = (): ArchiveStatus | null => cluster.leader?.runningStore.archive.status ?? null;
  expect(getStatus()?.alarm).toBeNull();
  // The writer archives at least one span per second.
  expect(getStatus()?.spansPerHour).toBeGreaterThan(2_000);

  worker.failureMessage = 'the bucket does not answer';
  await cluster.writeFor(10, 10);
  for (const { skew } of cluster.nodes) skew.offsetMs = 1_200_000;
  await cluster.runFor(5_000);
  expect(getStatus()?.alarm).toMatch(
    /^the archive is 2\d min(?: \d+ s)? behind: the bucket does not answer\. .* and the leader's disk will be full in about \d+ /,
  );
  expect(cluster.leader?.logLines.filter((line) => line.startsWith('warn: the archive is 2'))).toHaveLength(1);
});

test('followers write files for a lagging archive, and a late or incorrect write does no harm', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker);
  worker.delay = () => new Promise((resolve) => void cluster.scheduler.after(1_000, resolve));
  const writerIds: string[] = [];
  const workers = new Map<string, Pick<MemoryWorker, 'write'>>();
  for (const { id } of cluster.nodes) workers.set(id, worker);
  for (const node of cluster.nodes) {
    const write: MemoryWorker['write'] = async (task) => {
      const files = (await workers.get(node.id)?.write(task)) ?? [];
      writerIds.push(node.id);
      return files;
    };
    const nodeWorker = Object.assign(Object.create(worker) as MemoryWorker, { write });
    node.archive = { location: 'memory', settings: { everyMs, keep: [] }, worker: nodeWorker };
  }
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(2, 1);
  await cluster.runFor(2 * everyMs);
  const fallBehind = async (firstTrace: number): Promise<void> => {
    worker.failureMessage = 'the bucket does not answer';
    await cluster.writeFor(25, firstTrace);
    worker.failureMessage = null;
    writerIds.length = 0;
  };

  await fallBehind(100);
  await cluster.runFor(60_000);
  expect(new Set(writerIds).size).toBe(3);
  expect(cluster.spans).toHaveLength(27);

  const [slowNode, faultyNode] = cluster.nodes.filter((node) => node !== cluster.leader) as [ClusterNode, ClusterNode];
  const rejections: string[] = [];
  workers.set(slowNode.id, {
    write: async (task) => {
      await new Promise<void>((resolve) => void cluster.scheduler.after(40_000, resolve));
      return worker.write(task).catch((error: unknown) => {
        rejections.push(toError(error).message);
        throw error;
      });
    },
  });
  workers.set(faultyNode.id, new MemoryWorker());
  await fallBehind(200);
  await cluster.runFor(90_000);
  expect(writerIds).toContain(faultyNode.id);
  expect(writerIds).not.toContain(slowNode.id);
  expect(rejections).toEqual([expect.stringContaining('already archived by another node')]);
  expect(cluster.spans).toHaveLength(52);

  workers.set(faultyNode.id, {
    write: async (task) => (await worker.write(task)).map((file) => ({ ...file, sha256: 'of other bytes' })),
  });
  await fallBehind(300);
  await cluster.runFor(90_000);
  expect(writerIds).toContain(faultyNode.id);
  expect(cluster.spans).toHaveLength(77);
  expect(new Set(cluster.spans).size).toBe(77);
  const files = cluster.leader?.runningStore.archive.files ?? [];
  expect(files.map(({ name }) => name)).toEqual([...worker.files.keys()].toSorted());
  expect(await worker.hasFiles(files)).toBe(true);
});

test('does not record a file that a follower has already written if a purge then moves the end of its range', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker, { tuning: { archiveRawBytesMax: 1_000, archiveSweepAfterMs: 20_000 } });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(1, 1);
  await cluster.runFor(2 * everyMs);
  const leader = cluster.leader as ClusterNode;
  const { archive, deletions } = leader.runningStore;

  // Build a backlog of ranges that end at the size limit.
  worker.failureMessage = 'the bucket is down';
  const traces = Array.from({ length: 64 }, (_, number) => 100 + number);
  const indexByTrace = await cluster.write(leader, traces);
  // A follower whose write has failed gets no new range until its backoff has elapsed.
  await cluster.runFor(2 * limits.archiveRetryMsMax);

  // The leader writes the first range and stalls in the second, while the followers write the next two.
  const write = worker.write.bind(worker);
  const stalledWrite = Promise.withResolvers<never>();
  const tasks: WriteTask[] = [];
  worker.write = (task) => (tasks.push(task) === 2 ? stalledWrite.promise : write(task));
  worker.failureMessage = null;
  await cluster.runFor(2 * limits.archiveRetryMsMax);
  expect(worker.files.size).toBe(4);
  const { first, last } = tasks[2] as WriteTask;

  // The purge shrinks the blocks of the third range, so more of them fit when the leader splits the log again.
  const deletedTraces = traces.filter((trace) => (indexByTrace.get(trace) ?? 0) > first).slice(0, 3);
  const traceIds = Buffer.concat(deletedTraces.map((trace) => makeTraceId(trace)));
  await cluster.scheduler.complete(deletions.deleteTraces({ traceIds, spans: 3, ticket: null, by: null }));
  await cluster.runFor(30_000);
  stalledWrite.reject(new NotInLogError('this error makes the leader split the log again'));
  await cluster.runFor(90_000);

  expect(cluster.spans).toHaveLength(1 + traces.length - deletedTraces.length);
  expect(new Set(cluster.spans).size).toBe(cluster.spans.length);
  const files = await cluster.scheduler.complete(archive.loadFiles());
  expect(files.find((file) => file.first === first)?.last).toBeGreaterThan(last);
  expect(files.map(({ name }) => name).toSorted()).toEqual([...worker.files.keys()].toSorted());
});

test('does not complete a purge while an unrecorded file holds the trace, even if its range is open again', async () => {
  const worker = new MemoryWorker();
  const settings = { everyMs: 120_000, keep: [] };
  const cluster = new ArchivingCluster(worker, {
    archive: { location: 'memory', settings, worker },
    tuning: { archiveRawBytesMax: 1_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(1, 1);
  await cluster.runFor(settings.everyMs);
  expect(worker.files.size).toBe(1);

  // The leader uploads a range that ends at the size limit, but never records it.
  const write = worker.write.bind(worker);
  worker.write = async (task) => {
    worker.write = write;
    await write(task);
    return new Promise<never>(() => undefined);
  };
  const leader = cluster.leader as ClusterNode;
  const traces: number[] = [];
  while (worker.files.size === 1 && traces.length < 30) {
    traces.push(100 + traces.length);
    await cluster.writeFor(1, traces.at(-1) as number);
  }
  expect(cluster.spans.length).toBeGreaterThan(5);

  // After the purge of the log, the remaining blocks no longer fill a range, so the next leader finds none due.
  const traceIds = Buffer.concat(traces.slice(1).map((trace) => makeTraceId(trace)));
  const request = { traceIds, spans: traces.length - 1, ticket: null, by: null };
  await cluster.scheduler.complete(leader.runningStore.deletions.deleteTraces(request));
  const deletionIndex = leader.runningStore.deletions.completedDeletions[0]?.index ?? asIndex(0);
  await cluster.runFor(30_000);
  leader.crash();

  const isPurged = (): boolean =>
    typeof cluster.leader?.runningStore.archive.getPurgeProgress(deletionIndex)?.sinceMs === 'number';
  for (let seconds = 0; seconds < 120 && !isPurged(); seconds += 1) await cluster.runFor(1_000);
  expect(isPurged()).toBe(true);
  expect(cluster.spans).toHaveLength(2);
});

/** Makes the worker delete one trace during each write. `selectTrace` gets the number of the write, starting at 1. */
function deleteDuringWrites(cluster: ArchivingCluster, selectTrace: (write: number) => number | null): void {
  const { worker } = cluster;
  worker.delay = async () => {
    const trace = selectTrace(worker.writeCount);
    if (trace === null) return;
    const request = { traceIds: Buffer.from(makeTraceId(trace)), spans: 1, ticket: null, by: null };
    await cluster.leader?.runningStore.deletions.deleteTraces(request);
    // Wait for the leader to purge its log.
    await new Promise<void>((resolve) => void cluster.scheduler.after(10_000, resolve));
  };
}

test('the archive advances although an unrelated trace is deleted during every write', async () => {
  const cluster = new ArchivingCluster(new MemoryWorker());
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  deleteDuringWrites(cluster, (write) => 1_000 + write);
  await cluster.write(cluster.nodes[0], [1, 2, 3]);
  await cluster.runFor(60_000);
  expect(cluster.spans).toHaveLength(3);
});

test('a write is repeated if its blocks were purged in the meantime, so that equal names imply equal bytes', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  deleteDuringWrites(cluster, (write) => (write === 1 ? 2 : null));
  await cluster.write(cluster.nodes[0], [1, 2, 3]);
  await cluster.runFor(60_000);
  expect(worker.writeCount).toBe(2);
  expect(cluster.spans).toHaveLength(2);
});

test.each([
  { role: 'a former leader', isReelected: false },
  { role: 'a reelected leader', isReelected: true },
])('$role abandons a write from an earlier term after any deletion', async ({ isReelected }) => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const resume = Promise.withResolvers<void>();
  // The new leader's write never finishes, so the range stays unarchived.
  worker.delay = () => (worker.writeCount === 1 ? resume.promise : new Promise(() => undefined));
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runUntil(() => worker.writeCount === 1);
  const { id, runningStore } = cluster.leader as ClusterNode;
  await cluster.scheduler.complete(runningStore.cluster.transferLeadership(null));
  await cluster.runUntil(() => worker.writeCount === 2);
  if (isReelected) await cluster.scheduler.complete(runningStore.cluster.transferLeadership(id));
  const request = { traceIds: Buffer.from(makeTraceId(1_000)), spans: 1, ticket: null, by: null };
  await cluster.scheduler.complete(cluster.nodes[0].runningStore.deletions.deleteTraces(request));
  await cluster.runFor(2 * everyMs);

  resume.resolve();
  await cluster.runFor(everyMs);
  expect(worker.files.size).toBe(0);
});

test('purges a deleted trace from all files, including one that a former leader uploads late', async () => {
  const worker = new MemoryWorker();
  const cluster = new ArchivingCluster(worker, { tuning: { archiveSweepAfterMs: 20_000 } });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(12, 1);
  const before = new Map(worker.files);
  expect(before.size).toBeGreaterThan(1);
  const [node] = cluster.nodes;
  const deleteTraces = async (...traces: readonly number[]): Promise<void> => {
    const traceIds = Buffer.concat(traces.map((trace) => makeTraceId(trace)));
    const request = { traceIds, spans: traces.length, ticket: null, by: null };
    await cluster.scheduler.complete(node.runningStore.deletions.deleteTraces(request));
  };
  const getProgress = (): ReturnType<Archive['getPurgeProgress']> =>
    node.runningStore.archive.getPurgeProgress(
      node.runningStore.deletions.completedDeletions.at(-1)?.index ?? asIndex(0),
    );

  await deleteTraces(2);
  await cluster.runUntil(() => getProgress()?.sinceMs != null);
  expect(getProgress()).toMatchObject({ files: 1, left: 0, failure: null });
  const names = [...before.keys()].filter((name) => !worker.files.has(name));
  expect(names).toHaveLength(1);
  await cluster.runFor(3 * everyMs);
  // The trace is gone, whether or not it had been archived before the deletion.
  expect(cluster.spans).toHaveLength(11);
  const files = await cluster.scheduler.complete(node.runningStore.archive.loadFiles());
  expect(files.map(({ name }) => name).toSorted()).toEqual([...worker.files.keys()].toSorted());

  // A paused upload finishes after the deletion.
  for (const name of names) worker.files.set(name, before.get(name) ?? []);
  await cluster.runFor(25_000);
  expect(cluster.spans).toHaveLength(11);

  // While the object store is down, the purge progress reports the failure.
  worker.failureMessage = 'the bucket does not answer';
  await deleteTraces(3, 4);
  await cluster.runUntil(
    () =>
      cluster.leader?.runningStore.archive.getPurgeProgress(
        node.runningStore.deletions.completedDeletions[1]?.index ?? asIndex(0),
      )?.failure != null,
  );
  worker.failureMessage = null;
  await cluster.runUntil(() => getProgress()?.sinceMs != null);
  expect(cluster.spans).toHaveLength(9);
});

test.each([
  ['without retention rules', []],
  ['with retention rules', [{ service: '*', days: 7 }]],
])('an idle leader %s reports when the next file is due, until it writes that file', async (_, keep) => {
  const cluster = new ArchivingCluster(new MemoryWorker(), {}, keep);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.writeFor(1, 1);
  const getNextMs = (): number | null | undefined => cluster.leader?.runningStore.archive.status?.nextMs;
  await cluster.runUntil(() => typeof getNextMs() === 'number');
  await cluster.runUntil(() => getNextMs() === null);
  await cluster.runFor(archiveMarginMs / 4);
  expect(cluster.spans).toHaveLength(1);
});

/**
 * Legal holds, deletions and the archive survive every kind of recovery and restore. A take-over transfers the archive
 * to the new cluster, which then also adopts the holds, deletions and files that the previous cluster added later.
 */
import { describe, expect, test, vi } from 'vitest';
import { unknownHoldTicket } from '../../src/archive/take-over/compliance-plan.ts';
import { parseHeldTraceId, toParquetKey } from '../../src/archive/file-name.ts';
import { planCarryOver } from '../../src/recovery/compliance-state.ts';
import { recoverDirectory } from '../../src/recovery/recover-directory.ts';
import { readRecoverySource } from '../../src/recovery/recovery-source.ts';
import { restoreBackup, type RestoreOptions } from '../../src/recovery/restore-backup.ts';
import { listSkippedFiles } from '../../src/common/archive-faults.ts';
import { listFaults } from '../../src/common/gaps.ts';
import { everySpan } from '../../src/query/language/query.ts';
import { allTime } from '../../src/query/time/time-range.ts';
import type { Tuning } from '../../src/common/limits.ts';
import { asIndex, asNodeId } from '../../src/raft/types.ts';
import { decodeArchiveRecord } from '../../src/store/log/archive-record.ts';
import { decodeJournal, mergeJournals } from '../../src/store/log/journal-chain.ts';
import { journalKey } from '../../src/store/log/log-keys.ts';
import { FakeArchive } from '../archive/fake-archive.ts';
import { MemoryLocation } from '../archive/memory-location.ts';
import { hasTrace } from '../archive/memory-worker.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { type ClusterNode, StoreCluster } from '../service/store-cluster.ts';
import { startSingleNode, createBackup, bootPlatform } from './simulated-recovery.ts';

const archiveIntervalMs = 1_000;
const toHexTraceId = (trace: number): string => Buffer.from(makeTraceId(trace)).toString('hex');

type Backup = Pick<RestoreOptions, 'files' | 'journal' | 'deletions'>;

class RecoveryCluster extends StoreCluster {
  readonly location: MemoryLocation;
  /** The losses that the last recovery or restore reported. */
  losses: readonly string[] = [];
  /** Why the last recovery required --accept-loss, or null. */
  holdConflict: string | null = null;

  constructor(location = new MemoryLocation(), tuning: Partial<Tuning> = {}) {
    super({
      logVerifyBytes: 1e6,
      archive: {
        location: 'memory',
        settings: { everyMs: archiveIntervalMs, keep: [{ service: '*', days: 2 }] },
        worker: location,
      },
      retention: { ageMs: 2_000, bytes: null },
      tuning: {
        archiveMarginMs: 200,
        archiveExpireEveryMs: 1_000,
        trimEveryMs: 1_000,
        retentionWindowBytesMin: 100,
        ...tuning,
      },
    });
    this.location = location;
  }

  /**
   * Starts a cluster in which trace 1 is held, trace 2 is deleted, and traces 1 and 3 are archived. `earlyBackup` was
   * taken before those entries expired from the log, and has no copy of the archive journal.
   */
  static async prepare(
    tuning: Partial<Tuning> = {},
  ): Promise<readonly [cluster: RecoveryCluster, earlyBackup: Backup]> {
    const cluster = new RecoveryCluster(new MemoryLocation(), tuning);
    await cluster.start(...cluster.nodes);
    await cluster.waitUntilCaughtUp();
    // Archiving is active once it holds back retention.
    await cluster.runUntil(() => cluster.first.runningStore.archive.status?.holdsBack === true);
    await cluster.write(cluster.first, [1, 2, 3]);
    await cluster.hold(cluster.first, 1);
    await cluster.deleteTrace(cluster.first, 2);
    const earlyBackup = { ...(await cluster.backUp()), journal: [] };
    for (const trace of [10, 11, 12]) await cluster.archiveAndTrim(cluster.first, trace);
    return [cluster, earlyBackup];
  }

  get first(): ClusterNode {
    return this.nodes[0];
  }

  /** Writes the traces, and runs until they have been archived and are older than the log's retention. */
  async archiveAndTrim(node: ClusterNode, ...traces: readonly number[]): Promise<void> {
    await this.write(node, traces);
    await this.runFor(4_000);
  }

  hold({ runningStore: { archive } }: ClusterNode, trace: number): Promise<void> {
    const change = {
      what: 'hold',
      traceId: toHexTraceId(trace),
      ticket: 'case 12',
      by: 'ada',
      seen: archive.latestEntryIndex,
    } as const;
    return this.scheduler.complete(archive.requestChange(change));
  }

  release({ runningStore }: ClusterNode, trace: number): Promise<void> {
    return this.scheduler.complete(
      runningStore.archive.requestChange({ what: 'release', traceId: toHexTraceId(trace), ticket: null }),
    );
  }

  deleteTrace({ runningStore }: ClusterNode, trace: number): Promise<number> {
    return this.scheduler.complete(
      runningStore.deletions.deleteTraces({ traceIds: makeTraceId(trace), spans: 1, ticket: null, by: null }),
    );
  }

  async backUp(): Promise<Backup> {
    const { archive, cluster } = this.first.runningStore;
    const snapshot = await this.scheduler.complete(cluster.copyExpiryMarkers());
    const markers = { through: snapshot.through, read: async () => snapshot };
    const files = [{ ...(await createBackup(this, this.first)), markers }];
    const journal = decodeJournal(await this.scheduler.complete(archive.takeOverService.copyJournal()), 'the journal');
    return { files, journal, deletions: await this.scheduler.complete(cluster.copyDeletions()) };
  }

  crashAll(): void {
    for (const node of [...this.nodes, ...this.joiningNodes]) if (node.store !== null) node.crash();
  }

  async restore(options: Backup & Partial<RestoreOptions>, id = 'n7'): Promise<ClusterNode> {
    this.crashAll();
    const disk = new SimDiskState(this.random.fork('restored'));
    const restoring = restoreBackup({
      platform: bootPlatform(this, disk),
      node: asNodeId(id),
      until: null,
      ...options,
    });
    ({ losses: this.losses } = await this.scheduler.complete(restoring));
    return startSingleNode(this, id, disk);
  }

  async recover(keptNode = this.first, ...others: readonly ClusterNode[]): Promise<ClusterNode> {
    this.crashAll();
    const read = ({ disk, id }: ClusterNode): ReturnType<typeof readRecoverySource> =>
      this.scheduler.complete(readRecoverySource(bootPlatform(this, disk), id));
    const chosen = await read(keptNode);
    const sources = [chosen];
    for (const node of others) sources.push(await read(node));
    const carried = planCarryOver(sources, chosen);
    this.losses = carried.losses;
    this.holdConflict = carried.holdConflict;
    await this.scheduler.complete(recoverDirectory(bootPlatform(this, keptNode.disk), chosen, carried));
    return startSingleNode(this, keptNode.id, keptNode.disk);
  }

  async takeOver({ runningStore: { archive } }: ClusterNode, acceptLoss = false): Promise<void> {
    await this.scheduler.complete(archive.takeOverService.takeOver({ acceptLoss, inPlace: false, by: 'ada' }));
    await this.runUntil(() => archive.status?.ownership === 'owned');
  }

  /** Takes over the archive, waits for the leader to publish its state and purge files, and returns the warnings. */
  async takeOverAndSettle(node: ClusterNode, acceptLoss = false): Promise<readonly string[] | undefined> {
    await this.takeOver(node, acceptLoss);
    await this.runFor(5_000);
    const preview = node.runningStore.archive.takeOverService.preview({ acceptLoss, inPlace: false });
    return (await this.scheduler.complete(preview)).last?.warnings;
  }

  async listHeldTraces({ runningStore: { archive } }: ClusterNode): Promise<readonly string[]> {
    await this.scheduler.complete(archive.loadFiles());
    return archive.holds.map(({ traceId }) => traceId).toSorted();
  }

  /** Returns the traces that occur in the named files, by default in any file of the location. */
  filterArchived(traces: readonly number[], names: Iterable<string> = this.location.files.keys()): readonly number[] {
    const entries = [...names].flatMap((name) => this.location.files.get(name) ?? []);
    return traces.filter((trace) => entries.some(({ payload }) => hasTrace(payload, toHexTraceId(trace))));
  }

  async advanceDays(days: number, node: ClusterNode): Promise<void> {
    for (const { skew } of [...this.nodes, ...this.joiningNodes]) skew.offsetMs += days * 86_400_000;
    await this.runFor(2_000);
    await this.archiveAndTrim(node, 90 + days);
    // The clock that expires archive files cannot jump ahead by days, so restart the leader to reset that clock.
    const leader = this.leader as ClusterNode;
    leader.crash();
    await this.start(leader);
    await this.runFor(6_000);
  }
}

const listFileNames = ({ runningStore }: ClusterNode): readonly string[] =>
  runningStore.archive.files.map(({ name }) => name).toSorted();

describe('the new cluster keeps holds and deletions, and changes the archive only after a take-over', () => {
  const scenarios: Record<string, (cluster: RecoveryCluster, earlyBackup: Backup) => Promise<ClusterNode>> = {
    recover: (cluster) => cluster.recover(),
    'recover twice': async (cluster) => cluster.recover(await cluster.recover()),
    restore: async (cluster) => cluster.restore(await cluster.backUp()),
    'restore --until': async (cluster) => {
      const saved = await cluster.backUp();
      return cluster.restore({ ...saved, until: { index: (saved.files[0]?.first ?? 0) + 1 } });
    },
    'restore of an old backup without the archive journal': (cluster, earlyBackup) => cluster.restore(earlyBackup),
  };

  // At the restored point, the entries before the backup had been neither archived nor trimmed.
  const untilLosses = [expect.stringContaining('the backup starts after them'), expect.stringContaining('unarchived')];

  test.each(Object.entries(scenarios))('%s', async (scenario, runScenario) => {
    const [cluster, earlyBackup] = await RecoveryCluster.prepare();
    const node = await runScenario(cluster, earlyBackup);
    const before = [...cluster.location.files.keys()];
    expect(cluster.losses).toEqual(scenario === 'restore --until' ? untilLosses : []);
    expect(await cluster.listHeldTraces(node)).toEqual([toHexTraceId(1)]);
    expect(node.runningStore.deletions.completedDeletions).toHaveLength(1);
    await expect(cluster.deleteTrace(node, 1)).rejects.toMatchObject({ code: 'conflict' });

    await cluster.deleteTrace(node, 3);
    for (const trace of [20, 21]) await cluster.archiveAndTrim(node, trace);
    expect([...cluster.location.files.keys()]).toEqual(before);
    expect(await cluster.readSpanNames(node, 20)).toHaveLength(1);
    expect(node.runningStore.archive.status).toMatchObject({ ownership: 'inherited', awaitsTakeOver: true });
    expect(node.runningStore.archive.status?.alarm).toContain('quorate archive take-over');

    await cluster.takeOver(node);
    await cluster.runFor(8_000);
    expect(listFileNames(node)).toEqual([...cluster.location.files.keys()].toSorted());
    expect(cluster.filterArchived([1, 2, 3, 10, 11, 12, 20, 21])).toEqual([1, 10, 11, 12, 20, 21]);
    // These nodes have no archive reader, so retention cannot confirm that a rewritten file has the held trace.
    await cluster.release(node, 1);
    await cluster.runFor(1_500);
    expect(node.runningStore.archive.status).toMatchObject({ awaitsTakeOver: false, alarm: null, failure: null });
  });
});

describe('a copy of a cluster that is behind its archive', () => {
  type Change = (cluster: RecoveryCluster) => Promise<unknown>;
  const originalChanges: Record<string, Change> = {
    file: (cluster) => cluster.archiveAndTrim(cluster.first, 30),
    hold: (cluster) => cluster.hold(cluster.first, 10),
    release: (cluster) => cluster.release(cluster.first, 1),
    deletion: (cluster) => cluster.deleteTrace(cluster.first, 31),
  };
  const copyChanges: Record<string, Change> = {
    restart: async (cluster) => {
      cluster.crashAll();
      await cluster.start(...cluster.nodes);
    },
    file: (cluster) => cluster.archiveAndTrim(cluster.first, 40, 41),
    hold: (cluster) => cluster.hold(cluster.first, 11),
    deletion: (cluster) => cluster.deleteTrace(cluster.first, 3),
  };

  /** The simulation is deterministic, so a second run is a clone. It then gets the original's later archive. */
  async function prepareCopy(...changes: readonly Change[]): Promise<RecoveryCluster> {
    const [[original], [copy]] = [await RecoveryCluster.prepare(), await RecoveryCluster.prepare()];
    expect(copy.location.owner).toBe(original.location.owner);
    for (const change of changes) await change(original);
    await original.runFor(3_000);
    copy.location.state.clear();
    for (const [key, bytes] of original.location.state) copy.location.state.set(key, bytes);
    for (const [name, entries] of original.location.files) copy.location.files.set(name, entries);
    return copy;
  }

  const cases = Object.entries(originalChanges).flatMap(([missed, changeOriginal]) =>
    Object.entries(copyChanges).map(([own, changeCopy]) => ({ missed, own, changeOriginal, changeCopy })),
  );
  test.each(cases)('by a $missed changes nothing after its own $own', async ({ changeOriginal, changeCopy }) => {
    const copy = await prepareCopy(changeOriginal);
    const listObjects = (): unknown[] => [...copy.location.files, ...copy.location.state];
    const before = listObjects();
    await changeCopy(copy);
    await copy.runFor(8_000);
    expect(listObjects()).toEqual(before);
    for (const { runningStore } of copy.nodes) {
      await copy.scheduler.complete(runningStore.archive.loadFiles());
      expect(runningStore.archive.status?.alarm).toContain('quorate recover');
    }
    await expect(copy.takeOver(copy.first)).rejects.toMatchObject({ code: 'conflict' });
  });

  test('gets the later files and holds from a recovery and a take-over, even if its own log is longer', async () => {
    const copy = await prepareCopy(...Object.values(originalChanges));
    for (let trace = 40; trace < 60; trace += 1) await copy.write(copy.first, [trace]);
    await copy.runFor(8_000);
    const node = await copy.recover();
    await copy.takeOverAndSettle(node);
    expect(await copy.listHeldTraces(node)).toContain(toHexTraceId(10));
    expect(copy.filterArchived([30, 40, 59], listFileNames(node))).toEqual([30, 40, 59]);
    expect(node.runningStore.archive.status).toMatchObject({ alarm: null, failure: null });
  });
});

test('holds and deletions after --until stay in force, and a later release is undone unless the trace is deleted', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  await cluster.hold(cluster.first, 10);
  const until = { index: (await cluster.write(cluster.first, [4, 5])).get(5) ?? 0 };
  await cluster.hold(cluster.first, 4);
  for (const trace of [1, 10]) await cluster.release(cluster.first, trace);
  await cluster.deleteTrace(cluster.first, 10);
  const saved = await cluster.backUp();
  const node = await cluster.restore({ ...saved, until });
  expect(await cluster.listHeldTraces(node)).toEqual([toHexTraceId(1), toHexTraceId(4)].toSorted());
  expect(node.runningStore.deletions.completedDeletions).toHaveLength(2);
});

test('a deletion after --until stays in force although the list of deletions is out of date', async () => {
  const cluster = new RecoveryCluster();
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.deleteTrace(cluster.first, 2);
  const { deletions } = await cluster.backUp();
  await cluster.write(cluster.first, [4, 5]);
  await cluster.waitUntilCaughtUp();
  const until = { index: cluster.first.runningStore.cluster.replicaStatus?.applied ?? 0 };
  await cluster.deleteTrace(cluster.first, 5);
  const node = await cluster.restore({ ...(await cluster.backUp()), deletions: deletions ?? null, until });
  expect([await cluster.readSpanNames(node, 4), await cluster.readSpanNames(node, 5)]).toEqual([['span of 4'], []]);
  expect(node.runningStore.deletions.completedDeletions).toHaveLength(2);
});

test('a backup that lacks the holds is restored only with --accept-loss', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const saved = { ...(await cluster.backUp()), journal: [] };
  await expect(cluster.restore(saved)).rejects.toThrow('--accept-loss');
  const node = await cluster.restore({ ...saved, acceptLoss: true });
  expect(cluster.losses).toEqual([expect.stringContaining('legal holds'), expect.stringContaining('archived files')]);
  await cluster.takeOver(node);
  expect(await cluster.listHeldTraces(node)).toEqual([toHexTraceId(1)]);
  expect(cluster.filterArchived([1, 3, 12], listFileNames(node))).toEqual([1, 3, 12]);
});

test('a recovery that keeps a shorter log carries over the holds and deletions of the longer one', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const behind = cluster.nodes.find((node) => node !== cluster.leader) as ClusterNode;
  const ahead = cluster.leader as ClusterNode;
  behind.crash();
  await cluster.hold(ahead, 10);
  await cluster.deleteTrace(ahead, 11);
  const node = await cluster.recover(behind, ahead);
  expect(await cluster.listHeldTraces(node)).toEqual([toHexTraceId(1), toHexTraceId(10)].toSorted());
  expect(node.runningStore.deletions.completedDeletions).toHaveLength(2);
});

test('a recovery reports the holds as lost if their entry is corrupt, and the node still starts', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const { journal = [] } = await cluster.backUp();
  cluster.crashAll();
  const index = journal.at(-1)?.index ?? asIndex(0);
  cluster.first.disk.flipBit('log', { gte: journalKey(index), lt: journalKey(asIndex(index + 1)) });
  const node = await cluster.recover();
  expect(cluster.losses).toEqual([expect.stringContaining('legal holds')]);
  expect(cluster.holdConflict).toContain('--accept-loss');
  expect(await cluster.listHeldTraces(node)).toEqual([]);
});

describe('the previous cluster held a trace after the backup, and its file expired', () => {
  test.each([
    ['a take-over adopts the hold that the previous cluster published in the archive', true, 'case 12'],
    ["without published state, a take-over infers the hold from the trace's preserved copy", false, unknownHoldTicket],
  ])('%s', async (_, hasState, ticket) => {
    const [cluster] = await RecoveryCluster.prepare();
    const saved = await cluster.backUp();
    await cluster.hold(cluster.first, 10);
    await cluster.advanceDays(3, cluster.first);
    expect(cluster.filterArchived([1, 3, 10, 11])).toEqual([1, 10]);
    const node = await cluster.restore(saved);
    // With a clock that is days behind, the expired files would count as missing.
    node.skew.offsetMs = cluster.first.skew.offsetMs;
    if (!hasState) cluster.location.state.clear();
    await cluster.takeOver(node);
    await cluster.runFor(5_000);
    expect(node.runningStore.archive.holds).toMatchObject([
      { traceId: toHexTraceId(1) },
      { traceId: toHexTraceId(10), ticket },
    ]);
    expect(listFileNames(node)).toEqual([...cluster.location.files.keys()].toSorted());
    expect(listFileNames(node).flatMap((name) => parseHeldTraceId(name) ?? [])).toEqual([
      toHexTraceId(1),
      toHexTraceId(10),
    ]);
  });
});

test('a take-over applies deletions made after the backup, including that of a trace that was held at the time', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  await cluster.write(cluster.first, [4]);
  const saved = await cluster.backUp();
  await cluster.release(cluster.first, 1);
  for (const trace of [1, 4]) await cluster.deleteTrace(cluster.first, trace);
  await cluster.runFor(4_000);
  const node = await cluster.restore(saved);
  await cluster.takeOver(node);
  await cluster.runFor(4_000);
  expect(await cluster.listHeldTraces(node)).toEqual([]);
  expect(node.runningStore.deletions.completedDeletions).toHaveLength(3);
  expect(cluster.filterArchived([1, 3, 4])).toEqual([3]);
});

test('a cluster whose log predates the archive detects that it needs a take-over', async () => {
  const cluster = new RecoveryCluster();
  for (const node of cluster.nodes) node.archive = null;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.write(cluster.first, [1]);
  const saved = await cluster.backUp();
  cluster.location.owner = cluster.first.runningStore.cluster.status.clusterId;
  const node = await cluster.restore(saved);
  await cluster.runFor(4_000);
  expect(node.runningStore.archive.status).toMatchObject({ awaitsTakeOver: true, files: 0 });
});

test('a node that joins the restored cluster receives the inherited state, and can request the take-over', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const restored = await cluster.restore(await cluster.backUp());
  const node = cluster.createJoiningNode('n8');
  await cluster.start(node);
  await cluster.runUntil(() => restored.runningStore.cluster.status.applicants.length > 0);
  const change = { kind: 'add', node: node.id, replaces: null, expected: null } as const;
  await cluster.scheduler.complete(restored.runningStore.cluster.changeMembers(change));
  await cluster.runUntil(() => node.runningStore.ready);
  expect(await cluster.listHeldTraces(node)).toEqual([toHexTraceId(1)]);
  expect(cluster.filterArchived([1, 3, 12], listFileNames(node))).toEqual([1, 3, 12]);
  await cluster.takeOver(node);
  expect(cluster.location.owner).toBe(node.runningStore.cluster.status.clusterId);
});

test('lookups and searches report the files that are newer than the log until they are adopted', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const saved = await cluster.backUp();
  await cluster.archiveAndTrim(cluster.first, 13);
  const name = [...cluster.location.files.keys()].at(-1) ?? '';
  const node = await cluster.restore(saved);
  node.crash();
  node.archiveReader = Object.assign(new FakeArchive([]), {
    locateTrace: async () => [],
    findCandidates: async () => ({ traces: [], skipped: [] }),
  });
  await cluster.start(node);
  await cluster.runUntil(() => node.runningStore.ready);
  const store = node.runningStore;
  const query = { traces: { kind: 'some', spans: everySpan }, lastMs: null } as const;
  const archive = new AbortController().signal;
  const search = { query, time: allTime, limit: 100, after: null, timeBudgetMs: 1_000, archive };
  const listReported = async (): Promise<string[][]> => {
    const lookup = store.read(makeTraceId(99), null).then(() => [], listSkippedFiles);
    const page = store.searches.readPage(search, null).then(({ end }) => listFaults(end.gaps));
    const lists = await cluster.scheduler.complete(Promise.all([lookup, page]));
    return lists.map((faults) => faults.map((fault) => fault.name));
  };
  const reportedByBoth = [[toParquetKey(name)], [toParquetKey(name)]];
  expect(await listReported()).toEqual(reportedByBoth);
  cluster.location.namesWithoutFilter.add(name);
  await cluster.takeOver(node);
  expect(await listReported()).toEqual(reportedByBoth);
  cluster.location.namesWithoutFilter.clear();
  await cluster.takeOver(node);
  expect(await listReported()).toEqual([[], []]);
});

test('a take-over resumes after a crash, and reports a file that it cannot read', async () => {
  const [cluster, earlyBackup] = await RecoveryCluster.prepare();
  const node = await cluster.restore(earlyBackup);
  const { location } = cluster;
  for (const key of location.state.keys()) if (key.includes('-files-')) location.state.delete(key);
  const unreadable = [...location.files.keys()].at(-1);
  let isInspecting = false;
  location.beforeInspect = () => new Promise(() => void (isInspecting = true));
  await cluster.scheduler.complete(
    node.runningStore.archive.takeOverService.takeOver({ acceptLoss: false, inPlace: false, by: 'ada' }),
  );
  await cluster.runUntil(() => isInspecting);
  node.crash();
  location.beforeInspect = (name) => (name === unreadable ? Promise.reject(new Error('cold')) : Promise.resolve());
  await cluster.start(node);
  await cluster.runUntil(() => node.runningStore.archive.status?.unadoptedFiles === 1);
  await cluster.deleteTrace(node, 3);
  await cluster.runFor(5_000);
  expect(cluster.filterArchived([3, 12])).toEqual([12]);
  const { archive, deletions } = node.runningStore;
  const getProgress = (): unknown =>
    deletions.completedDeletions.map(({ index }) => archive.getPurgeProgress(index)).at(-1);
  expect(getProgress()).toMatchObject({ left: 1, sinceMs: null, failure: expect.stringContaining('take-over') });

  location.beforeInspect = () => Promise.resolve();
  await cluster.takeOver(node);
  expect(node.runningStore.archive.status?.unadoptedFiles).toBe(0);
  expect(listFileNames(node)).toContain(unreadable);
  await cluster.runFor(5_000);
  expect(getProgress()).toMatchObject({ left: 0, sinceMs: expect.any(Number), failure: null });
});

test('a take-over adopts files of log records', async () => {
  const cluster = new RecoveryCluster();
  const [node] = cluster.nodes;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.archiveAndTrim(node, 1);

  const recordFileName = 'keep=always/date=2026-12-17/logs-aaaaaaaa-000000000010-000000000019';
  cluster.location.files.set(recordFileName, []);
  await cluster.takeOver(node);
  expect(listFileNames(node)).toContain(recordFileName);
});

test('taking over an empty location requires --accept-loss, and then archives the spans still in the log', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  await cluster.write(cluster.first, [4]);
  await cluster.runUntil(() => cluster.filterArchived([4], listFileNames(cluster.first)).length > 0);
  const node = await cluster.recover();
  const { location } = cluster;
  location.owner = 'unrelated';
  await expect(cluster.takeOver(node, true)).rejects.toThrow('unrelated');
  location.owner = null;
  for (const stored of [location.files, location.state]) stored.clear();
  await expect(cluster.takeOver(node)).rejects.toThrow('--accept-loss');
  await cluster.takeOver(node, true);
  await cluster.runFor(4_000);
  expect(cluster.filterArchived([1, 4], listFileNames(node))).toEqual([4]);
});

test('purging a trace that the previous cluster holds requires --accept-loss', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const saved = await cluster.backUp();
  await cluster.hold(cluster.first, 10);
  await cluster.runFor(2_000);
  const node = await cluster.restore(saved);
  await cluster.deleteTrace(node, 10);
  await expect(cluster.takeOver(node)).rejects.toThrow('--accept-loss');
  await cluster.runFor(4_000);
  expect(cluster.filterArchived([10])).toEqual([10]);
  expect(await cluster.takeOverAndSettle(node, true)).toEqual([expect.stringContaining(toHexTraceId(10))]);
  expect(cluster.filterArchived([10])).toEqual([]);
  expect(await cluster.takeOverAndSettle(node)).toEqual([]);
});

test('a hold that the previous cluster places just before the fence stops the take-over', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const { control, state } = cluster.location;
  const saved = await cluster.backUp();
  await cluster.hold(cluster.first, 10);
  await cluster.runFor(2_000);
  const node = await cluster.restore(saved);
  await cluster.deleteTrace(node, 10);
  const lateState = [...state].filter(([key]) => key.includes('-holds-'));
  for (const [key] of lateState) state.delete(key);
  const { fence } = control;
  vi.spyOn(control, 'fence').mockImplementation((request) => {
    for (const [key, bytes] of lateState) state.set(key, bytes);
    return fence(request);
  });
  const { archive } = node.runningStore;
  await cluster.scheduler.complete(archive.takeOverService.takeOver({ acceptLoss: false, inPlace: false, by: 'ada' }));
  await cluster.runFor(8_000);
  expect(cluster.filterArchived([10])).toEqual([10]);
  expect(archive.status).toMatchObject({ ownership: 'taking-over', failure: expect.stringContaining('--accept-loss') });
  expect(JSON.stringify(archive.status)).not.toContain(toHexTraceId(10));
  expect(await cluster.takeOverAndSettle(node, true)).toEqual([expect.stringContaining(toHexTraceId(10))]);
});

test.each<[string, (location: MemoryLocation) => unknown]>([
  [
    'the list of holds is corrupt',
    ({ state }) => state.set(state.keys().find((key) => key.includes('-holds-')) ?? '', Buffer.of(0)),
  ],
  ['a file that may contain a held trace is missing', ({ files }) => files.delete([...files.keys()][0] ?? '')],
])('a take-over requires --accept-loss if %s', async (_, damage) => {
  const [cluster] = await RecoveryCluster.prepare();
  const node = await cluster.restore(await cluster.backUp());
  damage(cluster.location);
  await expect(cluster.takeOver(node)).rejects.toThrow(/held traces.*--accept-loss/);
  await cluster.takeOver(node, true);
});

test.each<[string, (cluster: RecoveryCluster) => Promise<Backup & Partial<RestoreOptions>>]>([
  [
    '--until',
    async (cluster) => {
      const until = { index: (await cluster.write(cluster.first, [4, 1])).get(4) ?? 0 };
      return { ...(await cluster.backUp()), until };
    },
  ],
  [
    "an unrelated cluster's --deletions",
    async (cluster) => {
      const saved = await cluster.backUp();
      const parts = saved.deletions?.parts.map((part) => ({ ...part, traceIds: makeTraceId(1) })) ?? [];
      const deletions = { clusterId: 'f'.repeat(32), atMs: 0, parts };
      return { ...saved, deletions, providedDeletions: deletions };
    },
  ],
])('a restore requires --accept-loss if %s would discard spans of a held trace', async (_, prepareOptions) => {
  const [cluster] = await RecoveryCluster.prepare();
  const options = await prepareOptions(cluster);
  await expect(cluster.restore(options)).rejects.toThrow(/case 12.*--accept-loss/);
  await cluster.restore({ ...options, acceptLoss: true });
  expect(cluster.losses).toEqual([expect.stringContaining(toHexTraceId(1))]);
});

test('until the take-over, a held trace stays in the log, because the previous owner can remove its file', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  await cluster.write(cluster.first, [4]);
  await cluster.hold(cluster.first, 4);
  await cluster.runUntil(() => cluster.filterArchived([4], listFileNames(cluster.first)).length > 0);
  const node = await cluster.recover();
  const dependsOnOwner = (): Promise<boolean> =>
    cluster.scheduler.complete(node.runningStore.archive.dependsOnPreviousOwner(makeTraceId(4), 'default'));
  await cluster.runFor(8_000);
  expect([await cluster.readSpanNames(node, 4), await dependsOnOwner()]).toEqual([['span of 4'], true]);
  await cluster.takeOverAndSettle(node);
  expect([await cluster.readSpanNames(node, 4), await dependsOnOwner()]).toEqual([[], false]);
});

test.each(['the same cluster', 'a recovered cluster', 'a second restore'])(
  'a deletion that a hold blocked is applied by %s only after the release',
  async (successor) => {
    const [cluster] = await RecoveryCluster.prepare();
    const saved = await cluster.backUp();
    for (const trace of [10, 11]) await cluster.deleteTrace(cluster.first, trace);
    await cluster.runFor(4_000);
    let node = await cluster.restore(saved);
    await cluster.hold(node, 10);
    const warnings = [expect.stringContaining(toHexTraceId(10))];
    expect(await cluster.takeOverAndSettle(node)).toEqual(warnings);
    if (successor === 'a recovered cluster') node = await cluster.recover(node);
    if (successor === 'a second restore') node = await cluster.restore(saved, 'n8');
    for (let attempt = 0; attempt < 2; attempt += 1) expect(await cluster.takeOverAndSettle(node)).toEqual(warnings);
    expect(node.runningStore.deletions.completedDeletions).toHaveLength(2);

    await cluster.release(node, 10);
    expect(await cluster.takeOverAndSettle(node)).toEqual([]);
    expect(node.runningStore.deletions.completedDeletions).toHaveLength(3);
    expect([...cluster.location.state.keys()].filter((key) => key.includes('-deletions-'))).toHaveLength(1);
  },
);

test.each(['holds', 'deletions', 'files'])('a corrupt list of %s is reported until it is removed', async (kind) => {
  const [cluster] = await RecoveryCluster.prepare();
  const node = await cluster.restore(await cluster.backUp());
  const { state } = cluster.location;
  const corruptKey = state.keys().find((key) => key.includes(kind)) ?? '';
  state.set(corruptKey, Buffer.from('corrupt'));
  for (let attempt = 0; attempt < 2; attempt += 1)
    expect(await cluster.takeOverAndSettle(node, kind === 'holds')).toEqual([expect.stringContaining(corruptKey)]);
  state.delete(corruptKey);
  expect(await cluster.takeOverAndSettle(node)).toEqual([]);
});

// A purge rewrites an archive file as a new revision. A take-over can adopt a file only together with its filter file.
test.each([false, true])('a new revision without a filter is not adopted (old revision kept: %s)', async (isKept) => {
  const [cluster] = await RecoveryCluster.prepare();
  const { files, namesWithoutFilter } = cluster.location;
  await cluster.archiveAndTrim(cluster.first, 20, 21);
  const [saved, oldFiles] = [await cluster.backUp(), new Map(files)];
  await cluster.deleteTrace(cluster.first, 20);
  await cluster.runFor(4_000);
  const node = await cluster.restore(saved);
  for (const name of files.keys()) if (!oldFiles.has(name)) namesWithoutFilter.add(name);
  expect(namesWithoutFilter.size).toBe(1);
  if (isKept) for (const [name, entries] of oldFiles) files.set(name, entries);
  await cluster.takeOver(node);
  expect(node.runningStore.archive.status?.unadoptedFiles).toBe(1);

  namesWithoutFilter.clear();
  await cluster.takeOver(node);
  await cluster.deleteTrace(node, 21);
  await cluster.runFor(5_000);
  expect(node.runningStore.archive.status?.unadoptedFiles).toBe(0);
  expect(cluster.filterArchived([20, 21])).toEqual([]);
});

describe('with snapshots of the archive journal (rules J12 and J13 in docs/protocol.md)', () => {
  const tuning = { archiveSnapshotEntriesMin: 1, archiveSnapshotPartBytes: 2_000, archivePollMs: 100 };
  const listKinds = ({ journal = [] }: Backup): string[] =>
    journal.map(({ payload }) => decodeArchiveRecord(payload).what);
  const scenarios: Record<string, (cluster: RecoveryCluster, backup: Backup) => Promise<ClusterNode>> = {
    recover: (cluster) => cluster.recover(),
    restore: (cluster, backup) => cluster.restore(backup),
    'restore to a point before the newest snapshots': async (cluster, backup) => {
      for (const trace of [13, 14]) await cluster.archiveAndTrim(cluster.first, trace);
      const { journal = [] } = await cluster.backUp();
      const merged = mergeJournals(backup.journal ?? [], journal, (backup.files[0]?.first ?? 1) - 1);
      return cluster.restore({ ...backup, journal: decodeJournal(merged, 'the journal') });
    },
    'a new node': async (cluster) => {
      const node = cluster.createJoiningNode('n4');
      await cluster.start(node);
      await cluster.runUntil(() => cluster.leader?.runningStore.cluster.status.applicants.length === 1);
      const change = { kind: 'add', node: node.id, replaces: null, expected: null } as const;
      await cluster.scheduler.complete(cluster.first.runningStore.cluster.changeMembers(change));
      await cluster.runFor(5_000);
      return node;
    },
  };

  test.each(Object.entries(scenarios))('%s has all files and holds', async (_, runScenario) => {
    const [cluster] = await RecoveryCluster.prepare(tuning);
    const [backup, names] = [await cluster.backUp(), listFileNames(cluster.first)];
    expect(listKinds(backup)).toContain('snapshot');
    expect(listKinds(backup)).not.toContain('begin');
    const node = await runScenario(cluster, backup);
    expect(cluster.losses).toEqual([]);
    expect(await cluster.listHeldTraces(node)).toEqual([toHexTraceId(1)]);
    expect(listFileNames(node)).toEqual(names);
  });

  test('a backup whose log contains a snapshot can be restored to a point before it', async () => {
    const [cluster] = await RecoveryCluster.prepare(tuning);
    const fileCount = listFileNames(cluster.first).length;
    const index = (await cluster.write(cluster.first, [13])).get(13) ?? 0;
    await cluster.runFor(1_900);
    const backup = await cluster.backUp();
    const records = (backup.journal ?? [])
      .filter((entry) => entry.index > index)
      .map(({ payload }) => decodeArchiveRecord(payload));
    expect(records).toContainEqual(expect.objectContaining({ what: 'snapshot', isLast: true }));
    const node = await cluster.restore({ ...backup, until: { index } });
    expect(cluster.losses).toEqual([]);
    expect(await cluster.scheduler.complete(node.runningStore.archive.loadFiles())).toHaveLength(fileCount);
  });
});

test('a backup that continues after a restore keeps the new holds, although its journal was ahead of its log', async () => {
  const [cluster] = await RecoveryCluster.prepare();
  const backup = await cluster.backUp();
  for (const trace of [13, 14, 15, 16, 17, 18]) await cluster.archiveAndTrim(cluster.first, trace);
  const { journal: stored = [] } = await cluster.backUp();
  const node = await cluster.restore({ ...backup, journal: stored });
  await cluster.takeOver(node);
  await cluster.hold(node, 3);
  const bytes = await cluster.scheduler.complete(node.runningStore.archive.takeOverService.copyJournal());
  const journal = decodeJournal(mergeJournals(stored, decodeJournal(bytes, 'the journal'), 0), 'the journal');
  const restored = await cluster.restore({ ...backup, files: [await createBackup(cluster, node)], journal }, 'n8');
  expect(await cluster.listHeldTraces(restored)).toEqual([1, 3].map((trace) => toHexTraceId(trace)).toSorted());
  expect(journal.map(({ hash }) => hash)).toEqual(decodeJournal(bytes, 'the journal').map(({ hash }) => hash));
});

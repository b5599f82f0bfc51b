/**
 * A held trace stays in the archive until it is released, regardless of the retention rules. A span is "unprotected" if
 * it is in the log but will not be in the archive, so that a hold could keep it only by pausing retention.
 */
import { expect, test } from 'vitest';
import { type FileContentKind, parseHeldTrace, parseHeldTraceId, toHeldCopyName } from '../../src/archive/file-name.ts';
import { findUnarchivedBlock, type TraceBlocks } from '../../src/archive/unarchived-blocks.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { JournalEntry } from '../../src/store/log/archive-journal.ts';
import type { ArchivedFile, Hold } from '../../src/store/log/archive-record.ts';
import { maxHoldChanges } from '../../src/store/log/hold-list.ts';
import { parseEntryKey, journalKey } from '../../src/store/log/log-keys.ts';
import { encodeSpanFields, encodeSpansAsExport, traceIdA } from '../otlp/bytes.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import type { ClusterNode } from '../service/store-cluster.ts';
import { FakeArchive } from './fake-archive.ts';
import {
  archiveAndExpire,
  dayMs,
  everyMs,
  getMessage,
  HoldCluster,
  skipNextRange,
  toHexTraceId,
} from './hold-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

const readBlockKinds = async (): Promise<ReadonlySet<FileContentKind>> => new Set(['spans']);

const hasUnarchivedBlock = async (trace: TraceBlocks): Promise<boolean> => (await findUnarchivedBlock(trace)) !== null;
const listTickets = (holds: readonly Hold[]): string[] => holds.map(({ ticket }) => ticket);

test('a held trace, including its later spans, outlives its files and expires when it is released', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1, 2]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  // These spans are not archived yet.
  await cluster.write(cluster.nodes[0], [1, 3]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(cluster.findFilesWithTrace(1)).toHaveLength(2);

  await cluster.advanceDays(3, 10);
  expect(cluster.findFilesWithTrace(2)).toEqual([]);
  await cluster.advanceDays(1, 12);
  expect(cluster.findFilesWithTrace(3)).toEqual([]);
  const heldCopies = cluster.findFilesWithTrace(1);
  expect(heldCopies.map(parseHeldTraceId)).toEqual([toHexTraceId(1), toHexTraceId(1)]);
  for (const { runningStore } of cluster.nodes) {
    const files = await cluster.scheduler.complete(runningStore.archive.loadFiles());
    expect(files.map(({ name }) => name)).toEqual(expect.arrayContaining([...heldCopies]));
    expect(runningStore.archive.holds).toMatchObject([{ traceId: toHexTraceId(1), ticket: 'case 12', by: 'ada' }]);
  }
  await cluster.advanceDays(400, 11);
  expect(cluster.findFilesWithTrace(1)).toEqual(heldCopies);

  expect(await cluster.release(1)).toBeNull();
  await cluster.runFor(5_000);
  expect(cluster.findFilesWithTrace(1)).toEqual([]);
  expect(cluster.leader?.runningStore.archive.files.map(({ name }) => name)).toEqual([...cluster.worker.files.keys()]);
});

test('a trace can be held under several tickets, which are released independently', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  expect(await cluster.hold(1, 'a')).toBeNull();
  expect(await cluster.hold(1, 'a')).toBeNull();
  expect(await cluster.hold(1, 'b', cluster.leader as ClusterNode)).toBeNull();
  const { archive } = cluster.follower.runningStore;
  await cluster.runFor(500);
  expect(listTickets(archive.holds)).toEqual(['a', 'b']);
  expect(await cluster.release(1)).toContain('is held for "a" and "b"');
  expect(await cluster.release(1, 'c')).toContain('no legal hold with that ticket: it is held for "a" and "b"');
  expect(await cluster.release(1, 'a')).toBeNull();
  expect(await cluster.release(1)).toBeNull();
  expect(archive.holds).toEqual([]);
  expect(await cluster.release(1)).toContain('is not under legal hold');
});

test('each tenant has its own copy of a held trace, which expires when that tenant releases it', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  for (const tenant of ['default', 'prod', 'staging'])
    expect(await cluster.hold(1, 'a', cluster.follower, tenant)).toBeNull();
  await cluster.advanceDays(3, 10);
  const listTenants = (): unknown[] => cluster.findFilesWithTrace(1).map((name) => parseHeldTrace(name)?.tenant);
  expect(listTenants()).toEqual([undefined, 'prod', 'staging']);

  expect(await cluster.release(1, null, cluster.follower, 'prod')).toBeNull();
  await cluster.runFor(5_000);
  expect(listTenants()).toEqual([undefined, 'staging']);
  expect(await cluster.release(1)).toBeNull();
  await cluster.runFor(5_000);
  expect(listTenants()).toEqual(['staging']);
});

test('sets hasTenants in journal entries once the cluster has had tenants, even after they are removed', async () => {
  let hasTenants = false;
  const worker = new MemoryWorker();
  const archive = { location: 'memory', settings: { everyMs, keep: [] }, worker, hasTenants: () => hasTenants };
  const cluster = new HoldCluster(worker, { archive });
  await cluster.startAll();
  const isMarked: boolean[] = [];
  for (const [trace, isConfigured] of [false, true, false].entries()) {
    hasTenants = isConfigured;
    await cluster.write(cluster.nodes[0], [1 + trace]);
    await cluster.runFor(2 * everyMs + 2_000);
    const { disk, runningStore } = cluster.follower;
    const key = journalKey(runningStore.archive.latestEntryIndex);
    const [, value = new Uint8Array(0)] = disk.entries('log').find(([other]) => Buffer.compare(other, key) === 0) ?? [];
    isMarked.push(Buffer.from(value).includes('"hasTenants":true'));
  }
  expect(isMarked).toEqual([false, true, true]);
});

test('sets hasTenants in journal entries whose retention rules name a tenant, even before the cluster has tenants', async () => {
  const worker = new MemoryWorker();
  const settings = { everyMs, keep: [{ service: '*', days: 2, tenant: 'prod' }] };
  const cluster = new HoldCluster(worker, { archive: { location: 'memory', settings, worker } });
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  const { disk, runningStore } = cluster.follower;
  const key = journalKey(runningStore.archive.latestEntryIndex);
  const [, value = new Uint8Array(0)] = disk.entries('log').find(([other]) => Buffer.compare(other, key) === 0) ?? [];
  expect(Buffer.from(value).toString()).toContain('"hasTenants":true');
});

test('the status does not name the held trace whose copy cannot be deleted', async () => {
  const worker = new MemoryWorker();
  const cluster = new HoldCluster(worker);
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'a', cluster.follower, 'prod')).toBeNull();
  await cluster.advanceDays(3, 10);
  worker.remove = ([file]) => Promise.reject(new Error(`failed to delete archive file ${file?.name}.parquet`));
  expect(await cluster.release(1, 'a', cluster.follower, 'prod')).toBeNull();
  await cluster.runFor(5_000);
  const { status } = (cluster.leader as ClusterNode).runningStore.archive;
  expect(status?.failure).toMatch(/keep=hold.*\d-\*\.parquet/);
  expect(JSON.stringify(status)).not.toContain(toHexTraceId(1));
});

test('rejects a hold without an archive, and suggests --archive', async () => {
  const cluster = new HoldCluster(new MemoryWorker(), { archive: null });
  await cluster.startAll();
  expect(await cluster.hold(1, 'a')).toContain('start all nodes with --archive');
});

test('keeps an unreadable file until its held traces can be copied', async () => {
  const worker = new MemoryWorker();
  const cluster = new HoldCluster(worker);
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'a')).toBeNull();
  const copy = worker.copyTraces.bind(worker);
  worker.copyTraces = () => Promise.reject(new Error('the disk is broken'));
  await cluster.advanceDays(3, 10);
  expect(cluster.findFilesWithTrace(1).map(parseHeldTraceId)).toEqual([null]);
  worker.copyTraces = copy;
  await cluster.advanceDays(1, 11);
  expect(cluster.findFilesWithTrace(1).map(parseHeldTraceId)).toEqual([toHexTraceId(1)]);
});

test('rejects a skip or stop that would lose spans of a held trace', async () => {
  const worker = new MemoryWorker();
  const cluster = new HoldCluster(worker);
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  worker.failureMessage = 'the bucket does not answer';
  const abandon = async (what: 'skip' | 'stop'): Promise<string | null> => {
    const { archive } = cluster.follower.runningStore;
    const expected = asIndex(archive.status?.archivedTo ?? 0);
    return cluster.scheduler.complete(archive.requestChange({ what, expected }).then(() => null, getMessage));
  };
  await cluster.write(cluster.nodes[0], [2]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await abandon('skip')).toBeNull();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  expect(await abandon('skip')).toContain('held for "case 12" would lose spans');
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    node.archive = null;
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
  }
  expect(await abandon('stop')).toContain('held for "case 12" would lose spans');
  expect(await cluster.release(1)).toBeNull();
  expect(await abandon('stop')).toBeNull();
});

/** Longer than the archive's retention. */
const retention = { ageMs: 30 * dayMs, bytes: null };

test.each([
  ['is not archived yet', false, async () => undefined],
  ['is in a live file', false, (cluster: HoldCluster) => cluster.runFor(2 * everyMs + 2_000)],
  ['is in a file that has expired', true, (cluster: HoldCluster) => archiveAndExpire(cluster)],
  [
    'is in a held copy',
    false,
    (cluster: HoldCluster) => cluster.hold(1, 'case 12').then(() => archiveAndExpire(cluster)),
  ],
  ['was skipped', true, (cluster: HoldCluster) => skipNextRange(cluster)],
])('for a trace that %s, hasUnprotectedSpans returns %s', async (_, expected, prepare) => {
  const cluster = new HoldCluster(new MemoryWorker(), { retention });
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await prepare(cluster);
  const { archive } = cluster.follower.runningStore;
  expect(await cluster.scheduler.complete(archive.hasUnprotectedSpans(makeTraceId(1)))).toBe(expected);
});

test('a log that never expires protects a trace whose file has expired', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await archiveAndExpire(cluster);
  expect(cluster.findFilesWithTrace(1)).toEqual([]);
  const { archive } = cluster.follower.runningStore;
  expect(await cluster.scheduler.complete(archive.hasUnprotectedSpans(makeTraceId(1)))).toBe(false);
});

test('a held copy protects its trace after a take-over has adopted it', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  const [file] = cluster.follower.runningStore.archive.files as [ArchivedFile];
  const copy = { ...file, name: toHeldCopyName(file.name, toHexTraceId(1)), first: asIndex(0), last: asIndex(0) };
  const entries = [{ what: 'adopt', names: [], files: [copy] }] as unknown as JournalEntry[];
  const check = (trace: number): Promise<boolean> =>
    hasUnarchivedBlock({ traceId: makeTraceId(trace), blocks: [file.last], entries, reader: null, readBlockKinds });
  expect([await check(1), await check(2)]).toEqual([false, true]);
});

test("another trace's held copy of the same range does not protect a trace", async () => {
  const cluster = new HoldCluster(new MemoryWorker(), { retention });
  const reader = new FakeArchive([]);
  reader.locateTrace = async (traceId, files) =>
    files
      .filter(({ name }) => parseHeldTraceId(name) === Buffer.from(traceId).toString('hex'))
      .map((file) => ({ file, groups: [0] }));
  for (const node of cluster.nodes) node.archiveReader = reader;
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1, 2]);
  expect(await cluster.hold(1, 'case 12')).toBeNull();
  await archiveAndExpire(cluster);
  const { archive } = cluster.follower.runningStore;
  const results = Promise.all([1, 2].map((trace) => archive.hasUnprotectedSpans(makeTraceId(trace))));
  expect(await cluster.scheduler.complete(results)).toEqual([false, true]);
});

test('a node without --archive cannot confirm a hold if only some files of a range have expired', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(2 * everyMs + 2_000);
  const [file] = cluster.follower.runningStore.archive.files as [ArchivedFile];
  const expiredFile = { ...file, name: `expired/${file.name}` };
  const entries = [
    { what: 'archive', index: file.last + 1, files: [file, expiredFile] },
    { what: 'expire', index: file.last + 2, names: [expiredFile.name], held: [] },
  ] as unknown as JournalEntry[];
  const blocks = { traceId: makeTraceId(1), blocks: [file.last], reader: null, readBlockKinds };
  expect(await hasUnarchivedBlock({ ...blocks, entries: entries.slice(0, 1) })).toBe(false);
  await expect(hasUnarchivedBlock({ ...blocks, entries })).rejects.toMatchObject({ code: 'unavailable' });
});

test.each(['held copy', 'file with a longer retention period'])(
  "another tenant's %s does not protect a trace with the same ID",
  async (survivor) => {
    const expiredName = 'keep=2d/date=2026-12-17/687f40c2-000000000001-000000000009';
    const name =
      survivor === 'held copy'
        ? toHeldCopyName(expiredName, Buffer.from(traceIdA).toString('hex'))
        : expiredName.replace('2d', '400d');
    const entries = [
      { what: 'files', index: 10, files: [{ name, first: 1, last: 9 }] },
      { what: 'expire', index: 11, names: [expiredName], held: [] },
    ] as unknown as JournalEntry[];
    const reader = new FakeArchive([]);
    reader.locateTrace = async (_, files) => files.map((file) => ({ file, groups: [0] }));
    reader.readTrace = async () => [encodeSpansAsExport(encodeSpanFields())];
    const check = (tenant: string): Promise<boolean> =>
      hasUnarchivedBlock({ traceId: traceIdA, tenant, blocks: [asIndex(5)], entries, reader, readBlockKinds });
    expect([await check('default'), await check('staging')]).toEqual([false, true]);
  },
);

const spanFile = 'keep=30d/date=2026-12-17/687f40c2-000000000001-000000000009';
const recordFile = spanFile.replace('687f', 'logs-687f');
const unrelatedFile = spanFile.replace('30d', '400d');

test.for([
  ['a take-over dropped its file', true, 'adopt', spanFile, unrelatedFile, ['spans']],
  ['its file was accepted as lost', true, 'clean', spanFile, unrelatedFile, ['spans']],
  ['only its log records remain', true, 'expire', spanFile, recordFile, ['spans', 'records']],
  ['only its spans remain', true, 'clean', recordFile, spanFile, ['spans', 'records']],
  [
    'only a copy of its log records remains',
    true,
    'clean',
    spanFile,
    toHeldCopyName(recordFile, toHexTraceId(1)),
    ['spans', 'records'],
  ],
  ['the log records of other traces are gone', false, 'clean', recordFile, spanFile, ['spans']],
  ['its file was rewritten', false, 'clean', spanFile, `${spanFile}-c000000000010`, ['spans']],
] as const)(
  'for a trace in the log, if %s, hasUnarchivedBlock returns %s',
  async ([, expected, what, removedName, liveName, kinds]) => {
    const entries = [
      { what: 'files', index: 10, files: [removedName, liveName].map((name) => ({ name, first: 1, last: 9 })) },
      { what, index: 11, names: [removedName], held: [], files: [] },
    ] as unknown as JournalEntry[];
    const reader = new FakeArchive([]);
    reader.locateTrace = async (_, files) =>
      files.filter(({ name }) => name !== unrelatedFile).map((file) => ({ file, groups: [0] }));
    reader.readTrace = async () => [encodeSpansAsExport(encodeSpanFields())];
    const blocks = { traceId: makeTraceId(1), blocks: [asIndex(5)], readBlockKinds: async () => new Set(kinds) };
    expect(await hasUnarchivedBlock({ ...blocks, entries, reader })).toBe(expected);
  },
);

test('the journal drops old hold records, and a restarted node still has all active holds', async () => {
  const cluster = new HoldCluster(new MemoryWorker());
  await cluster.startAll();
  const [, , downNode] = cluster.nodes;
  await cluster.scheduler.complete(downNode.stop());
  const count = maxHoldChanges + 10;
  for (let trace = 1; trace <= count; trace += 1) expect(await cluster.hold(trace, `case ${trace}`)).toBeNull();
  for (let trace = 1; trace <= count; trace += 1) if (trace % 10 > 0) expect(await cluster.release(trace)).toBeNull();
  await cluster.start(downNode);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const remaining = ['case 10', 'case 20', 'case 30', 'case 40', 'case 50', 'case 60', 'case 70'];
  for (const { runningStore, disk } of cluster.nodes) {
    await cluster.scheduler.complete(runningStore.archive.loadFiles());
    expect(listTickets(runningStore.archive.holds)).toEqual(remaining);
    // Records before the latest full list of holds have been dropped.
    const journalRecords = disk
      .entries('log')
      .filter(([key]) => parseEntryKey(key) === null && key.length === journalKey(asIndex(1)).length);
    expect(journalRecords.length).toBeLessThan(5);
  }
});

test('a follower without retention limits reports unprotected spans if the cluster has a limit', async () => {
  const cluster = new HoldCluster(new MemoryWorker(), { retention: { ageMs: 30_000, bytes: null } });
  await cluster.startAll();
  const { follower } = cluster;
  await cluster.scheduler.complete(follower.stop());
  cluster.retention = undefined;
  await cluster.start(follower);
  const other = cluster.nodes.find((node) => node !== follower && node !== cluster.leader) as ClusterNode;
  await cluster.runFor(2_000);
  await cluster.scheduler.complete(other.stop());
  Object.assign(other, { retention: { ageMs: 30_000, bytes: null }, policy: { policyConfirmations: ['retention:2'] } });
  await cluster.start(other);
  await cluster.waitUntilCaughtUp();
  await cluster.write(follower, [2]);
  await cluster.runFor(60_000);
  const { archive, events } = follower.runningStore;
  await cluster.runUntil(() => events.baseIndex > 0);
  await cluster.write(follower, [1]);
  await skipNextRange(cluster);
  expect(await cluster.scheduler.complete(archive.hasUnprotectedSpans(makeTraceId(1)))).toBe(true);
});

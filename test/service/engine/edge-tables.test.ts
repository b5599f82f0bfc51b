/** The life cycle of the service map's edge tables, and the limits of their join. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { hourMs, nsPerHour, nsPerMinute } from '../../../src/common/units.ts';
import type { EdgeTableInput } from '../../../src/query/service-map/edge-table-tasks.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { EdgeTableStore } from '../../../src/store/index/edge-table-store.ts';
import { edgeTableInfoKey, edgeTableKey } from '../../../src/store/index/index-records.ts';
import { successorKey } from '../../../src/store/record.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { verifyNode, waitUntilPacked } from '../packing-cluster.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { CallCluster, defaultAccess, overrideLimits } from './call-cluster.ts';
import type { NodeSettings } from './engine-cluster.ts';
import type { CallSpan } from './naive-calls.ts';
import { nowNs } from './random-workload.ts';

/** Every entry gets a window of its own. */
const settings: NodeSettings = { tuning: { indexFlushEntries: 1 } };
const toTraceId = (trace: number): string => trace.toString(16).padStart(32, '0');
const toSpanId = (span: number): string => span.toString(16).padStart(16, '0');

function createCall(trace: number, changes: Partial<CallSpan> = {}): [client: CallSpan, server: CallSpan] {
  const common = {
    tenant: 'default',
    traceId: toTraceId(trace),
    isError: false,
    startNs: nowNs - nsPerMinute,
    durationNs: 5_000,
  };
  return [
    { ...common, spanId: toSpanId(1), parentId: '', service: 'web', kind: 'client', peer: 'cart:8080', ...changes },
    { ...common, spanId: toSpanId(2), parentId: toSpanId(1), service: 'cart', kind: 'server', ...changes, peer: null },
  ];
}

async function sendCalls(calls: CallCluster, first: number, count: number): Promise<void> {
  for (let trace = first; trace < first + count; trace += 1)
    for (const span of createCall(trace)) await calls.sendWindow([span]);
}

const isTableKey = (key: Uint8Array): boolean =>
  [edgeTableKey, edgeTableInfoKey].some((toKey) => key.length === 7 && key[5] === toKey(0, 'window')[5]);

const listTableRecords = ({ disk }: ClusterNode) => disk.entries('index').filter(([key]) => isTableKey(key));

/** The simulated codec does not compress. */
const findRecords = (node: ClusterNode, text: string) =>
  node.disk.entries('index').filter(([, value]) => Buffer.from(value).includes(text));

function suspendBuilds(): () => void {
  const spy = vi.spyOn(EdgeTableStore.prototype, 'listMissing').mockReturnValue([]);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

test('a node stores tables only from format level 17, and builds them for the windows that it already has', async () => {
  const calls = await CallCluster.launch([{ ...settings, maxFormatLevel: 16 }]);
  const { cluster, node } = calls;
  await sendCalls(calls, 1, 3);
  await cluster.runFor(5_000);
  expect(await calls.check()).toEqual({ hour: 0, window: 0, joined: 6 });
  expect(await calls.check()).toEqual({ hour: 0, window: 0, joined: 0 });
  await cluster.restart(node, { maxFormatLevel: null }, () => expect(listTableRecords(node)).toEqual([]));
  await cluster.runUntil(() => cluster.getRaftNode(node).context.hardState.state?.formatLevel === 17);
  await calls.waitForTables();
  await cluster.restart(node);
  expect(await calls.check()).toEqual({ hour: 0, window: 6, joined: 0 });
});

test('a query of the open window joins only the entries that are new', async () => {
  const calls = await CallCluster.launch([{ tuning: { indexFlushEntries: 1_000 } }]);
  for (let trace = 1; trace <= 20; trace += 1)
    for (const span of createCall(trace)) {
      await calls.send([span]);
      expect((await calls.check()).joined).toBe(1);
    }
  expect((await calls.check()).joined).toBe(0);
});

test('the background job joins the open window in slices, so that a query need not', async () => {
  overrideLimits({ mapSliceBytes: 2_000 });
  const calls = await CallCluster.launch([{ tuning: { indexFlushEntries: 1_000, packEntriesMax: 2 } }]);
  for (let trace = 1; trace <= 40; trace += 1) for (const span of createCall(trace)) await calls.send([span]);
  await calls.cluster.runFor(3_000);
  expect((await calls.check()).joined).toBeLessThanOrEqual(1);
});

test('a purge erases the names of a trace from the tables of all its windows and hours', async () => {
  const calls = await CallCluster.launch([settings]);
  const { cluster, node } = calls;
  const [client, server] = createCall(99, { peer: 'secret-host' });
  for (const [hour, span] of [client, server].entries()) {
    await calls.sendWindow([span]);
    await sendCalls(calls, 1 + hour, 1);
    await cluster.restart(node, {}, () => (node.skew.offsetMs += hourMs));
  }
  await sendCalls(calls, 3, 1);
  await calls.waitForTables();
  // The tables of the late server span hold a correction for the client span.
  expect(findRecords(node, 'secret-host').filter(([key]) => isTableKey(key))).toHaveLength(4);
  const staleRecords = listTableRecords(node);

  const resumeBuilds = suspendBuilds();
  const deletion = await calls.deleteTraces([client.traceId]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(findRecords(node, 'secret-host')).toEqual([]);
  await calls.check();

  // Damage can undo a deletion of records.
  const restored = staleRecords.map(([key, value]) => ({ key: toByteKey(key), value }));
  await cluster.restart(node, {}, () => node.disk.keyValue('index').apply(restored, true));
  await calls.check();
  resumeBuilds();
  await calls.waitForTables();
  expect(findRecords(node, 'secret-host')).toEqual([]);
  expect(await calls.check()).toEqual({ hour: 2, window: 2, joined: 0 });
});

test('a table that was computed before a purge is not stored after it', async () => {
  const calls = await CallCluster.launch([settings]);
  const { cluster, node } = calls;
  const resumeBuilds = suspendBuilds();
  await calls.sendWindow(createCall(1));
  await cluster.runFor(1_000);
  resumeBuilds();
  const [missing] = cluster.getRaftNode(node).requireGroup().index.listMissingEdgeTables();
  suspendBuilds();
  const deletion = await calls.deleteTraces([toTraceId(1)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  const table = { base: 0, oldestEntry: 1, times: { min: 0, max: 1 }, bytes: Buffer.from('secret-host') };
  await cluster.scheduler.complete(missing?.write(table) ?? expect.fail('no table is missing'));
  expect(findRecords(node, 'secret-host')).toEqual([]);
});

test.each([
  ['contents', edgeTableKey],
  ['description', edgeTableInfoKey],
])('a table with damaged %s is reported by verify, is not used, and is built again', async (_, toKey) => {
  const calls = await CallCluster.launch([settings]);
  const { cluster, node } = calls;
  await sendCalls(calls, 1, 2);
  await calls.waitForTables();
  await cluster.scheduler.complete(node.stop());
  const [[{ 3: window = 0 }]] = findRecords(node, 'cart:8080').filter(([key]) => isTableKey(key)) as [
    [Uint8Array, Uint8Array],
  ];
  node.disk.flipBit('index', { gte: toKey(window, 'window'), lt: successorKey(toKey(window, 'window')) });
  expect((await verifyNode(cluster, node)).findings.join()).toContain(`window ${window}`);
  const resumeBuilds = suspendBuilds();
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  expect(await calls.check()).toEqual({ hour: 0, window: 3, joined: 1 });
  resumeBuilds();
  await calls.waitForTables();
  expect(await calls.check()).toEqual({ hour: 0, window: 4, joined: 0 });
});

test('the map is exact while tables cannot be written, and they are stored afterward', async () => {
  const calls = await CallCluster.launch([settings]);
  const { cluster, node } = calls;
  const resumeBuilds = suspendBuilds();
  await sendCalls(calls, 1, 2);
  await cluster.runFor(1_000);
  node.disk.failWrites('index', 'full');
  resumeBuilds();
  await cluster.runFor(3_000);
  expect(node.runningStore.edgeTables.job.status.failureCount).toBeGreaterThan(0);
  expect((await calls.check()).window).toBe(0);
  node.disk.heal();
  await calls.waitForTables();
  expect(await calls.check()).toEqual({ hour: 0, window: 4, joined: 0 });
});

test('a new member receives the tables with the index', async () => {
  const calls = await CallCluster.launch([{ packAfterMs: 500, tuning: { indexFlushEntries: 1, packEntriesMax: 4 } }]);
  const { cluster, node } = calls;
  await sendCalls(calls, 1, 6);
  await calls.waitForTables();
  await waitUntilPacked(cluster, node);
  await cluster.runFor(1_000);
  suspendBuilds();
  const joiner = await cluster.addMember('n4', { packAfterMs: 500 });
  expect(await calls.check(joiner)).toEqual({ hour: 0, window: 12, joined: 0 });
});

test.each([
  ['a late root finds its children', [1, 0]],
  ['a late child finds its parent', [0, 1]],
] as const)('%s beyond the recent windows', async (_, order) => {
  overrideLimits({ mapRecentWindows: 1 });
  const calls = await CallCluster.launch([settings]);
  const [client, server] = createCall(99, { startNs: nowNs - 9n * nsPerHour });
  // A delayed job starts long after its parent, and a wrong clock makes a child start before it.
  const spans = [client, { ...server, startNs: order[0] === 0 ? nowNs : client.startNs - 9n * nsPerMinute }] as const;
  await calls.sendWindow([spans[order[0]]]);
  await sendCalls(calls, 1, 3);
  await calls.sendWindow([spans[order[1]]]);
  await calls.waitForTables();
  await calls.check();
  await calls.check(calls.node, defaultAccess, { fromNs: 0n, toNs: nowNs - nsPerHour });
});

test.each([
  ['without a root', 4, [0, 1], true],
  ['without a root', 3, [0, 1], false],
  ['whose root is old', 4, [1, 0], true],
  ['whose root is old', 3, [1, 0], false],
] as const)('the search for a trace %s is bounded by %i lookups', async (_, limit, order, isFound) => {
  overrideLimits({ mapRecentWindows: 1, mapLookupsMax: limit });
  const calls = await CallCluster.launch([settings]);
  const spans = createCall(99);
  await calls.sendWindow([spans[order[0]]]);
  await sendCalls(calls, 1, 2);
  await calls.sendWindow([spans[order[1]]]);
  await calls.waitForTables();
  const { rows } = await calls.read();
  expect(rows.find(({ labels }) => labels.origin === 'call')?.count).toBe(isFound ? 3 : 2);
});

test('traces without a root do not use up the lookups of a late root', async () => {
  overrideLimits({ mapRecentWindows: 1, mapLookupsMax: 4 });
  const calls = await CallCluster.launch([settings]);
  const [client, server] = createCall(99);
  await calls.sendWindow([server]);
  await sendCalls(calls, 1, 2);
  await calls.sendWindow([client, ...[10, 11, 12].map((trace) => createCall(trace)[1])]);
  await calls.waitForTables();
  await calls.check();
});

test('tables whose builds keep failing slowly do not starve the others', async () => {
  const calls = await CallCluster.launch([settings]);
  const resumeBuilds = suspendBuilds();
  await sendCalls(calls, 1, 2);
  const { node, cluster } = calls;
  const { context, group } = cluster.getRaftNode(node);
  const { compute, clock } = context.platform;
  const run = compute.run.bind(compute);
  vi.spyOn(compute, 'run').mockImplementation(async (task, input, options) => {
    if (task.name !== 'edge-table' || (input as EdgeTableInput).last < (group?.index.applied ?? 0) - 1)
      return run(task, input, options);
    await new Promise<void>((resolve) => clock.after(15_000, resolve));
    throw new Error('the join timed out');
  });
  resumeBuilds();
  await cluster.runFor(60_000);
  const { pendingCount, job } = node.runningStore.edgeTables;
  expect([pendingCount, job.status.failureCount]).toEqual([2, 2]);
});

test.each([
  [6, false],
  [5, true],
])('with a limit of %i packs, a trace with earlier spans in 6 is truncated: %s', async (limit, isTruncated) => {
  overrideLimits({ mapTraceSegmentsMax: limit });
  const calls = await CallCluster.launch([{ packAfterMs: 100, tuning: { indexFlushEntries: 1, packEntriesMax: 1 } }]);
  const { node } = calls;
  const [client, server] = createCall(1);
  await calls.sendWindow([client, ...createCall(2, { service: 'other' })]);
  for (let span = 2; span <= 7; span += 1) {
    await calls.cluster.runFor(1_000);
    await calls.sendWindow([{ ...server, spanId: toSpanId(span) }]);
  }
  const result = await calls.read();
  expect([result.isTruncated, result.rows.reduce((sum, { count }) => sum + count, 0)]).toEqual([isTruncated, 9]);
  // A client that cannot see the trace does not learn of it.
  await calls.check(node, { ...defaultAccess, services: new Set(['other']) }, allTime);
});

test('a client that cannot see the middle of a chain of shared span IDs gets the join of what it can see', async () => {
  const calls = await CallCluster.launch([settings]);
  const [client, server] = createCall(1);
  await calls.sendWindow([
    client,
    { ...server, spanId: client.spanId, parentId: '' },
    { ...client, spanId: toSpanId(2), parentId: client.spanId, service: 'cart', peer: 'db' },
    { ...server, spanId: toSpanId(2), parentId: client.spanId, service: 'stock' },
  ]);
  await calls.waitForTables();
  const check = (...services: string[]) => calls.check(calls.node, { ...defaultAccess, services: new Set(services) });
  for (const services of [['web'], ['cart'], ['web', 'cart'], ['cart', 'stock']])
    expect(await check(...services)).toMatchObject({ window: 1, joined: 0 });
  expect(await check('web', 'stock')).toMatchObject({ window: 0, joined: 1 });
});

test('of two different spans with one ID, the same one gets the children in any order', async () => {
  const [client, server] = createCall(1);
  const results = [];
  for (const services of [
    ['api', 'web'],
    ['web', 'api'],
  ]) {
    const calls = await CallCluster.launch([settings]);
    for (const span of [...services.map((service) => ({ ...client, service })), server]) await calls.sendWindow([span]);
    await calls.waitForTables();
    const restricted = await calls.read(calls.node, { ...defaultAccess, services: new Set(['web', 'cart']) });
    results.push(
      [await calls.read(), restricted].map(({ rows }) => rows.flatMap(({ labels }) => labels.parentService ?? [])),
    );
  }
  expect(results).toEqual([
    [['api'], ['web']],
    [['api'], ['web']],
  ]);
});

test('a query that cannot join all windows in time is refused, and a retry continues where it stopped', async () => {
  const calls = await CallCluster.launch([settings]);
  suspendBuilds();
  await sendCalls(calls, 1, 2);
  const { node, cluster } = calls;
  const { compute, clock } = cluster.getRaftNode(node).context.platform;
  const { readDeadlineMs } = cluster.getRaftNode(node).context.limits;
  const run = compute.run.bind(compute);
  vi.spyOn(compute, 'run').mockImplementation(async (task, input, options) => {
    const output = await run(task, input, options);
    if (task.name === 'edge-table') await new Promise<void>((resolve) => clock.after(readDeadlineMs / 3 + 1, resolve));
    return output;
  });
  await expect(calls.read()).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('service map'),
  });
  expect((await calls.check()).joined).toBe(1);
});

/** The life of a run index, and of the partial results that are cached from it (rules P15, P16 and S11). */
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseMeasure } from '../../../src/common/measures.ts';
import { minuteMs, nsPerMinute } from '../../../src/common/units.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { RunSession } from '../../../src/query/tasks/run-session.ts';
import { RunPart } from '../../../src/query/vector/run-part.ts';
import type { LogGroup } from '../../../src/replication/log-group.ts';
import { DuplicateMarker } from '../../../src/replication/maintenance/duplicate-marker.ts';
import { RunIndexer } from '../../../src/replication/maintenance/run-indexer.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { chunkKey, encodeRunRecords, parseChunkKey } from '../../../src/store/packs/run-records.ts';
import type { IndexedRun } from '../../../src/store/packs/run-store.ts';
import { fromByteKey, toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { getAppliedIndex } from '../packing-cluster.ts';
import { encodeJsonExport, encodeNaiveSpans, EngineCluster, type NodeSettings, packingNode } from './engine-cluster.ts';
import { createResource, createSpan, lastHour, listNumbers, toSpanId, toTraceId } from './plain-spans.ts';

const traceCount = 40;
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
/** Trace n starts in minute 10 + n, and pays 2^n cents, so a total identifies its spans. */
const toCents = (traces: readonly number[]): number => sum(traces.map((trace) => 2 ** trace));
const allCents = toCents(listNumbers(traceCount));
const createPayment = (trace: number) => ({
  ...createSpan(trace, { cents: 2 ** trace, user: trace === 5 ? 'secret' : 'ada' }, 10 + trace),
  resource: createResource(trace % 2 === 0 ? 'shop' : 'till'),
});

async function launch(settings: NodeSettings = packingNode, resent: readonly number[] = []) {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  const store = node.disk.keyValue(packStoreName);
  store.obsoleteValues = [];
  const getPacks = () => cluster.getRaftNode(node).context.packs;
  const waitUntilIndexed = async (): Promise<void> => {
    await cluster.settle();
    await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  };
  const paymentIndexes: number[] = [];
  for (const trace of [...listNumbers(traceCount), ...resent]) {
    await cluster.send(node, [createPayment(trace)]);
    paymentIndexes.push(getAppliedIndex(node));
    if (settings.retention !== undefined) await cluster.runFor(1_000);
  }
  // These push the payments out of the newest packs, which belong to no run.
  for (const trace of listNumbers(20, 100)) await cluster.send(node, [createSpan(trace, {}, -100)]);
  await waitUntilIndexed();
  const measure = async (
    options: { query?: string; time?: typeof lastHour; stepMs?: number; startsMs?: number[]; access?: ReadAccess } = {},
  ) => {
    const { query = 'cents>0', time = lastHour, stepMs = null, access = { services: null } } = options;
    const zoned = options.startsMs && { zonedSteps: { timeZone: 'UTC', step: '1d', startsMs: options.startsMs } };
    const request = {
      traces: parseQuery(query).traces,
      time,
      stepMs,
      ...zoned,
      measures: [parseMeasure('sum(cents)')],
    };
    const response = measureSpans(node.runningStore.getScopedReadApi(access), 'stale', request);
    return (await cluster.scheduler.complete(response)).result.total;
  };
  const sumCents = async (options?: Parameters<typeof measure>[0]) => Number((await measure(options)).values[0]);
  const listRuns = (): IndexedRun[] => getPacks().runs.list(0, Infinity);
  const listStoredValues = () => [
    ...store.contents.all().map((key) => store.contents.get(key)),
    ...(store.obsoleteValues ?? []).map(({ value }) => value),
  ];
  const readChunk = (run: IndexedRun, chunk: number) =>
    store.contents.get(toByteKey(chunkKey(run, chunk))) as Uint8Array;
  const select = vi.spyOn(RunSession.prototype, 'collect');
  onTestFinished(() => select.mockRestore());
  return {
    cluster,
    node,
    store,
    getPacks,
    waitUntilIndexed,
    measure,
    sumCents,
    listRuns,
    listStoredValues,
    readChunk,
    select,
    paymentIndexes,
  };
}

function suspendIndexing(): void {
  const poll = vi.spyOn(RunIndexer.prototype, 'poll').mockReturnValue();
  onTestFinished(() => poll.mockRestore());
}

test('after a restart, an aggregation reads only run indexes, and none is built again', async () => {
  const { cluster, node, getPacks, sumCents, listRuns, select } = await launch();
  const runs = listRuns();
  suspendIndexing();
  await cluster.restart(node, { packAfterMs: 1e9 });
  await cluster.settle();
  expect(listRuns()).toEqual(runs);
  const readRecord = vi.spyOn(getPacks().packStore, 'readRecord');
  expect(await sumCents()).toBe(allCents);
  expect(select).toHaveBeenCalled();
  expect(readRecord.mock.calls.filter(([{ first }]) => getPacks().runs.list(first, first).length > 0)).toEqual([]);
});

test('a query opens only the packs of the log records that have its attribute', async () => {
  const { cluster, node, getPacks, sumCents, waitUntilIndexed } = await launch({
    ...packingNode,
    tuning: { packEntriesMax: 2, runPacks: 12 },
  });
  const firstIndex = getAppliedIndex(node) + 1;
  for (const trace of listNumbers(traceCount)) {
    const [timeUnixNano, attributes] = [String(lastHour.toNs), toKeyValues(trace === 20 ? { tip: 1 } : { note: 'ok' })];
    const logRecords = [
      { traceId: toTraceId(trace), spanId: toSpanId(trace), timeUnixNano, eventName: 'review', attributes },
    ];
    const body = encodeJsonExport({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, 'logs');
    // Concurrent exports share a block, whose summary then has the attribute.
    const writes = [300, 400].map((first) =>
      node.runningStore.write(encodeNaiveSpans([createSpan(first + trace, { cents: 0 })])),
    );
    await cluster.scheduler.complete(Promise.all([...writes, node.runningStore.writeLogs?.(body)]));
    await cluster.runFor(100);
  }
  for (const trace of listNumbers(20, 200)) await cluster.send(node, [createSpan(trace, {}, -100)]);
  await waitUntilIndexed();
  suspendIndexing();
  await cluster.restart(node, { packAfterMs: 1e9 });
  await cluster.settle();
  const { runs, packStore } = getPacks();
  const readRecord = vi.spyOn(packStore, 'readRecord');
  const recordPacks = runs
    .list(firstIndex, Infinity)
    .flatMap((run) => runs.listPacks(run))
    .filter(({ first }) => first >= firstIndex);
  expect(recordPacks.length).toBeGreaterThan(20);
  expect(await sumCents()).toBe(allCents);
  const opened = new Set(readRecord.mock.calls.map(([{ first }]) => first));
  expect(recordPacks.filter(({ first }) => opened.has(first)).length).toBeLessThan(recordPacks.length / 3);
  expect(await sumCents({ query: 'tip=1' })).toBe(toCents([20]));
});

test('a chart that moves by whole steps scans no run again', async () => {
  const { measure, select } = await launch();
  const getSeries = async (minutes: bigint) => {
    const time = { fromNs: lastHour.fromNs + minutes * nsPerMinute, toNs: lastHour.toNs + minutes * nsPerMinute };
    return (await measure({ time, stepMs: 2 * minuteMs })).series?.[0]?.map(Number);
  };
  const toSeries = (firstTrace: number): number[] =>
    listNumbers(30).map((step) =>
      toCents(listNumbers(2, firstTrace + 2 * step).filter((n) => n >= 0 && n < traceCount)),
    );
  expect(await getSeries(0n)).toEqual(toSeries(-10));
  select.mockClear();
  expect(await getSeries(4n)).toEqual(toSeries(-6));
  expect(select).not.toHaveBeenCalled();
  expect(await getSeries(5n)).toEqual(toSeries(-5));
  expect(await getSeries(14n)).toEqual(toSeries(4));
});

test('steps of varying length are exact, and share no cached result with other steps', async () => {
  const { measure } = await launch();
  for (const minutes of [
    [0, 20, 40],
    [0, 20, 31],
    [0, 20, 22, 23, 47],
    [0, 20, 21, 23, 47],
  ]) {
    const startsMs = minutes.map((minute) => Number(lastHour.fromNs / 1_000_000n) + minute * minuteMs);
    const expected = minutes.map((minute, step) =>
      toCents(
        listNumbers(traceCount).filter((trace) => 10 + trace >= minute && 10 + trace < (minutes[step + 1] ?? 60)),
      ),
    );
    expect((await measure({ stepMs: 20 * minuteMs, startsMs })).series?.[0]?.map(Number)).toEqual(expected);
  }
});

test('a cached result is not shared between tenants, services or conditions', async () => {
  const { sumCents } = await launch();
  const shopCents = toCents(listNumbers(traceCount).filter((trace) => trace % 2 === 0));
  expect(await sumCents({ access: { services: null, tenants: new Set(['default']) } })).toBe(allCents);
  expect(await sumCents({ access: { services: null, tenants: new Set(['other']) } })).toBe(0);
  expect(await sumCents({ access: { services: new Set(['shop']), tenants: new Set(['default']) } })).toBe(shopCents);
  expect(await sumCents({ access: { services: new Set(['till']), tenants: new Set(['default']) } })).toBe(
    allCents - shopCents,
  );
  expect([await sumCents(), await sumCents({ query: 'cents>2' })]).toEqual([allCents, allCents - 3]);
});

test('a cached result survives neither a deletion nor its purge, after which no pack of a run is read', async () => {
  const { cluster, node, getPacks, sumCents, waitUntilIndexed } = await launch();
  let expected = allCents;
  for (const trace of [15, 22]) {
    expect(await sumCents()).toBe(expected);
    const resumePurges = cluster.suspendPurges();
    const deletion = await cluster.deleteTraces(node, [toTraceId(trace)]);
    expected -= 2 ** trace;
    expect([await sumCents(), await sumCents()]).toEqual([expected, expected]);
    resumePurges();
    await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
    await waitUntilIndexed();
    const readRecord = vi.spyOn(getPacks().packStore, 'readRecord');
    expect(await sumCents()).toBe(expected);
    expect(readRecord.mock.calls.filter(([{ first }]) => first > 12 && first < traceCount)).toEqual([]);
    readRecord.mockRestore();
  }
});

test('until a deletion is purged, a scan reads the trace IDs only of the run that has the deleted trace', async () => {
  const { cluster, node, sumCents, select } = await launch();
  const { purger } = cluster.getRaftNode(node).group as LogGroup;
  const resumePurge = await cluster.scheduler.complete(purger.pause());
  onTestFinished(resumePurge);
  const deletion = await cluster.deleteTraces(node, [toTraceId(15)]);
  await cluster.runFor(5_000);
  const readTraces = vi.spyOn(RunPart.prototype, 'readTraces');
  onTestFinished(() => readTraces.mockRestore());
  expect(await sumCents()).toBe(allCents - 2 ** 15);
  expect(cluster.isPurged(node, deletion)).toBe(false);
  expect(select.mock.calls.length).toBeGreaterThan(2);
  // A run has one part for each of the two services.
  expect(new Set(readTraces.mock.contexts).size).toBeOneOf([1, 2]);
});

test('a cached result does not survive a trim, even while the run remains', async () => {
  const tuning = { ...packingNode.tuning, trimEveryMs: 1_000 };
  const retention = { ageMs: 60_000, bytes: null };
  const { cluster, node, getPacks, sumCents, listRuns, paymentIndexes } = await launch({
    ...packingNode,
    tuning,
    retention,
  });
  const { log } = cluster.getRaftNode(node).context;
  const dropThrough = vi.spyOn(getPacks(), 'dropThrough').mockResolvedValue(0);
  onTestFinished(() => dropThrough.mockRestore());
  const [runs, totals] = [listRuns(), [await sumCents()]];
  expect(totals).toEqual([allCents]);
  while (totals.length < 6) {
    const { base } = log;
    await cluster.runUntilDone(() => log.base !== base);
    const expiredCount = paymentIndexes.filter((index) => index <= (log.base?.position.index ?? 0)).length;
    totals.push(await sumCents());
    expect(totals.at(-1)).toBe(allCents - toCents(listNumbers(expiredCount)));
  }
  expect(totals.at(-1)).toBeLessThan(allCents);
  expect(listRuns().slice(0, runs.length)).toEqual(runs);
});

test('a result that was cached before a copy was marked does not count it afterward', async () => {
  const poll = vi.spyOn(DuplicateMarker.prototype, 'poll').mockReturnValue();
  const wait = vi.spyOn(DuplicateMarker.prototype, 'waitUntilMarked').mockResolvedValue();
  const resumeMarking = (): void => [poll, wait].forEach((spy) => spy.mockRestore());
  onTestFinished(resumeMarking);
  const { cluster, sumCents, listRuns } = await launch(packingNode, [3]);
  expect(listRuns().at(-1)?.last).toBeGreaterThan(traceCount + 5);
  expect(await sumCents()).toBe(allCents + 8);
  resumeMarking();
  await cluster.settle();
  expect([await sumCents(), await sumCents()]).toEqual([allCents, allCents]);
});

test.each(['flipped', 'missing', 'misplaced'])(
  'a query ignores a %s chunk, and the index is rebuilt',
  async (damage) => {
    const { store, sumCents, listRuns, readChunk, waitUntilIndexed } = await launch();
    const run = listRuns()[2] as IndexedRun;
    const record = readChunk(run, 1);
    const flipped = record.map((byte, offset) => byte ^ Number(offset === 9));
    const value = damage === 'flipped' ? flipped : damage === 'misplaced' ? readChunk(run, 0) : undefined;
    store.apply([{ key: toByteKey(chunkKey(run, 1)), value }], true);
    expect(await sumCents()).toBe(allCents);
    await waitUntilIndexed();
    expect(readChunk(run, 1)).toEqual(record);
  },
);

test('the scrub replaces a wrong index with valid checksums, and the results that were cached from it', async () => {
  const settings = { ...packingNode, tuning: { ...packingNode.tuning, scrubRestMs: 20_000 } };
  const { cluster, node, getPacks, sumCents, listRuns, waitUntilIndexed } = await launch(settings);
  const runs = listRuns();
  const countEntries = ({ first, last }: IndexedRun): number => last - first;
  const run = runs[2] as IndexedRun;
  const other = runs.find((next) => next.first > run.first && countEntries(next) === countEntries(run)) as IndexedRun;
  const chunks = await cluster.scheduler.complete(getPacks().runs.read(other, listNumbers(other.chunkCount)));
  const wrongIndex = encodeRunRecords(getPacks().runs.listPacks(run), chunks ?? []);
  getPacks().runs.discard(run);
  await cluster.scheduler.complete(getPacks().installRunIndex(wrongIndex));
  expect(await sumCents()).not.toBe(allCents);
  await cluster.runUntilDone(() => cluster.getRaftNode(node).requireGroup().scrubber.status.findings === 1);
  expect(await sumCents()).toBe(allCents);
  await waitUntilIndexed();
  expect([await sumCents(), listRuns().slice(0, runs.length)]).toEqual([allCents, runs]);
});

test('a purge erases the index before it is complete, and an index that was built earlier is not stored', async () => {
  const { cluster, node, getPacks, listRuns, listStoredValues, readChunk } = await launch();
  const hasSecret = (value: Uint8Array | undefined): boolean => Buffer.from(value ?? []).includes('secret');
  const run = listRuns().find((candidate) => hasSecret(readChunk(candidate, 1))) as IndexedRun;
  const chunks = listNumbers(run.chunkCount).map((chunk) => readChunk(run, chunk).subarray(4));
  const lateIndex = encodeRunRecords(getPacks().runs.listPacks(run), chunks);
  const deletion = await cluster.deleteTraces(node, [toTraceId(5)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(listStoredValues().filter(hasSecret)).toEqual([]);
  await cluster.scheduler.complete(getPacks().installRunIndex(lateIndex));
  expect(listStoredValues().filter(hasSecret)).toEqual([]);
});

test('an index that the catalog does not describe is erased at startup', async () => {
  const { cluster, node, store, listRuns } = await launch();
  const runs = listRuns();
  const key = toByteKey(chunkKey({ first: 1_000, last: 1_010 }, 3));
  suspendIndexing();
  await cluster.restart(node, {}, () => store.apply([{ key, value: Uint8Array.of(1) }], true));
  await cluster.settle();
  const storedRuns = store.contents.all().flatMap((stored) => parseChunkKey(fromByteKey(stored))?.first ?? []);
  expect([...new Set(storedRuns)]).toEqual(runs.map(({ first }) => first));
});

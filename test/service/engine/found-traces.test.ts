/** The searches of the Jaeger and Zipkin APIs, which return whole traces, on packs with run indexes. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { findJaegerTraces, type JaegerSearch } from '../../../src/api/jaeger/search.ts';
import type { FoundTraces } from '../../../src/api/query/found-traces.ts';
import { ListingService } from '../../../src/api/query/listings.ts';
import { findZipkinTraces, parseZipkinSearch } from '../../../src/api/zipkin/search.ts';
import { nsPerMs } from '../../../src/common/units.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { Arena } from '../../../src/store/packs/arena.ts';
import { SpanAssembler } from '../../../src/store/packs/span-assembler.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { encodeJsonExport, EngineCluster, packingNode } from './engine-cluster.ts';
import { createResource, createSpan, lastHour, listNumbers, toSpanId, toTraceId } from './plain-spans.ts';

const traceCount = 48;
const everything: ReadAccess = { services: null };

/** Trace n starts in minute n. Every fourth one has an error. */
const createPayment = (trace: number): NaiveSpan => ({
  ...createSpan(trace, {}, trace),
  ...(trace % 4 === 0 && { status: { code: 2 } }),
});

/** Returns the numbers of the traces, with null for one that was found but cannot be read. */
async function readTraceNumbers(found: Promise<FoundTraces>): Promise<(number | null)[]> {
  const numbers: (number | null)[] = [];
  for await (const { trace } of (await found).traces) {
    const [page] = trace === null ? [] : await Array.fromAsync(trace.readPages());
    numbers.push(page === undefined ? null : Number.parseInt(decodeTrace(page)[0]?.traceId ?? '', 16) - 1);
  }
  return numbers;
}

/** `sendTrace` can replace the export of a trace. */
async function launch(sendTrace: (cluster: EngineCluster, trace: number) => Promise<void> | null = () => null) {
  const cluster = await EngineCluster.launch([packingNode]);
  const [node] = cluster.nodes;
  for (const trace of listNumbers(traceCount))
    await (sendTrace(cluster, trace) ?? cluster.send(node, [createPayment(trace)]));
  // These push the payments out of the newest packs, which belong to no run.
  for (const trace of listNumbers(20, 100)) await cluster.send(node, [createSpan(trace, {}, -100)]);
  await cluster.settle();
  await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  const searchJaeger = (criteria: Partial<JaegerSearch>, access = everything): Promise<(number | null)[]> => {
    const search = { isV1: true, service: null, operation: null, minDurationNs: null, maxDurationNs: null, tags: [] };
    const reads = node.runningStore.getScopedReadApi(access);
    const found = findJaegerTraces(reads, { ...search, time: lastHour, hasStart: true, limit: 5, ...criteria });
    return cluster.scheduler.complete(readTraceNumbers(found));
  };
  const searchZipkin = (parameters: Readonly<Record<string, string>>): Promise<(number | null)[]> => {
    const reads = node.runningStore.getScopedReadApi(everything);
    const listings = new ListingService(reads, cluster.getRaftNode(node).context.platform.clock, () => undefined);
    const query = { lookback: '3600000', ...parameters };
    const search = parseZipkinSearch(query, Number(lastHour.toNs / nsPerMs), listings);
    return cluster.scheduler.complete(readTraceNumbers(search.then((parsed) => findZipkinTraces(reads, parsed))));
  };
  return { cluster, node, searchJaeger, searchZipkin };
}

const sendInstead =
  (replacements: Readonly<Record<number, Partial<NaiveSpan>>>) => (cluster: EngineCluster, trace: number) =>
    cluster.send(cluster.nodes[0], [{ ...createPayment(trace), ...replacements[trace] }]);

const errorSearch = { tags: [['error', 'true']] } as const;

test('deleted traces that await their purge do not shorten a page', async () => {
  const { cluster, node, searchJaeger } = await launch();
  expect(await searchJaeger(errorSearch)).toEqual([44, 40, 36, 32, 28]);
  cluster.suspendPurges();
  await cluster.deleteTraces(node, [44, 36, 32, 24].map(toTraceId));
  expect(await searchJaeger(errorSearch)).toEqual([40, 28, 20, 16, 12]);
  expect(await searchJaeger({ service: 'shop', limit: 17 })).not.toContain(36);
  expect(await searchJaeger({ service: 'shop', limit: 17 })).toHaveLength(17);
});

test('a span that one tenant has deleted does not make the trace of another tenant match', async () => {
  const { cluster, node, searchJaeger } = await launch(async (target, trace) => {
    await target.send(target.nodes[0], [createPayment(trace)], { tenant: 'a' });
    if (trace === 32) await target.send(target.nodes[0], [createSpan(trace, {}, trace)], { tenant: 'b' });
  });
  const access = { services: null, tenants: new Set(['a', 'b']) };
  cluster.suspendPurges();
  await cluster.deleteTraces(node, [toTraceId(32)], 'a');
  expect(await searchJaeger(errorSearch, access)).toEqual([44, 40, 36, 28, 24]);
  expect(await searchJaeger(errorSearch, { services: null, tenants: new Set(['b']) })).toEqual([]);
});

test('the traces of hidden services neither appear nor shorten a page', async () => {
  const hidden = { resource: createResource('vault') };
  const { searchJaeger } = await launch(sendInstead({ 44: hidden, 36: hidden, 28: hidden }));
  expect(await searchJaeger(errorSearch, { services: new Set(['shop']) })).toEqual([40, 32, 24, 20, 16]);
});

test('a search reads the pack of each result once, even if it must evaluate the trace', async () => {
  const { cluster, node, searchJaeger, searchZipkin } = await launch();
  const { packStore } = cluster.getRaftNode(node).context.packs;
  const readRecord = vi.spyOn(packStore, 'readRecord');
  const searches = [
    () => searchJaeger({ ...errorSearch, limit: 12 }),
    () => searchZipkin({ annotationQuery: 'error', limit: '12' }),
  ];
  for (const search of searches) {
    readRecord.mockClear();
    expect(await search()).toEqual(listNumbers(12).map((number) => 44 - 4 * number));
    // Scans read without an allocator.
    const packs = readRecord.mock.calls.filter(([, allocate]) => allocate !== undefined).map(([range]) => range.first);
    expect(packs.length).toBeGreaterThan(6);
    expect(packs).toEqual([...new Set(packs)]);
  }
});

test('annotations and the tags for span fields match only those fields', async () => {
  const { cluster, node, searchJaeger, searchZipkin } = await launch(
    sendInstead({
      3: { events: [{ name: 'retry' }] },
      7: { events: [{ name: 'retry', attributes: toKeyValues({ count: 2 }) }] },
      9: { attributes: toKeyValues({ 'event.name': 'retry' }) },
      11: { events: [{ name: 'a|{b', attributes: toKeyValues({ count: 2 }) }] },
      13: { events: [{ attributes: toKeyValues({ count: 2 }) }] },
      15: { scope: { name: 'http', version: '2' } },
      17: { status: { code: 1, message: 'fine' } },
      19: { traceState: 'vendor=gold' },
      21: { name: 'vendor=gold' },
    }),
  );
  const searchTag = (key: string, value: string) => searchJaeger({ tags: [[key, value]] });
  expect(await searchZipkin({ annotationQuery: 'retry' })).toEqual([7, 3]);
  expect(await searchZipkin({ annotationQuery: 'retry|{"count":2}|0' })).toEqual([7]);
  expect(await searchZipkin({ annotationQuery: 'a|{b|{"count":2}|0' })).toEqual([11]);
  expect(await searchZipkin({ annotationQuery: '|{"count":2}|0' })).toEqual([13]);
  expect(await searchTag('event', 'retry')).toEqual([7, 3]);
  expect(await searchTag('otel.scope.name', 'http')).toEqual([15]);
  expect(await searchTag('scope.version', '2')).toEqual([15]);
  expect(await searchTag('otel.status_description', 'fine')).toEqual([17]);
  expect(await searchTag('w3c.tracestate', 'vendor=gold')).toEqual([19]);

  const timeUnixNano = createPayment(30).startTimeUnixNano;
  const logRecords = [{ traceId: toTraceId(30), spanId: toSpanId(30), timeUnixNano, eventName: 'retry' }];
  const body = encodeJsonExport({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, 'logs');
  await cluster.scheduler.complete(Promise.resolve(node.runningStore.writeLogs?.(body)));
  expect(await searchZipkin({ annotationQuery: 'retry' })).toEqual([30, 7, 3]);
  expect(await searchTag('event', 'retry')).toEqual([30, 7, 3]);
});

test('a search for an annotation that no span has assembles no span', async () => {
  const { searchZipkin } = await launch(sendInstead({ 3: { events: [{ name: 'retry' }] } }));
  const writeSpan = vi.spyOn(SpanAssembler.prototype, 'writeSpan');
  onTestFinished(() => writeSpan.mockRestore());
  expect(await searchZipkin({ annotationQuery: 'timeout' })).toEqual([]);
  expect(writeSpan.mock.calls.length).toBe(0);
});

test('a purge erases the memory from which traces were read', async () => {
  const { cluster, node, searchJaeger } = await launch();
  await searchJaeger(errorSearch);
  const erase = vi.spyOn(Arena.prototype, 'erase');
  onTestFinished(() => erase.mockRestore());
  const deletion = await cluster.deleteTraces(node, [toTraceId(40)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(erase).toHaveBeenCalled();
});

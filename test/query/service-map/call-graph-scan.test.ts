/** Compares the exact call graph, over packed and unpacked blocks, with the list of calls that were sent. */
import { afterEach, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { mergeCallGraphs } from '../../../src/query/service-map/call-graph-merge.ts';
import type { SampledCallGraph } from '../../../src/query/service-map/call-graph.ts';
import { CallGraphScanner } from '../../../src/query/service-map/call-graph-scan.ts';
import type { PackSource, ReadView, RollupWindow } from '../../../src/query/read-view.ts';
import { allTime, type TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { emptyLog, type Entry } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { writePack } from '../../../src/store/packs/pack-writer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { createTestView, frozenClockPlatform } from '../stored-windows.ts';
import { readNoDuplicates } from '../no-duplicates.ts';
import { SegmentCache } from '../../../src/store/segments/segment-cache.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { WindowSummary } from '../../../src/store/index/window-summary.ts';
import { RollupAccumulator } from '../../../src/store/index/rollup-accumulator.ts';
import { loadBlockAggregates } from '../../../src/store/index/rollup-source.ts';
import type { TombstoneSet } from '../../../src/store/tombstone-set.ts';

interface Span {
  readonly trace: number;
  /** Unique only within the trace. */
  readonly id: number;
  readonly parent: number;
  readonly service: string;
  readonly kind: number;
  readonly attributes: Readonly<Record<string, string>>;
  readonly isError: boolean;
  readonly startNs: bigint;
}

interface Call {
  readonly name: string;
  /** The span that provides the start time, duration and status of the call. */
  readonly span: Span;
  /** The span at the other end of the call. */
  readonly peer?: Span;
  /** The name of the call if the client cannot see `peer`. If absent, the call is then not counted at all. */
  readonly nameWithoutPeer?: string;
}

const [internal, server, client, producer, consumer] = [1, 2, 3, 4, 5];
/** The scanner joins spans to their parents in batches. This many traces fill several batches. */
const traceCount = 6_000;
const spansPerBlock = 400;
const entriesPerPack = 12;
const entriesPerWindow = 16;
const baseNs = 1_800_000_000_000_000_000n;
const random = new SeededRandom(7);
const spans: Span[] = [];
const calls: Call[] = [];

function generateTrace(trace: number): void {
  let spanCount = 0;
  const add = (service: string, kind: number, parent: number, overrides: Partial<Span> = {}): Span => {
    spanCount += 1;
    const startNs = baseNs + BigInt(trace * 10 + random.below(5_000)) * 1_000_000n;
    const isError = random.below(9) === 0;
    const span = { trace, id: spanCount, parent, service, kind, attributes: {}, isError, startNs, ...overrides };
    spans.push(span);
    return span;
  };
  // One in five server spans shares the ID of its client span, as in Zipkin.
  const addServer = (service: string, call: Span): Span =>
    random.below(5) === 0 ? add(service, server, call.parent, { id: call.id }) : add(service, server, call.id);
  const root = add('web', server, 0);

  // The rollups of these blocks, which have an old summary format, do not take a URL for an address.
  const cartCall = add('web', client, root.id, trace % 2 === 0 ? { attributes: { 'http.url': 'http://cart/' } } : {});
  const cart = addServer('cart', cartCall);
  calls.push({ name: 'web > cart', span: cart, peer: cartCall });
  calls.push({ name: 'cart > redis', span: add('cart', client, cart.id, { attributes: { 'db.system': 'redis' } }) });

  const backend = random.pick(['healthy', 'healthy', 'failing', null]);
  const span = add('web', client, root.id, {
    attributes: { 'server.address': 'proxy' },
    isError: backend !== 'healthy',
  });
  const name = `web > proxy > ${backend}`;
  if (backend === null) calls.push({ name, span });
  else calls.push({ name, span, peer: addServer(backend, span), nameWithoutPeer: 'web > proxy > null' });

  if (trace % 4 !== 0) return;
  const attributes = { 'messaging.system': 'kafka' };
  const message = add('cart', producer, add('cart', internal, cart.id).id, { attributes });
  calls.push({ name: 'cart > kafka', span: message });
  calls.push({ name: 'kafka > mail', span: add('mail', consumer, message.id, { attributes }) });
}

function encodeId(value: number, length: number): Buffer {
  const id = Buffer.alloc(length);
  id.writeUInt32BE(value, length - 4);
  return id;
}

function encodeSpan({ trace, id, parent, service, kind, attributes, isError, startNs }: Span): Uint8Array {
  const fields = [
    bytesField(1, encodeId(trace, 16)),
    bytesField(2, encodeId(id, 8)),
    ...(parent === 0 ? [] : [bytesField(4, encodeId(parent, 8))]),
    varintField(6, kind),
    // A pack stores a span with a repeated field verbatim.
    ...((trace + id) % 50 === 0 ? [fixed64Field(7, startNs)] : []),
    fixed64Field(7, startNs),
    fixed64Field(8, startNs + BigInt(trace) * 1_000_000n),
    ...Object.entries(attributes).map(([key, value]) => encodeAttribute(9, key, value)),
    ...(isError ? [messageField(15, [varintField(3, 2)])] : []),
  ];
  return messageField(1, [
    messageField(1, [encodeAttribute(1, 'service.name', service)]),
    messageField(2, [messageField(2, fields)]),
  ]);
}

/** Most spans are stored near the rest of their trace. Some are stored anywhere in the log, and some twice. */
function createEntries(): Entry[] {
  const storedSpans = spans
    .flatMap((span) => (random.below(40) === 0 ? [span, span] : [span]))
    .map((span) => ({
      span,
      position: random.below(30) === 0 ? random.below(traceCount) : span.trace + random.below(99),
    }))
    .toSorted((a, b) => a.position - b.position);
  const log: Entry[] = [];
  for (let start = 0; start < storedSpans.length; start += spansPerBlock) {
    const request = Buffer.concat(storedSpans.slice(start, start + spansPerBlock).map(({ span }) => encodeSpan(span)));
    const timeMs = Number(baseNs / 1_000_000n) + start;
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 8_192 });
    builder.add(request, walkExportSync(request, limits));
    log.push(makeEntryAfter(log.at(-1) ?? emptyLog, { timeMs, payload: builder.seal(start, timeMs).payload }));
  }
  return log;
}

const split = <Item>(items: readonly Item[], length: number): Item[][] => [
  ...Map.groupBy(items, (_, index) => Math.floor(index / length)).values(),
];

for (let trace = 1; trace <= traceCount; trace += 1) generateTrace(trace);
const entries = createEntries();
const records = split(entries, entriesPerPack).map((run) => runSync(writePack(run, realCodec)));
const packs = records.map((record) => new Pack(record, realCodec));

const indexedRuns = await Promise.all(
  split(entries, entriesPerWindow).map(async (run) => {
    const [summary, accumulator] = [new WindowSummary(), new RollupAccumulator()];
    for (const entry of run) {
      const block = await loadBlockAggregates(entry, new Summarizer(), frozenClockPlatform);
      summary.add(entry.index, block.summary);
      accumulator.add(block.rollups);
    }
    return { run, summary, rollups: accumulator.snapshot()() };
  }),
);

/** Returns windows in which `isPacked` decides which packs exist. Packed entries cannot be read individually. */
function createWindows(isPacked: (pack: number) => boolean): RollupWindow[] {
  const toPackNumber = (index: number): number => Math.floor((index - 1) / entriesPerPack);
  const source: PackSource = {
    find: (index) => (isPacked(toPackNumber(index)) ? (packs[toPackNumber(index)] ?? null) : null),
    open: async (index) => new Pack(records[toPackNumber(index)] as Uint8Array, realCodec),
    readWithDeleted: async ({ first }) => records[toPackNumber(first)] ?? null,
  };
  const segments = new SegmentCache(limits.columnCacheBytesMin);
  return indexedRuns
    .map(({ run, summary, rollups }): RollupWindow => ({
      log: '',
      first: (run[0] as Entry).index,
      last: (run.at(-1) as Entry).index,
      bytes: run.reduce((sum, { payload }) => sum + payload.length, 0),
      timeMs: 0,
      times: { near: summary.near, far: summary.far },
      segments,
      reroutedSpans: [],
      readDuplicates: readNoDuplicates,
      hour: null,
      packs: source,
      readRollups: async () => rollups,
      summary: async () => summary,
      filterShard: async (shard) => summary.getFilterShard(shard),
      read: async (index) => (source.find(index) === null ? (entries[index - 1] ?? null) : null),
    }))
    .toReversed();
}

const unpacked = createWindows(() => false);
const packed = createWindows(() => true);
const mixed = createWindows((pack) => pack % 2 === 0);

const scan = (view: ReadView, time = allTime): Promise<SampledCallGraph | null> =>
  new CallGraphScanner().scan(view, time);

function expectSentCalls(
  graph: SampledCallGraph | null,
  { fromNs, toNs }: TimeRangeNs,
  isVisible: (span: Span) => boolean,
): void {
  const isCounted = (span: Span): boolean => isVisible(span) && span.startNs >= fromNs && span.startNs <= toNs;
  const expected: Record<string, unknown> = {};
  for (const [name, group] of Map.groupBy(
    calls.filter(({ span }) => isCounted(span)),
    (call) => (call.peer === undefined || isVisible(call.peer) ? call.name : call.nameWithoutPeer),
  )) {
    const longestNs = Math.max(...group.map(({ span }) => span.trace)) * 1e6;
    if (name !== undefined) expected[name] = [group.length, group.filter(({ span }) => span.isError).length, longestNs];
  }
  const { edges = [], backends = [], sample } = graph ?? {};
  const rows = [
    ...edges.map((edge) => ({ ...edge, name: `${edge.from} > ${edge.to}` })),
    ...backends.map((backend) => ({ ...backend, name: `${backend.caller} > ${backend.address} > ${backend.service}` })),
  ];
  expect(
    Object.fromEntries(rows.map((row) => [row.name, [row.calls, row.errors, row.fineDurations.longestNs]])),
  ).toEqual(expected);
  expect(rows.filter(({ about }) => about === true)).toEqual([]);
  const spanCount = spans.filter(isCounted).length;
  expect(sample).toEqual({ spans: spanCount, of: spanCount });
}

const { exactMapSpansMax, mapSliceSpans } = limits;
afterEach(() => void Object.assign(limits, { exactMapSpansMax, mapSliceSpans }));

test.each([
  { title: 'all spans', time: allTime, services: null },
  {
    title: 'a time range that splits traces',
    time: { fromNs: baseNs + 20_000_000_000n, toNs: baseNs + 45_000_000_000n },
    services: null,
  },
  { title: 'a restricted client', time: allTime, services: new Set(['web', 'healthy', 'mail']) },
])('counts each call once for $title, however the blocks are stored', async ({ time, services }) => {
  const visibility = Visibility.forServices(services);
  const [graph = null, ...others] = await Promise.all(
    [unpacked, packed, mixed].map((windows) => scan(createTestView(windows, frozenClockPlatform, visibility), time)),
  );
  expectSentCalls(graph, time, ({ service }) => visibility.allowsService(service, undefined));
  expect(others).toEqual([graph, graph]);
  expect(packs.every((pack) => pack.rows.rowShape.some((shape) => pack.isVerbatim(shape)))).toBe(true);
});

test('omits deleted traces', async () => {
  const evenTraces = {
    has: (bytes: Uint8Array, offset: number) => (bytes[offset + 15] as number) % 2 === 0,
    newestIndex: 1,
    hasFingerprint: () => true,
  };
  const view = { ...createTestView(mixed), getTombstones: () => evenTraces as unknown as TombstoneSet };
  expectSentCalls(await scan(view), allTime, ({ trace }) => trace % 2 === 1);
});

test('limits the spans that the client can see, rather than those in the store', async () => {
  Object.assign(limits, { exactMapSpansMax: spans.length / 2 });
  expect(await scan(createTestView(packed))).toBeNull();
  const visibility = Visibility.forServices(new Set(['mail']));
  expect(await scan(createTestView(packed, frozenClockPlatform, visibility))).not.toBeNull();
});

test('gives up well before a deadline that it cannot meet', async () => {
  let readCount = 0;
  const windows = createWindows(() => false).map((window): RollupWindow => ({
    ...window,
    // Large blocks make small segments.
    bytes: 8 * window.bytes,
    read: (index) => {
      readCount += 1;
      return window.read(index);
    },
  }));
  // Each read takes a millisecond. The schedule is checked after each segment.
  const view = { ...createTestView(windows), clock: { monotonicMs: () => readCount } };
  expect(await scan({ ...view, deadlineMs: 0.8 * entries.length })).toBeNull();
  expect(readCount).toBeLessThan(0.6 * entries.length);
});

test('limits the number of concurrent scans that are larger than a slice', async () => {
  Object.assign(limits, { mapSliceSpans: 100 });
  const scanner = new CallGraphScanner();
  const view = createTestView(packed.slice(0, 1));
  const graphs = await Promise.all(
    Array.from({ length: limits.searchesAtOnce + 1 }, () => scanner.scan(view, allTime)),
  );
  expect(graphs.filter((graph) => graph === null)).toHaveLength(1);
  expect(await scanner.scan(view, allTime)).toEqual(graphs[0]);
});

test('a gateway keeps the counts of its cells exact only if no trace is split and no cell estimated them', async () => {
  const graph = (await scan(createTestView(packed))) as SampledCallGraph;
  // `about` marks a row whose counts are estimates.
  const listMarkers = (rows: readonly { readonly about?: true }[] = []): unknown[] => [
    ...new Set(rows.map(({ about }) => about)),
  ];
  // The second argument is the probability that both spans of a call are in the same cell.
  expectSentCalls(mergeCallGraphs([graph], 1), allTime, () => true);
  expect(listMarkers(mergeCallGraphs([graph, graph], 0.5).backends)).toEqual([true]);
  const estimate = {
    ...graph,
    edges: graph.edges.map((edge) => ({ ...edge, about: true as const })),
    backends: (graph.backends ?? []).map((backend) => ({ ...backend, about: true as const })),
  };
  const { edges, backends } = mergeCallGraphs([graph, estimate], 1);
  expect([listMarkers(edges), listMarkers(backends)]).toEqual([[true], [undefined, true]]);
});

/** A node that reads the columns of packs returns exactly what a node without packs returns. */
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { minuteMs, nsPerMinute, nsPerMs } from '../../src/common/units.ts';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import type { ServiceSet } from '../../src/otlp/services.ts';
import { formatQuery } from '../../src/query/language/format-query.ts';
import { parseGroupKey } from '../../src/query/language/group-key.ts';
import { everySpan, type TraceCondition } from '../../src/query/language/query.ts';
import { createStepsWithin } from '../../src/query/time/time-steps.ts';
import { allTime, type TimeRangeNs } from '../../src/query/time/time-range.ts';
import { ScanDispatcher } from '../../src/query/scan/scan-dispatcher.ts';
import { listBaseMetrics, measureTraces, SpanMetric } from '../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../src/query/traceql/parse.ts';
import type { SearchPageRequest } from '../../src/service/searches.ts';
import type { NodeReadApi } from '../../src/service/trace-store.ts';
import { PackStore } from '../../src/store/packs/pack-store.ts';
import { toHex } from '../../src/store/record.ts';
import { groupSpans } from '../../src/service/span-groups.ts';
import { createBackup } from '../recovery/simulated-recovery.ts';
import { type NaiveSpan, parseNaiveSpans } from '../query/naive-search.ts';
import { generateSpanCondition, generateTraceCondition } from '../query/random-query.ts';
import { epochMs } from '../sim/platform/clock.ts';
import { attributeKeys, serviceNames, UnusualExports } from '../store/packs/unusual-exports.ts';
import { isDeep } from '../support/depth.ts';
import { addRawSpans, type RawSpans } from '../support/raw-spans.ts';
import { SeededRandom, testSeed } from '../support/seeded-random.ts';
import { getAppliedIndex, getPackingStatus, restartNode, startPackingCluster } from './packing-cluster.ts';
import type { ClusterNode, StoreCluster } from './store-cluster.ts';

const nowNs = BigInt(epochMs) * nsPerMs;
const recentTime: TimeRangeNs = { fromNs: nowNs - 12n * nsPerMinute, toNs: nowNs + nsPerMinute - 1n };

/** A cluster with unusual and resent spans. One node never packs, and another does. */
class NodePair {
  readonly cluster: StoreCluster;
  readonly unpacked: ClusterNode;
  readonly packed: ClusterNode;
  readonly traceIds: readonly Buffer[];
  /** The blocks that repeat an earlier export. */
  readonly resentIndexes: readonly number[];
  /** The spans of each trace, from which queries take their values. */
  readonly traces: NaiveSpan[][] = [];

  private constructor(cluster: StoreCluster, traceIds: readonly Buffer[], resentIndexes: readonly number[]) {
    this.cluster = cluster;
    [this.unpacked, this.packed] = cluster.nodes;
    this.traceIds = traceIds;
    this.resentIndexes = resentIndexes;
  }

  /** An export of 700 spans becomes a block with several frames and a summary. */
  static async start(seed: number, exportSizes: readonly number[], packAfterMs: number): Promise<NodePair> {
    const cluster = await startPackingCluster(
      { tuning: { indexFlushEntries: 5, scrubRestMs: 1e9 } },
      (node) => (node.packAfterMs = node.id === 'n2' ? packAfterMs : null),
    );
    const random = new SeededRandom(seed);
    const generator = new UnusualExports(random, epochMs, 150);
    const requests = exportSizes.map((size) => generator.next(size));
    const spans: RawSpans = new Map();
    const resentIndexes: number[] = [];
    const write = async (request: Uint8Array): Promise<number> => {
      const node = random.pick(cluster.nodes);
      await cluster.scheduler.complete(node.runningStore.write(request));
      return getAppliedIndex(node);
    };
    for (const [position, request] of requests.entries()) {
      addRawSpans(spans, Buffer.from(request));
      await write(request);
      if (random.below(5) === 0) resentIndexes.push(await write(random.pick(requests.slice(0, position + 1))));
    }
    await cluster.waitUntilCaughtUp();
    const pair = new NodePair(
      cluster,
      Array.from(spans.keys(), (id) => Buffer.from(id, 'hex')),
      resentIndexes,
    );
    for (const traceId of pair.traceIds.slice(0, 60)) {
      const { trace } = await cluster.scheduler.complete(pair.unpacked.runningStore.read(traceId, 'stale'));
      if (trace !== null) pair.traces.push(parseNaiveSpans(tracesToJson(trace)));
    }
    return pair;
  }

  /** Runs a read on both nodes, checks that the results are equal, and returns one of them. */
  async compare<Result>(
    description: string,
    services: ServiceSet,
    read: (api: NodeReadApi) => Promise<Result>,
  ): Promise<Result> {
    const run = (node: ClusterNode): Promise<Result> =>
      this.cluster.scheduler.complete(read(node.runningStore.getScopedReadApi({ services })));
    const expected = await run(this.unpacked);
    expect(await run(this.packed), `${description} for ${[...(services ?? ['all services'])].join()}`).toEqual(
      expected,
    );
    return expected;
  }

  pickSpan(random: SeededRandom): NaiveSpan {
    return random.pick(random.pick(this.traces));
  }

  /** Returns `outer`, or a part of it whose bounds are at or next to the start times of spans. */
  pickTimeRange(random: SeededRandom, outer: TimeRangeNs): TimeRangeNs {
    const pickBound = (): bigint =>
      BigInt(this.pickSpan(random).startTimeUnixNano ?? 0) + BigInt(random.between(-1, 1));
    const [a, b] = [pickBound(), pickBound()];
    const [fromNs, toNs] = a < b ? [a, b] : [b, a];
    return random.below(2) === 0 || fromNs < outer.fromNs || toNs > outer.toNs ? outer : { fromNs, toNs };
  }

  pickSpanQuery(random: SeededRandom): TraceCondition {
    if (random.below(4) === 0) return { kind: 'some', spans: everySpan };
    return { kind: 'some', spans: generateSpanCondition(random, this.pickSpan(random), random.below(3)) };
  }
}

const pickServices = (random: SeededRandom): ServiceSet =>
  random.below(4) === 0 ? new Set([random.pick(serviceNames), random.pick(serviceNames)]) : null;

const createSearch = (traces: TraceCondition, time: TimeRangeNs, limit: number): SearchPageRequest => ({
  query: { traces, lastMs: null },
  time,
  limit,
  after: null,
  timeBudgetMs: Infinity,
});
const describeQuery = (traces: TraceCondition, { fromNs, toNs }: TimeRangeNs): string =>
  `${formatQuery({ traces, lastMs: null })} from ${fromNs} to ${toNs}`;

/** Allows up to three times as many queries if too few have matched so far, as happens with some seeds. */
const getRunCount = (count: number, hasEnoughMatches: boolean): number => (hasEnoughMatches ? count : 3 * count);

async function compareLookups(pair: NodePair, random: SeededRandom): Promise<void> {
  for (const traceId of pair.traceIds)
    await pair.compare(toHex(traceId), pickServices(random), async (api) => {
      const { trace, next, release } = await api.read(traceId, 'stale');
      release();
      return [trace && toHex(trace), next];
    });
}

async function compareSearches(pair: NodePair, random: SeededRandom, count: number): Promise<void> {
  let matchingCount = 0;
  for (let run = 0; run < getRunCount(count, matchingCount > count / 2); run += 1) {
    const query =
      run % 2 === 0 ? pair.pickSpanQuery(random) : generateTraceCondition(random, random.pick(pair.traces), 2);
    const request = createSearch(
      query,
      pair.pickTimeRange(random, allTime),
      random.pick([3, 3, 10, isDeep ? 1_000 : 20]),
    );
    const traces = await pair.compare(
      describeQuery(query, request.time),
      pickServices(random),
      async ({ searches }) => (await searches.readPage(request, 'stale')).traces,
    );
    matchingCount += Number(traces.length > 0);
  }
  expect(matchingCount).toBeGreaterThan(count / 2);
}

const groupKeys = [
  'service',
  'operation',
  'version',
  'to',
  'kind',
  'status',
  ...attributeKeys.map((key) => `"${key}"`),
];

async function compareStatistics(pair: NodePair, random: SeededRandom, count: number): Promise<void> {
  let matchingCount = 0;
  for (let run = 0; run < getRunCount(count, matchingCount > count / 3); run += 1) {
    const [query, services, key] = [pair.pickSpanQuery(random), pickServices(random), random.pick(groupKeys)];
    const steps = createStepsWithin(pair.pickTimeRange(random, recentTime), random.pick([1, 5]) * minuteMs);
    const description = describeQuery(query, steps.time);
    const request = { key: parseGroupKey(key), steps, limit: random.pick([3, 100]) };
    const { groups } = await pair.compare(
      `${description} by ${key}`,
      services,
      async (reads) => (await groupSpans(reads, 'stale', request, query)).result,
    );
    await pair.compare(
      `histogram of ${description}`,
      services,
      async ({ statistics }) => (await statistics.computeHistogram('stale', steps, query)).result,
    );
    matchingCount += Number(groups.length > 0);
  }
  expect(matchingCount).toBeGreaterThan(count / 3);
}

const traceqlFilters = [
  ...['', 'name = "GET /cart"', 'kind = client', 'status != error', 'duration > 1ms', 'nestedSetParent < 0'],
  ...['span.user = "gold"', 'span.user != nil', 'span.id = nil', '.user =~ "dead.*"', 'span.user !~ "[0-9a-f]+"'],
  ...['span.id >= 1', 'span.user = true', 'resource.service.name = "cart"', '.service.name != "cart"'],
  ...['event.user != nil', 'link.user != nil', 'event:name = "retry"', 'statusMessage =~ "123e.*"'],
  ...['span.user = span.id', 'instrumentation:name = "http"', 'instrumentation.user != nil'],
];
const traceqlFunctions = [
  ...['count_over_time()', 'rate()', 'histogram_over_time(duration)', 'quantile_over_time(duration, 0.9)'],
  ...['max_over_time(duration)', 'min_over_time(span.user)', 'avg_over_time(duration)', 'sum_over_time(span.id)'],
];
const traceqlFields = [
  ...['name', 'kind', 'status', 'statusMessage', 'resource.service.name', 'span.user', '.id', 'span.amount'],
  ...['event.user', 'event:name', 'link.user', 'instrumentation:name', 'name, span.id'],
];

async function compareMetrics(pair: NodePair, random: SeededRandom, count: number): Promise<void> {
  let matchingCount = 0;
  for (let run = 0; run < getRunCount(count, matchingCount > count / 3); run += 1) {
    const filters = [random.pick(traceqlFilters), random.below(2) === 0 ? random.pick(traceqlFilters) : ''];
    const filter = filters.filter(Boolean).join(random.pick([' && ', ' || ']));
    const grouping = random.below(4) === 0 ? '' : ` by (${random.pick(traceqlFields)})`;
    const text = `{ ${filter} } | ${random.pick(traceqlFunctions)}${grouping}`;
    const stepNs = random.pick([45n, 300n]) * 1_000_000_000n;
    const afterNs = pair.pickTimeRange(random, recentTime).fromNs;
    const grid = { afterNs, firstNs: afterNs + stepNs, stepNs, count: random.between(2, 16) };
    for (const base of listBaseMetrics(parseTraceql(text))) {
      const timeSeries = await pair.compare(text, pickServices(random), async ({ searches }) => {
        const { series } = await searches.withSearchView(
          Infinity,
          'stale',
          (view) => SpanMetric.from(base)?.scan(view, grid) ?? measureTraces(base, grid, view),
        );
        // Packs add floating-point numbers in another order.
        return series.toTimeSeries(null).map(({ labels, samples }) => ({
          labels,
          samples: samples.map(({ atNs, value }) => `${atNs} ${value.toPrecision(10)}`),
        }));
      });
      matchingCount += Number(timeSeries.length > 0);
    }
  }
  expect(matchingCount).toBeGreaterThan(count / 3);
}

const smallExportSizes = Array.from({ length: 20 }, (_, position) => [1, 3, 10, 40][position % 4] as number);
const seeds = Array.from({ length: isDeep ? 3 : 1 }, (_, run) => 100 * testSeed + run);
const queryCount = isDeep ? 300 : 25;

describe.each(seeds)('a packed and an unpacked node (seed %i)', (seed) => {
  let pair: NodePair;

  beforeAll(async () => {
    pair = await NodePair.start(seed, [...smallExportSizes, 700, ...smallExportSizes.slice(0, 6)], 500);
    const lastIndex = getAppliedIndex(pair.packed);
    // Entries are packed only once their index window is full.
    await pair.cluster.write(pair.packed, [1, 2, 3, 4, 5]);
    await pair.cluster.runUntil(() => pair.packed.readEntryFromDisk(lastIndex) === undefined);
    // The restart empties the cache of entries, and the scrub then finishes its only pass.
    await restartNode(pair.cluster, pair.packed);
    await pair.cluster.runFor(2_000);
    expect(getPackingStatus(pair.packed).packCount).toBeGreaterThan(3);
  });

  test.each([
    ['lookups', compareLookups],
    ['searches', compareSearches],
    ['groups and histograms', compareStatistics],
    ['TraceQL metrics', compareMetrics],
  ])('return the same %s from the columns', async (_, compareReads) => {
    const [open, rebuild] = [vi.spyOn(PackStore.prototype, 'open'), vi.spyOn(PackStore.prototype, 'rebuild')];
    const scan = vi.spyOn(ScanDispatcher.prototype, 'run');
    onTestFinished(() => {
      scan.mockRestore();
      open.mockRestore();
      rebuild.mockRestore();
    });
    await compareReads(pair, new SeededRandom(seed), queryCount);
    // Lookups open packs on the main thread, and scans pass them to workers.
    const scannedPacks = scan.mock.calls
      .flatMap(([, units]) => units)
      .filter(({ segment }) => !(segment.source instanceof Uint8Array));
    expect(open.mock.calls.length + scannedPacks.length).toBeGreaterThan(queryCount);
    // Statistics need the rollups of blocks with resent spans, and those are not stored in packs.
    const allowedIndexes = compareReads === compareStatistics ? pair.resentIndexes : [];
    expect(rebuild.mock.calls.map(([, index]) => index).filter((index) => !allowedIndexes.includes(index))).toEqual([]);
  });

  test('write identical backups', async () => {
    const readBackup = async (node: ClusterNode): Promise<Buffer> => {
      const chunks: Uint8Array[] = [];
      for await (const chunk of (await createBackup(pair.cluster, node)).read()) chunks.push(chunk);
      return Buffer.concat(chunks);
    };
    const expected = await readBackup(pair.unpacked);
    expect(expected.length).toBeGreaterThan(100_000);
    expect((await readBackup(pair.packed)).equals(expected)).toBe(true);
  });
});

test('searches continue correctly if the log is packed between two pages, and after a deletion', async () => {
  const pair = await NodePair.start(testSeed, smallExportSizes, 3_000);
  const { cluster, packed, unpacked } = pair;
  const random = new SeededRandom(testSeed);
  const readPage = ({ runningStore }: ClusterNode, request: SearchPageRequest) =>
    cluster.scheduler.complete(runningStore.searches.readPage(request, 'stale'));
  const pendingSearches = [];
  while (pendingSearches.length < (isDeep ? 12 : 4)) {
    const request = createSearch(generateTraceCondition(random, random.pick(pair.traces), 1), allTime, 2);
    const firstPage = await readPage(packed, request);
    if (firstPage.end.next !== null) pendingSearches.push({ request, firstPage });
  }
  expect(getPackingStatus(packed).packCount).toBe(0);
  await cluster.runUntil(() => getPackingStatus(packed).packCount >= 3);
  for (const { request, firstPage } of pendingSearches) {
    const secondPage = await readPage(packed, { ...request, after: firstPage.end.next, limit: 20 });
    const { traces } = await readPage(unpacked, { ...request, limit: 22 });
    expect([...firstPage.traces, ...secondPage.traces]).toEqual(traces);
  }

  const traceIds = Buffer.concat(pair.traceIds.filter((_, position) => position % 10 === 0));
  await cluster.scheduler.complete(
    packed.runningStore.deletions.deleteTraces({ traceIds, spans: 1, ticket: null, by: null }),
  );
  // The first round runs while the packs still hold the deleted traces, and the second after they were rewritten.
  for (const delayMs of [0, 5_000]) {
    await cluster.runFor(delayMs);
    await compareSearches(pair, random, 8);
    await compareMetrics(pair, random, 10);
  }
  await compareLookups(pair, random);
  expect(getPackingStatus(packed).packCount).toBeGreaterThanOrEqual(3);
});

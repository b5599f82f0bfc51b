/** Counts that are reported as exact must be exact: for long names, resent spans, and tenants of unequal size. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Limits, limits } from '../../../src/common/limits.ts';
import { minuteMs, nsPerMinute } from '../../../src/common/units.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { sleep } from '../../../src/platform/timers.ts';
import { computeSpanHistogram } from '../../../src/query/statistics/span-histogram.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { scanSpans } from '../../../src/query/scan/span-scan.ts';
import { type BaseMetric, listBaseMetrics, SpanMetric } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { DuplicateMarker } from '../../../src/replication/maintenance/duplicate-marker.ts';
import { duplicatesKey } from '../../../src/store/index/index-records.ts';
import { getUint32 } from '../../../src/store/record.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { groupSpans } from '../../../src/service/span-groups.ts';
import { matchesSpanCondition, type NaiveSpan, parseNaiveSpans } from '../../query/naive-search.ts';
import { generateSpanCondition } from '../../query/random-query.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { UnusualExports } from '../../store/packs/unusual-exports.ts';
import { isDeep } from '../../support/depth.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { addRawSpans, type RawSpans } from '../../support/raw-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { EngineCluster, inMemoryNode, type NodeSettings, openNode, packingNode } from './engine-cluster.ts';
import { getStartNs } from './naive-store.ts';
import {
  countGroups,
  createResource,
  createSpan,
  getBounds,
  lastHour,
  listNumbers,
  minuteSteps,
  readGroups,
  toSpanId,
} from './plain-spans.ts';

/** Sends the exports to a single node, followed by enough entries for them to reach the storage state. */
async function startWithExports(
  [state, settings]: readonly [string, NodeSettings],
  exports: readonly (readonly NaiveSpan[])[],
): Promise<[EngineCluster, ClusterNode]> {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  for (const spans of exports) await cluster.send(node, spans);
  const entryCount = cluster.listStates(node).length;
  await cluster.write(node, listNumbers(10, 1));
  await cluster.runUntilDone(() => cluster.listStates(node)[entryCount - 1] === state);
  await cluster.settle();
  return [cluster, node];
}

const states = [
  ['open', openNode],
  ['in memory', inMemoryNode],
  ['packed', packingNode],
] as const;

describe.each(states)('spans that are %s', (...state) => {
  test('are in their proper groups if the name of their service is too long for the index', async () => {
    const services = ['s'.repeat(128), 's'.repeat(129)];
    const exports = services.map((service, trace) => [
      { ...createSpan(trace), kind: 2, status: { code: 2 }, resource: createResource(service) },
    ]);
    const [cluster, node] = await startWithExports(state, exports);
    const expected = {
      status: { error: 2 },
      kind: { server: 2 },
      service: Object.fromEntries(services.map((service) => [service, 1])),
    };
    for (const [by, counts] of Object.entries(expected)) {
      expect(await countGroups(cluster, node, by)).toEqual({ counts, counted: 'all' });
      expect((await readGroups(cluster, node, by)).others).toBeNull();
    }
  });

  const [span, other] = [createSpan(0, { amount: '19', unit: 'EUR' }), createSpan(1, { amount: '20' })];
  const reordered = { ...span, attributes: toKeyValues({ unit: 'EUR', amount: '19' }) };
  const changed = { ...span, attributes: toKeyValues({ amount: '91', unit: 'EUR' }) };

  test.each([
    [
      'an export is repeated',
      [
        [span, other],
        [span, other],
      ],
      { 19: 1, 20: 1 },
    ],
    ['a span is resent in another batch', [[span, other], [span]], { 19: 1, 20: 1 }],
    ['an export has a span twice', [[span, other, span]], { 19: 1, 20: 1 }],
    ['a copy has its attributes in another order', [[span], [reordered]], { 19: 1 }],
    ['a span has two versions', [[span, changed]], { 19: 1 }],
    ['two versions of a span are resent', [[span, changed], [changed], [span]], { 19: 1 }],
    ['a span is sent by two services', [[span], [{ ...span, resource: createResource('cart') }]], { 19: 2 }],
  ])('count once each if %s', async (_, exports, counts) => {
    const [cluster, node] = await startWithExports(state, exports);
    expect(await countGroups(cluster, node, 'amount')).toEqual({ counts, counted: 'all' });
    // This count comes from rollups, which include the copies.
    const distinctCount = Object.values(counts).reduce((a, b) => a + b);
    expect(getBounds(await countGroups(cluster, node, 'service'))).toEqual([distinctCount, distinctCount]);
  });
});

test.each([states[0], states[2]])(
  'a directory without duplicate marks reports bounds, and gains its marks in the background (%s)',
  async (...state) => {
    const originals = listNumbers(30).map((trace) => [createSpan(trace, { amount: '19' })]);
    const [cluster, node] = await startWithExports(state, [...originals, originals.slice(3, 10).flat()]);
    const listMarkKeys = (): Uint8Array[] =>
      node.disk
        .entries('index')
        .map(([key]) => key)
        .filter((key) => Buffer.compare(key, duplicatesKey(getUint32(key, 0))) === 0);
    const markKeys = listMarkKeys();
    expect(markKeys.length).toBeGreaterThan(3);

    const poll = vi.spyOn(DuplicateMarker.prototype, 'poll').mockReturnValue();
    onTestFinished(() => poll.mockRestore());
    const deletions = markKeys.map((key) => ({ key: toByteKey(key), value: undefined }));
    await cluster.restart(node, {}, () => node.disk.keyValue('index').apply(deletions, true));
    for (const by of ['amount', 'service']) {
      const [atLeast, atMost] = getBounds(await countGroups(cluster, node, by));
      expect(atLeast).toBeLessThanOrEqual(30);
      expect(atMost).toBe(37);
    }

    poll.mockRestore();
    await cluster.runUntilDone(() => listMarkKeys().length >= markKeys.length);
    // The marks are now read from disk.
    await cluster.restart(node);
    expect(await countGroups(cluster, node, 'amount')).toEqual({ counts: { 19: 30 }, counted: 'all' });
    expect(getBounds(await countGroups(cluster, node, 'service'))).toEqual([30, 30]);
  },
);

test.each(states)('a copy or a later version counts once the first has expired (%s)', async (state, settings) => {
  const retention = { ageMs: 60_000, bytes: null };
  const cluster = await EngineCluster.launch([{ ...settings, retention }]);
  const [node] = cluster.nodes;
  const send = (trace: number, amount: string): Promise<void> => cluster.send(node, [createSpan(trace, { amount })]);
  await cluster.send(node, [createSpan(0, { amount: 'resent' }), createSpan(99, { amount: 'first' })]);
  for (const trace of listNumbers(10, 1)) await send(trace, 'old');
  await cluster.runFor(40_000);
  for (const amount of ['second', 'third'])
    await cluster.send(node, [createSpan(0, { amount: 'resent' }), createSpan(99, { amount })]);
  for (const trace of listNumbers(10, 11)) await send(trace, 'new');
  await cluster.runUntilDone(() => cluster.listStates(node)[16] === state);
  expect(await countGroups(cluster, node, 'amount')).toEqual({
    counts: { resent: 1, first: 1, old: 10, new: 10 },
    counted: 'all',
  });
  const { log } = cluster.getRaftNode(node).context;
  await cluster.runUntilDone(() => (log.base?.position.index ?? 0) > 3);
  const result = await countGroups(cluster, node, 'amount');
  expect(result).toMatchObject({ counts: { resent: 1, second: 1, new: 10 }, counted: 'all' });
  expect(result.counts).not.toHaveProperty('third');
});

test.each([
  ['is rejected if it loses the entry with the original of a stored copy', 'entries', [0], [0], { code: 'not-ready' }],
  ['is rejected if it loses the window with the original of a stored copy', 'windows', [0], [0], { code: 'not-ready' }],
  ['is rejected if a purge removes the original from its window', 'postings', [0], [0], { code: 'not-ready' }],
  ['succeeds if a purge removes only spans without copies', 'postings', [0], [1, 1], { count: 1 }],
  ['succeeds if it can still read the original', 'nothing', [0], [0], { count: 1 }],
  ['succeeds if the lost spans have no copies', 'entries', [0], [1, 1], { count: 1 }],
  ['is rejected if it loses copies that it may have counted', 'entries', [0, 0], [1], { code: 'not-ready' }],
])('a scan during which entries expire %s', async (_, lost, oldTraces, newTraces, expected) => {
  const retention = { ageMs: 60_000, bytes: null };
  const tuning: Partial<Limits> = { readDeadlineMs: 60_000 };
  const cluster = await EngineCluster.launch([{ retention, tuning }]);
  const [node] = cluster.nodes;
  const { platform, log, filteredLog } = cluster.getRaftNode(node).context;
  const send = async (traces: readonly number[]): Promise<void> => {
    for (const trace of traces) await cluster.send(node, [createSpan(trace, { amount: '19' })]);
  };
  await send(oldTraces);
  for (const trace of listNumbers(lost === 'windows' ? 8 * limits.indexExpiredWindows : 10, 10))
    await cluster.send(node, [createSpan(trace)]);
  await cluster.runFor(40_000);
  await send(newTraces);
  const read = filteredLog.read.bind(filteredLog);
  vi.spyOn(filteredLog, 'read').mockImplementation(async (index, ...rest) => {
    if (lost === 'entries' && index <= log.durableBase) throw new CorruptEntryError(index, 'record is missing');
    return read(index, ...rest);
  });
  const condition = { kind: 'attribute', key: 'amount', test: { kind: 'exists' } } as const;
  const outcome = node.runningStore.statistics.withRollupView('stale', async (view) => {
    await sleep(platform.clock, 45_000);
    let count = 0;
    await scanSpans({ condition, time: lastHour, isDistinct: true }, view, () => (count += 1));
    return { count };
  });
  const settled = outcome.catch((error: unknown) => error);
  if (lost === 'postings') {
    await cluster.runUntilDone(() => log.durableBase > 3);
    await cluster.deleteTraces(node, [createSpan(10).traceId]);
  }
  expect(await cluster.scheduler.complete(settled)).toMatchObject(expected);
  expect(log.durableBase).toBeGreaterThan(3);
});

test.each([
  ['bounds if a span may be a copy of an expired one', 0, { atLeast: 1, atMost: 2 }],
  ['an exact count if the expired spans have other start times', 1, 'all'],
])('a scan whose spans are marked only after others have expired reports %s', async (_, minutes, counted) => {
  const retention = { ageMs: 60_000, bytes: null };
  const tuning: Partial<Limits> = { readDeadlineMs: 60_000 };
  const cluster = await EngineCluster.launch([{ retention, tuning }]);
  const [node] = cluster.nodes;
  const span = createSpan(0, { amount: '19' });
  await cluster.send(node, [span]);
  await cluster.runFor(40_000);
  const poll = vi.spyOn(DuplicateMarker.prototype, 'poll').mockReturnValue();
  onTestFinished(() => poll.mockRestore());
  await cluster.send(node, [{ ...span, startTimeUnixNano: `${getStartNs(span) - BigInt(minutes) * nsPerMinute}` }]);
  // A restart discards the recent keys, which would still include the original.
  await cluster.restart(node, {});
  const { platform, log } = cluster.getRaftNode(node).context;
  const histogram = node.runningStore.statistics.withRollupView('stale', async (view) => {
    await sleep(platform.clock, 45_000);
    poll.mockRestore();
    const spans = { kind: 'attribute', key: 'amount', test: { kind: 'exists' } } as const;
    return computeSpanHistogram(view, { kind: 'some', spans }, minuteSteps);
  });
  expect(await cluster.scheduler.complete(histogram)).toMatchObject({ counted });
  expect(log.durableBase).toBeGreaterThan(0);
});

test('a node without tenants does not count the spans of another tenant whose service name is long', async () => {
  const cluster = await EngineCluster.launch([openNode]);
  const [node] = cluster.nodes;
  const spans = [{ ...createSpan(0), resource: createResource('s'.repeat(129)) }];
  for (const tenant of ['default', 'prod']) await cluster.send(node, spans, { tenant });
  const { statistics } = node.runningStore.getScopedReadApi({ services: null });
  const metric = SpanMetric.from(listBaseMetrics(parseTraceql('{} | count_over_time()'))[0] as BaseMetric);
  const stepNs = 60n * nsPerMinute;
  const grid = { afterNs: lastHour.fromNs, firstNs: lastHour.fromNs + stepNs, stepNs, count: 1 };
  const { result } = await cluster.scheduler.complete(
    statistics.withRollupView('stale', async (view) => ({ result: await metric?.readRollups(view, grid) })),
  );
  expect(result?.series.toTimeSeries(null)).toMatchObject([{ samples: [{ value: 1 }] }]);
});

test('counts of spans with unusual encodings agree with lookups in every storage state', async () => {
  const random = new SeededRandom(testSeed);
  const generator = new UnusualExports(random, epochMs - minuteMs, 40);
  const cluster = await EngineCluster.launch(states.map(([, settings]) => settings));
  const requests = listNumbers(isDeep ? 200 : 20).map(() => generator.next(random.pick([1, 10, 40])));
  const sent: RawSpans = new Map();
  for (const [position, request] of requests.entries()) {
    addRawSpans(sent, Buffer.from(request));
    for (const copy of [request, random.pick(requests.slice(0, position + 1))].slice(0, random.between(1, 2)))
      await cluster.scheduler.complete(random.pick(cluster.nodes).runningStore.write(copy));
    await cluster.runFor(limits.tickMs);
  }
  await cluster.settle();
  const spans: NaiveSpan[] = [];
  for (const traceId of sent.keys()) {
    const read = cluster.nodes[0].runningStore.read(Buffer.from(traceId, 'hex'), 'stale');
    const { trace } = await cluster.scheduler.complete(read);
    if (trace !== null) spans.push(...parseNaiveSpans(tracesToJson(trace)));
  }
  const recentSpans = spans.filter((span) => getStartNs(span) >= lastHour.fromNs && getStartNs(span) <= lastHour.toNs);
  expect(recentSpans.length).toBeGreaterThan(100);
  // No span has this attribute, so all matches are in `without`.
  const request = { key: { attribute: 'absent' }, steps: minuteSteps, limit: 1 };
  for (let run = 0; run < (isDeep ? 1_000 : 60); run += 1) {
    const condition = generateSpanCondition(random, random.pick(recentSpans), random.below(3));
    const query = { kind: 'some', spans: condition } as const;
    const expected = recentSpans.filter((span) => matchesSpanCondition(span, condition)).length;
    for (const { id, runningStore } of cluster.nodes) {
      const { result } = await cluster.scheduler.complete(groupSpans(runningStore, 'stale', request, query));
      const label = `${formatQuery({ traces: query, lastMs: null })} on ${id}`;
      expect([sumCounts(result.without?.calls ?? []), result.counted], label).toEqual([expected, 'all']);
    }
  }
});

test.each(states)("a small tenant's service map is exact beside a large tenant (%s)", async (state, settings) => {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  const [web, flask] = [createResource('web'), createResource('flask')];
  // The client spans have no peer address, so only their children identify the callee.
  const createCall = (trace: number, isFailed: boolean): NaiveSpan[] => {
    const span = { ...createSpan(trace), status: { code: isFailed ? 2 : 0 } };
    const server = { ...span, kind: 2, spanId: toSpanId(1e6 + trace), parentSpanId: toSpanId(trace), resource: flask };
    return [{ ...span, kind: 3, resource: web }, server];
  };
  for (const batch of listNumbers(14)) {
    const calls = listNumbers(3, 3 * batch).flatMap((trace) => createCall(trace, trace % 7 === 0));
    await cluster.send(node, calls, { tenant: 'small' });
    await cluster.send(
      node,
      listNumbers(100, 100 * batch).flatMap((trace) => createCall(trace, false)),
      { tenant: 'large' },
    );
    if (batch === 0) await cluster.send(node, calls, { tenant: 'small' });
  }
  await cluster.runUntilDone(() => cluster.listStates(node)[20] === state);
  const { statistics } = node.runningStore.getScopedReadApi({ services: null, tenants: new Set(['small']) });
  const { result } = await cluster.scheduler.complete(
    statistics.readServiceMap('stale', lastHour, { at: null, hops: 1 }),
  );
  expect(result.edges.map(({ calls, errors }) => ({ calls, errors }))).toEqual([{ calls: 42, errors: 6 }]);
  expect(result.sample.spans).toBe(result.sample.of);
});

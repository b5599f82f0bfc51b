/** Conditions on whole traces in aggregations and long searches: their time rule, their gaps and their cost. */
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { KiB, minuteMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { TraceMatcher } from '../../../src/query/filter/trace-matcher.ts';
import { scanMatchingSpans } from '../../../src/query/join/scan-matching-spans.ts';
import { TraceTable } from '../../../src/query/join/trace-table.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { SpanScan } from '../../../src/query/scan/span-scan.ts';
import { createStepsWithin } from '../../../src/query/time/time-steps.ts';
import { findLongestTraces } from '../../../src/query/search/longest-traces.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { groupSpans } from '../../../src/service/span-groups.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import type { PlainAttributes } from '../../support/json-logs.ts';
import { EngineCluster, packingNode } from './engine-cluster.ts';
import { createResource, createSpan, lastHour, listNumbers, toSpanId, toTraceId } from './plain-spans.ts';

const resources = { payment: createResource('payment'), ledger: createResource('ledger') };
const [booked, unbooked] = ['{service:payment} {service:ledger}', '{service:payment} !{service:ledger}'];
const longControl = { timeoutMs: minuteMs };

const createPayment = (trace: number, minute: number, values: PlainAttributes = {}): NaiveSpan => ({
  ...createSpan(trace, { cents: 100, currency: trace % 3 === 0 ? 'EUR' : 'USD', ...values }, minute),
  resource: resources.payment,
});
const createLedger = (trace: number, minute: number): NaiveSpan => ({
  ...createSpan(trace, { entry: `e${trace}` }, minute),
  spanId: toSpanId(1e6 + trace),
  resource: resources.ledger,
});
const toRange = (fromMinute: number, toMinute: number): TimeRangeNs => ({
  fromNs: lastHour.fromNs + BigInt(fromMinute) * nsPerMinute,
  toNs: lastHour.fromNs + BigInt(toMinute) * nsPerMinute - 1n,
});

/** Checks that an aggregation, the groups and the histogram agree, and returns their result. */
async function count({ scheduler, nodes: [{ runningStore: store }] }: EngineCluster, q: string, time: TimeRangeNs) {
  const [{ traces }, steps] = [parseQuery(q), createStepsWithin(time, minuteMs)];
  const measures = [parseMeasure('sum(cents)')];
  const { result, gaps } = await scheduler.complete(measureSpans(store, 'stale', { traces, time, measures }));
  const grouping = { key: { attribute: 'currency' }, steps, limit: 10 };
  const groups = await scheduler.complete(groupSpans(store, 'stale', grouping, traces));
  const histogram = await scheduler.complete(store.statistics.computeHistogram('stale', steps, traces));
  const currencies = Object.fromEntries(groups.result.groups.map(({ value, calls }) => [value, sumCounts(calls)]));
  const { spans, values } = result.total;
  expect([sumCounts(Object.values(currencies)), sumCounts(histogram.result.counts)]).toEqual([spans, spans]);
  expect(groups).toMatchObject({ gaps, result: { counted: 'all', summarisedFrom: null } });
  expect(histogram).toMatchObject({ gaps, result: { counted: 'all', searchedTo: null, stepMs: minuteMs } });
  expect(result).toMatchObject({ counted: 'all', isComplete: gaps.length === 0 });
  return { spans, cents: values[0], currencies, gaps };
}

afterEach(() => void vi.restoreAllMocks());

describe('with 60 payments per minute, of which all but one in 500 are booked ten minutes later', () => {
  const unbookedTraces = [1_999, 1_499, 999, 499];
  let cluster: EngineCluster;

  beforeAll(async () => {
    cluster = await EngineCluster.launch([packingNode]);
    const listTraces = (minute: number): number[] => (minute >= 0 && minute < 40 ? listNumbers(60, 60 * minute) : []);
    for (const minute of listNumbers(50))
      await cluster.send(cluster.nodes[0], [
        ...listTraces(minute).map((trace) => createPayment(trace, minute)),
        ...listTraces(minute - 10).flatMap((trace) =>
          unbookedTraces.includes(trace) ? [] : createLedger(trace, minute),
        ),
      ]);
    await cluster.settle();
  });

  test.each([
    [booked, 0, 1, 6_000],
    [booked, 0, 20, 119_800],
    [unbooked, 0, 20, 200],
    [booked, 20, 40, 119_800],
    [booked, 0, 40, 239_600],
    ['{service:payment} trace>5m', 0, 20, 119_800],
  ])('the time range of %s selects only the payments (minutes %i to %i)', async (q, from, to, cents) => {
    expect(await count(cluster, q, toRange(from, to))).toMatchObject({ cents, gaps: [] });
  });

  test('groups count all matching traces, not a sample', async () => {
    const { currencies } = await count(cluster, '{service:payment} !{service:refund}', toRange(0, 10));
    expect(currencies).toEqual({ EUR: 200, USD: 400 });
  });

  test('a join reads no trace that it can decide from columns', async () => {
    const evaluate = vi.spyOn(TraceMatcher.prototype, 'evaluate');
    expect(await count(cluster, booked, lastHour)).toMatchObject({ spans: 2_396 });
    expect(evaluate).not.toHaveBeenCalled();
  });

  test('a join of few candidates scans no window outside its time range', async () => {
    const findCandidates = vi.spyOn(SpanScan.prototype, 'findCandidates');
    expect(await count(cluster, unbooked, toRange(8, 9))).toMatchObject({ spans: 1 });
    expect(new Set(findCandidates.mock.calls.map(([{ first }]) => first)).size).toBeLessThanOrEqual(2);
  });

  test('a rare group supplies the candidates, even if it is outside the time range', async () => {
    const add = vi.spyOn(TraceTable.prototype, 'add');
    expect(await count(cluster, '{service:payment} {entry=e2399}', toRange(0, 40))).toMatchObject({ spans: 1 });
    expect(Math.max(...add.mock.contexts.map((table) => (table as TraceTable).size))).toBeLessThan(2_400);
  });

  test.each([
    ['is partitioned if its candidates exceed the memory', 128 * KiB, { spanCount: 2_396, searchedToNs: null }],
    ['is rejected if it needs too many partitions', 4 * KiB, { code: 'bad-request', limit: 'queryPartitionsMax' }],
  ])('a long join %s', async (_, bytes, expected) => {
    const outcome = cluster.nodes[0].runningStore.runLong(longControl, ({ searches }) =>
      searches.withSearchView(Infinity, 'stale', async (view) => {
        let spanCount = 0;
        const [request, memory] = [{ ...parseQuery(booked), time: lastHour }, new MemoryBudget(bytes).open()];
        const end = await scanMatchingSpans(request, { ...view, memory }, { addSpan: () => (spanCount += 1) });
        return { ...end, spanCount };
      }),
    );
    expect(await cluster.scheduler.complete(outcome.catch((error: unknown) => error))).toMatchObject(expected);
  });

  const readPage = (q: string, limit: number, after: string | null = null, time = lastHour) =>
    cluster.scheduler.complete(
      cluster.nodes[0].runningStore.runLong(longControl, ({ searches }) =>
        searches.readPage({ query: parseQuery(q), time, limit, after, timeBudgetMs: 0 }, 'stale'),
      ),
    );

  test('a long search lists rare matches without reading most candidates', async () => {
    const evaluate = vi.spyOn(TraceMatcher.prototype, 'evaluate');
    const first = await readPage(unbooked, 2);
    const second = await readPage(unbooked, 100, first.end.next);
    expect([...first.traces, ...second.traces].map(({ traceId }) => traceId)).toEqual(unbookedTraces.map(toTraceId));
    expect(second.end).toMatchObject({ next: null, isTruncated: false });
    expect(evaluate.mock.calls.length).toBeLessThan(800);
  });

  test('a short search lists rare matches without reading most candidates', async () => {
    const evaluate = vi.spyOn(TraceMatcher.prototype, 'evaluate');
    const request = { query: parseQuery(unbooked), time: lastHour, limit: 50, after: null, timeBudgetMs: minuteMs };
    const page = await cluster.scheduler.complete(cluster.nodes[0].runningStore.searches.readPage(request, 'stale'));
    expect(page.traces.map(({ traceId }) => traceId)).toEqual(unbookedTraces.map(toTraceId));
    expect(evaluate.mock.calls.length).toBeLessThan(400);
  });

  test.each(['<0s', 'service:payment >2s <=2s', '{service:payment} trace<0s', '{<0s} or {service:ledger <1s >1s}'])(
    'a search for %s ends without a scan',
    async (q) => {
      const findCandidates = vi.spyOn(SpanScan.prototype, 'findCandidates');
      expect(await readPage(q, 10)).toMatchObject({ traces: [], end: { next: null, isTruncated: false } });
      expect(findCandidates).not.toHaveBeenCalled();
    },
  );

  test.each([
    ['service:payment', 3, [0, 1, 2], 3],
    [unbooked, 3, [1_499, 999, 499], 30],
  ])('the longest traces for %s are ranked by columns', async (q, limit, expected, maxReads) => {
    const evaluate = vi.spyOn(TraceMatcher.prototype, 'evaluate');
    const { traces } = await cluster.scheduler.complete(
      cluster.nodes[0].runningStore.searches.withSearchView(minuteMs, 'stale', (view) =>
        findLongestTraces({ traces: parseQuery(q).traces, time: lastHour, limit }, view),
      ),
    );
    // All durations are equal, so the lowest trace IDs win.
    expect(new Set(traces.map(({ traceId }) => traceId))).toEqual(new Set(expected.map(toTraceId)));
    expect(evaluate.mock.calls.length).toBeLessThanOrEqual(maxReads + 4);
  });

  test('a long search for frequent matches starts no join', async () => {
    const add = vi.spyOn(TraceTable.prototype, 'add');
    expect((await readPage('{service:payment} !{service:refund}', 400)).traces).toHaveLength(400);
    expect(add).not.toHaveBeenCalled();
  });

  test('a long search requires all positive groups to start in its time range', async () => {
    const { traces } = await readPage(booked, 1_000, null, toRange(0, 11));
    expect(traces.map(({ traceId }) => traceId)).toEqual(listNumbers(60).toReversed().map(toTraceId));
  });
});

describe.each([
  ['an expired index window', 10],
  ['an expiry marker', 8 * limits.indexExpiredWindows],
])('if the ledger span of a payment is known only from %s', (_, fillerCount) => {
  const time = toRange(62, 63);
  let cluster: EngineCluster;

  beforeAll(async () => {
    cluster = await EngineCluster.launch([{ retention: { ageMs: minuteMs, bytes: null } }]);
    const [node] = cluster.nodes;
    await cluster.send(node, [createLedger(0, 60)]);
    for (const trace of listNumbers(fillerCount, 5_000)) await cluster.send(node, [createSpan(trace)]);
    await cluster.runFor(40_000);
    const payments = listNumbers(1_100).map((trace) => createPayment(trace, 62, { number: trace }));
    await cluster.send(node, [...payments, createLedger(1, 62)]);
    const { log } = cluster.getRaftNode(node).context;
    await cluster.runUntilDone(() => (log.base?.position.index ?? 0) > fillerCount - 5);
    await cluster.runFor(5_000);
    expect(log.base?.timeMs).toBeLessThan(Number(time.fromNs / nsPerMs));
    expect(cluster.getRaftNode(node).requireGroup().index.first > 3).toBe(fillerCount > 10);
  });

  test.each([
    ['{number<3} !{service:ledger}', 1, 'expired'],
    ['{number<3} {service:ledger}', 1, 'expired'],
    [unbooked, 1_098, 'expired'],
    [booked, 1, 'expired'],
    ['{service:payment} trace<1s', 1_099, 'expired'],
    ['{number>0} !{service:ledger}', 1_098, 'no'],
    ['{service:payment} {cents=100}', 1_100, 'no'],
    ['{number<3} !{number=0}', 2, 'no'],
  ])('%s counts %i spans, with %s gap', async (q, spans, kind) => {
    expect(await count(cluster, q, time)).toMatchObject({ spans, gaps: kind === 'no' ? [] : [{ kind }] });
  });
});

test('a long join reports a trace whose rare span expired hours before its measured span', async () => {
  const cluster = await EngineCluster.launch([{ retention: { ageMs: minuteMs, bytes: null } }]);
  const [node] = cluster.nodes;
  await cluster.send(node, [createLedger(0, 60)]);
  for (const trace of listNumbers(10, 5_000)) await cluster.send(node, [createSpan(trace)]);
  await cluster.runFor(40_000);
  await cluster.send(node, [...listNumbers(1_100).map((trace) => createPayment(trace, 200)), createLedger(1, 200)]);
  await cluster.runUntilDone(() => (cluster.getRaftNode(node).context.log.base?.position.index ?? 0) > 5);
  const request = { ...parseQuery(booked), time: toRange(200, 201), measures: [parseMeasure('count')] };
  const response = node.runningStore.runLong(longControl, (reads) => measureSpans(reads, 'stale', request));
  expect(await cluster.scheduler.complete(response)).toMatchObject({
    result: { total: { spans: 1 } },
    gaps: [{ kind: 'expired' }],
  });
});

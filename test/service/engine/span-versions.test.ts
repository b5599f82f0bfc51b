/** Of the versions of a span, aggregations count the first finished one, wherever each of them is stored. */
import { expect, test } from 'vitest';
import { parseMeasure } from '../../../src/common/measures.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { type BaseMetric, listBaseMetrics, measureTraces } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { type PlainAttributes, toKeyValues } from '../../support/json-logs.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { EngineCluster, openNode, packingNode } from './engine-cluster.ts';
import { createResource, createSpan, lastHour, listNumbers } from './plain-spans.ts';

interface Version {
  readonly values?: PlainAttributes;
  readonly fields?: Partial<NaiveSpan>;
  /** Added to a whole microsecond. */
  readonly startNs?: bigint;
}

const unfinished = (values: PlainAttributes): Version => ({ values, fields: { endTimeUnixNano: '0' } });
const failed = { status: { code: 2 } };

/** Each service sends the versions of one span. Then come the sum of its successful payments by zone, and their count. */
const cases: Readonly<Record<string, readonly [versions: Version[], sums: object, count: number, isDisputed?: true]>> =
  {
    imported: [[{}, { startNs: 0n, values: { cents: '10', zone: 'us' } }], { eu: 10 }, 1],
    completed: [[unfinished({ cents: 3, zone: 'us' }), unfinished({ cents: 4 }), {}], { eu: 10 }, 1],
    overtaken: [[{}, unfinished({ cents: 3 })], { eu: 10 }, 1],
    failing: [[unfinished({}), { fields: failed }], {}, 0],
    running: [[unfinished({ cents: 3 }), unfinished({ cents: 4 })], { eu: 3 }, 1],
    retried: [[{}, { values: { retries: 2 } }, {}], { eu: 10 }, 1],
    disputed: [[{}, { values: { cents: 11 } }], { eu: 10 }, 1, true],
    unpriced: [[{}, { values: { cents: 'free' } }], { eu: 10 }, 1, true],
    overruled: [[{ fields: failed }, { values: { cents: 11 } }], {}, 0, true],
    // Zipkin gives the client and the server side of a call the same ID.
    shared: [[{ fields: { kind: 3 } }, { fields: { kind: 2 } }], { eu: 20 }, 2],
    later: [[{}, { startNs: 1_000n }], { eu: 20 }, 2],
  };

function createVersion(service: string, { values, fields, startNs = 123n }: Version): NaiveSpan {
  const span = createSpan(Object.keys(cases).indexOf(service));
  const wholeNs = (BigInt(span.startTimeUnixNano ?? 0) / 1_000n) * 1_000n;
  return {
    ...span,
    resource: createResource(service),
    attributes: toKeyValues({ cents: 10, zone: 'eu', ...values }),
    startTimeUnixNano: String(wholeNs + startNs),
    endTimeUnixNano: String(wholeNs + 5_000n),
    status: {},
    ...fields,
  };
}

/** The first versions of all spans, then the second ones, and so on. */
const rounds = listNumbers(3).map((round) =>
  Object.entries(cases).flatMap(([service, [versions]]) =>
    versions.slice(round, round + 1).map((version) => createVersion(service, version)),
  ),
);

async function checkCases(cluster: EngineCluster, { runningStore }: ClusterNode): Promise<void> {
  const measure = (query: string, name: string, options: object) => {
    const request = { traces: parseQuery(query).traces, time: lastHour, measures: [parseMeasure(name)], ...options };
    return cluster.scheduler.complete(measureSpans(runningStore, 'stale', request));
  };
  for (const [service, [, sums, count, isDisputed = false]] of Object.entries(cases)) {
    const query = `service:${service} -error`;
    const gaps = isDisputed ? [{ kind: 'disputed', trace: createVersion(service, {}).traceId }] : [];
    for (const [text, key] of [
      [query, 'zone'],
      [`{${query}} {root}`, 'zone'],
      [query, 'root.zone'],
    ] as const) {
      const { result, gaps: actualGaps } = await measure(text, 'sum(cents)', { by: [key], limit: 9 });
      const actual = Object.fromEntries(result.groups.map((group) => [group.key[0], group.values[0]]));
      expect([actual, actualGaps, result.isComplete], `${text} by ${key}`).toEqual([sums, gaps, !isDisputed]);
    }
    for (const prefersRollups of [false, true])
      expect((await measure(query, 'count', { prefersRollups })).result, query).toMatchObject({
        total: { values: [count] },
        counted: 'all',
        isComplete: true,
      });
  }
}

test.each([
  ['one block', [rounds.flat()]],
  ['different windows', rounds],
])('versions in %s count once in open blocks, in a run index, and after a restart', async (_, exports) => {
  const tuning = { indexFlushEntries: 3, recentSpanKeysMin: 4 };
  const cluster = await EngineCluster.launch([
    openNode,
    { ...packingNode, tuning: { ...packingNode.tuning, ...tuning } },
  ]);
  const [open, packed] = cluster.nodes;
  for (const [round, spans] of exports.entries()) {
    await cluster.send(open, spans);
    for (const n of listNumbers(12, 1e6 * (round + 1))) await cluster.send(open, [createSpan(n, {}, -100)]);
    await cluster.settle();
  }
  await cluster.runUntilDone(() => packed.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  expect(packed.runningStore.cluster.runIndexTotals.bytes).toBeGreaterThan(0);
  for (const node of [open, packed]) await checkCases(cluster, node);
  await cluster.restart(packed, {});
  await checkCases(cluster, packed);
});

test.each([0, 1])('versions in the local log follow the first %i rounds in the Raft log', async (raftRounds) => {
  const cluster = await EngineCluster.launch([openNode, openNode, openNode], 'ap');
  const [survivor, ...others] = cluster.nodes;
  for (const spans of rounds.slice(0, raftRounds)) await cluster.send(survivor, spans);
  await cluster.settle();
  for (const node of others) node.crash();
  await cluster.runFor(3_000);
  for (const spans of rounds.slice(raftRounds)) await cluster.send(survivor, spans);
  expect(survivor.runningStore.cluster.unreplicated.blocks).toBeGreaterThan(0);
  await checkCases(cluster, survivor);
  await cluster.start(...others);
  await cluster.settle();
  await checkCases(cluster, survivor);
});

test('a TraceQL relation connects spans that have several versions, and its metric counts each once', async () => {
  const cluster = await EngineCluster.launch([openNode]);
  const [node] = cluster.nodes;
  const parent = createVersion('completed', {});
  const spans = [parent, { ...parent, spanId: 'c'.repeat(16), parentSpanId: parent.spanId as string }];
  await cluster.send(
    node,
    spans.map((span) => ({ ...span, endTimeUnixNano: '0' })),
  );
  await cluster.send(node, spans);
  await cluster.settle();
  const grid = { firstNs: lastHour.toNs, stepNs: lastHour.toNs - lastHour.fromNs, count: 1, afterNs: lastHour.fromNs };
  const { searches } = node.runningStore.getScopedReadApi({ services: null });
  for (const selector of ['{} > {}', '{} < {}', '{ nestedSetParent > 0 }']) {
    const [base] = listBaseMetrics(parseTraceql(`${selector} | sum_over_time(span.cents)`));
    const response = searches.withSearchView(60_000, 'stale', (view) => measureTraces(base as BaseMetric, grid, view));
    const { series } = await cluster.scheduler.complete(response);
    expect(series.toTimeSeries(null), selector).toMatchObject([{ samples: [{ value: 10 }] }]);
  }
});

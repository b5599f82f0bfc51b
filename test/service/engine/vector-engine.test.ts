/** What the vector engine must not do: scan twice, create an object per group, assemble spans, or survive its traps. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseMeasure } from '../../../src/common/measures.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { GroupTable } from '../../../src/query/vector/group-table.ts';
import { Kernel } from '../../../src/query/vector/kernel.ts';
import { PackPart } from '../../../src/query/vector/pack-part.ts';
import { PartClasses } from '../../../src/query/vector/part-classes.ts';
import { RunPart } from '../../../src/query/vector/run-part.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { type PlainAttributes, toKeyValues } from '../../support/json-logs.ts';
import { encodeJsonExport, EngineCluster, packingNode } from './engine-cluster.ts';
import { createResource, createSpan, lastHour, listNumbers, toSpanId, toTraceId } from './plain-spans.ts';

/** Each element of `exports` becomes one entry. All of them end up in runs. */
async function launch(exports: readonly NaiveSpan[][], records: readonly (readonly [number, PlainAttributes])[] = []) {
  const cluster = await EngineCluster.launch([{ ...packingNode, columnCacheBytes: 0 }]);
  const [node] = cluster.nodes;
  for (const spans of exports) await cluster.send(node, spans);
  for (const [span, values] of records) {
    const ids = { traceId: toTraceId(span), spanId: toSpanId(span) };
    const record = { ...ids, timeUnixNano: String(lastHour.toNs), eventName: 'paid', attributes: toKeyValues(values) };
    const body = encodeJsonExport({ resourceLogs: [{ scopeLogs: [{ logRecords: [record] }] }] }, 'logs');
    await cluster.scheduler.complete(Promise.resolve(node.runningStore.writeLogs?.(body)));
  }
  for (const span of listNumbers(12, 1e6)) await cluster.send(node, [createSpan(span, {}, -100)]);
  await cluster.runFor(30_000);
  await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  onTestFinished(() => void vi.restoreAllMocks());
  const measure = async (query: string, measures: string[], by: string[] = [], stepMs: number | null = null) => {
    const request = {
      traces: parseQuery(query).traces,
      time: lastHour,
      measures: measures.map(parseMeasure),
      by,
      stepMs,
    };
    const response = node.runningStore.runLong({ timeoutMs: 600_000 }, (reads) =>
      measureSpans(reads, 'stale', request),
    );
    return (await cluster.scheduler.complete(response)).result;
  };
  return { cluster, node, measure, scannedSpans: cluster.getSegments(node).scannedSpans };
}

/** Span n pays n + 1 cents. */
const createPayments = (
  count: number,
  perExport: number,
  getCustomer = (n: number) => `customer-${n}`,
): NaiveSpan[][] =>
  listNumbers(count / perExport).map((entry) =>
    listNumbers(perExport, entry * perExport).map((n) => createSpan(n, { cents: n + 1, customer: getCustomer(n) })),
  );

test('the top of 200,000 customers takes one scan, and fewer than 1,000 objects for groups and values', async () => {
  const { measure, scannedSpans } = await launch(createPayments(200_000, 5_000));
  const scans = vi.spyOn(StatisticsService.prototype, 'tabulateSpans');
  const objects = [
    vi.spyOn(GroupTable.prototype, 'readTally'),
    vi.spyOn(GroupTable.prototype, 'readKeyValues'),
    vi.spyOn(GroupTable.prototype, 'addRow'),
  ];
  let resolvedCount = 0;
  const { resolve } = Object.getOwnPropertyDescriptors(PartClasses.prototype);
  vi.spyOn(PartClasses.prototype, 'resolve').mockImplementation(function (
    this: PartClasses<unknown>,
    results,
    evaluate,
    pending,
  ) {
    const count: typeof evaluate = (...args) => {
      resolvedCount += 1;
      return evaluate(...args);
    };
    return (resolve.value as PartClasses<unknown>['resolve']).call(this, results, count, pending);
  });
  const result = await measure('service:shop', ['sum(cents)'], ['customer']);
  expect(result).toMatchObject({ groupCount: 200_000, isComplete: true, total: { values: [100_000 * 200_001] } });
  expect(result.groups[0]).toMatchObject({ key: ['customer-199999'], values: [200_000] });
  expect(scans).toHaveBeenCalledOnce();
  expect(scannedSpans).toEqual({ columns: 200_000, whole: 0 });
  expect(objects.reduce((sum, { mock }) => sum + mock.calls.length, resolvedCount)).toBeLessThan(1_000);
}, 120_000);

/** Decodes a section that is empty. */
function trap(this: { readonly kernel: Kernel }): never {
  this.kernel.op.openClasses(0, 0);
  throw new Error('the operator did not trap');
}

test('after a trap in a run index, its kernel is discarded and the packs give the result', async () => {
  const { measure } = await launch(createPayments(400, 10));
  const trapped: Kernel[] = [];
  const runReads = vi.spyOn(RunPart.prototype, 'readDurations').mockImplementationOnce(function (this: RunPart) {
    trapped.push(this.kernel);
    return trap.call(this);
  });
  const acquire = vi.spyOn(Kernel, 'acquire');
  const packReads = vi.spyOn(PackPart.prototype, 'readDurations');
  const result = await measure('service:shop', ['sum(cents)', 'max']);
  expect(result).toMatchObject({ isComplete: true, total: { spans: 400, values: [200 * 401, 1_000] } });
  expect([runReads.mock.calls.length > 1, packReads.mock.calls.length > 0]).toEqual([true, true]);
  const trapOrder = runReads.mock.invocationCallOrder[0] as number;
  const later = acquire.mock.results.filter(
    (_, call) => (acquire.mock.invocationCallOrder[call] as number) > trapOrder,
  );
  expect(later.length).toBeGreaterThan(0);
  expect(later.map(({ value }) => value === trapped[0])).not.toContain(true);
});

test('a second trap fails the query with a clear error, and the next query works', async () => {
  const { node, measure } = await launch(createPayments(40, 10));
  const traps = [RunPart, PackPart].map(({ prototype }) =>
    vi.spyOn(prototype, 'readDurations').mockImplementation(trap),
  );
  await expect(measure('service:shop', ['max'])).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('quorate verify') as unknown,
  });
  for (const spy of traps) spy.mockRestore();
  expect((await measure('service:shop', ['max'])).total).toMatchObject({ spans: 40, values: [1_000] });
  expect(node.failure).toBeNull();
});

test.each([
  { outcome: 'succeeds', failingMethod: null },
  { outcome: 'fails in its scan', failingMethod: 'addAccumulators' },
  { outcome: 'fails in its ranking', failingMethod: 'readKeyValues' },
] as const)('no kernel keeps a value after a query $outcome', async ({ failingMethod }) => {
  const { measure } = await launch(createPayments(400, 10, (n) => `secret-${n}`));
  const acquire = vi.spyOn(Kernel, 'acquire');
  if (failingMethod !== null)
    vi.spyOn(GroupTable.prototype, failingMethod).mockImplementation(() => {
      throw new Error('planted');
    });
  const [{ status }] = await Promise.allSettled([
    measure('service:shop', ['sum(cents)', 'distinct(customer)'], ['customer'], minuteMs),
  ]);
  expect(status).toBe(failingMethod === null ? 'fulfilled' : 'rejected');
  const kernels = new Set(acquire.mock.results.map(({ value }) => value as Kernel));
  expect(kernels.size).toBeGreaterThan(1);
  await vi.waitFor(() => expect([...kernels].filter(({ bytes }) => bytes.includes('secret-')).length).toBe(0));
});

test.each([
  { name: 'repeats', values: { customer: 'customer-7' }, groups: 400, whole: 0 },
  { name: 'lacks', values: { note: 'late' }, groups: 400, whole: 0 },
  { name: 'adds to', values: { customer: 'another' }, groups: 401, whole: 1 },
])('if a log record $name the value of a span, $whole spans are assembled', async ({ values, groups, whole }) => {
  const { measure, scannedSpans } = await launch(createPayments(400, 10), [[7, values]]);
  const result = await measure('service:shop', ['distinct(customer)']);
  expect(result.total).toMatchObject({ spans: 400, values: [groups] });
  // The record itself is assembled too.
  expect(scannedSpans.whole).toBe(2 * whole);
});

test('a key of the root span is read from columns', async () => {
  const gateway = createResource('gateway');
  const createRoot = (trace: number, channel: string, span = 1_000 + trace): NaiveSpan => ({
    ...createSpan(trace, { channel }),
    spanId: toSpanId(span),
    resource: gateway,
  });
  const exports = createPayments(400, 10).map((spans, entry) => [
    ...listNumbers(10, 10 * entry).map((trace) => createRoot(trace, trace % 4 === 0 ? 'web' : 'app')),
    ...spans.map((span, n) => ({ ...span, parentSpanId: toSpanId(1_000 + 10 * entry + n) })),
  ]);
  const { measure, scannedSpans } = await launch(exports);
  const result = await measure('service:shop', ['count'], ['root.channel']);
  expect(result.groups.map(({ key, spans }) => [key, spans])).toEqual([
    [['app'], 300],
    [['web'], 100],
  ]);
  expect(scannedSpans.whole).toBe(0);
});

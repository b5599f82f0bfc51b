/** Tabular exports, and reports on the amounts of events, read columns instead of whole spans, with the same results. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import type { TableFormat } from '../../../src/common/export-stream.ts';
import { limits } from '../../../src/common/limits.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { describeColumn, selectKeyColumns } from '../../../src/query/export/column-reader.ts';
import { createRowEncoding } from '../../../src/query/export/row-encoding.ts';
import { readSpanPage, type SpanEncoding, type SpanPage } from '../../../src/query/export/span-page.ts';
import { TableEncoder } from '../../../src/query/export/table-encoder.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { MeasureSink } from '../../../src/query/measure/measure-sink.ts';
import { allTime, type TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { overrideLimit } from '../../api/query/aggregate-client.ts';
import { isDeep } from '../../support/depth.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { EngineCluster, packingNode } from './engine-cluster.ts';
import { createSpan, lastHour } from './plain-spans.ts';
import { nowNs, RandomWorkload, tenantNames } from './random-workload.ts';
import { createVariedSpans, variedColumns } from './varied-spans.ts';

interface ExportRequest {
  readonly query: string;
  readonly columns: readonly string[];
  /** Whether the attributes among the columns are amounts. */
  readonly hasAmounts?: boolean;
  readonly format?: TableFormat;
  readonly timeZone?: string;
  readonly time?: TimeRangeNs;
  readonly access?: ReadAccess;
}

type Source = 'columns' | 'whole spans';

const seedCount = Number(process.env['ENGINE_SEEDS'] ?? (isDeep ? 4 : 1));
const seeds = Array.from({ length: seedCount }, (_, run) => 1_000 * testSeed + run);

const defaultColumns = ['start', 'service', 'operation', 'duration_ms', 'failed', 'span_id', 'trace_id'];
const otherColumns = [
  ...['end', 'duration', 'parent_span_id', 'kind', 'status_message', 'to', 'version', 'quorate.tenant', 'absent'],
  ...['trace', 'root', 'spanId', 'parentSpanId', 'model', 'zone', 'exception.type', 'root.user', 'root.operation'],
];
const queries = [
  ...['', 'service:cart', 'error', 'root', 'currency=EUR', '-currency=EUR', 'currency!=EUR amount>0', 'user=ada'],
  ...['item.cents>5', 'event.name=item', 'currency=USD or >1ms', '-(user=7 kind:server)', 'text:EUR amount=*'],
  ...['text:declined or currency=EUR', '-amount=1 -text:declined', '{service:cart amount>0} {error}'],
];

function toRefusal(error: unknown): string {
  if (error instanceof QuorateError && error.code === 'bad-request') return error.message;
  throw error;
}

function withoutColumns(encoding: SpanEncoding): SpanEncoding {
  Object.assign(encoding.roots?.observer ?? {}, { createColumnSink: undefined });
  return { ...encoding, createColumnSink: undefined };
}

async function launch() {
  const cluster = await EngineCluster.launch([{ ...packingNode, crashesWorkers: true }]);
  const [node] = cluster.nodes;

  async function waitUntilIndexed(): Promise<void> {
    await cluster.settle();
    // An idle node also indexes the packs that do not fill a run.
    await cluster.runFor(20_000);
    await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  }

  async function exportSpans(request: ExportRequest, source: Source = 'columns') {
    const { query, columns, format = 'csv', timeZone = 'UTC', time = allTime, access = { services: null } } = request;
    const { searches } = node.runningStore.getScopedReadApi(access);
    const tableColumns = columns
      .map(describeColumn)
      .map((column) =>
        request.hasAmounts === true && column.kind === 'value'
          ? { name: column.name, kind: 'amount' as const }
          : column,
      );
    const encoder = new TableEncoder(tableColumns, format, timeZone);
    const pages: SpanPage[] = [];
    do {
      const after = pages.at(-1)?.cutOff?.lastKey ?? null;
      const encoding = createRowEncoding(parseQuery(query).traces, encoder);
      const pageRequest = { time, after, encoding: source === 'columns' ? encoding : withoutColumns(encoding) };
      const page = searches.withSearchView(limits.searchStreamMs, 'stale', (view) => readSpanPage(view, pageRequest));
      pages.push(await cluster.scheduler.complete(page));
    } while (pages.at(-1)?.cutOff !== null);
    const pieces = pages.flatMap((page) => [...page.pieces]);
    return {
      lines: pieces.flatMap(({ content }) => content.toString().split(/\r?\n/).slice(0, -1)),
      rows: pieces.reduce((sum, { rows }) => sum + rows, 0),
      notes: pieces.flatMap(({ notes }) => notes),
      warnings: [...new Set(pages.flatMap(({ warnings }) => warnings))],
      filledColumns: selectKeyColumns(columns).filter((name) => pages.some((page) => page.filledColumns?.has(name))),
      gaps: pages.flatMap(({ gaps }) => gaps),
    };
  }

  async function measure(query: string, by: readonly string[], names: readonly string[], source: Source = 'columns') {
    const spy =
      source === 'columns' ? null : vi.spyOn(MeasureSink.prototype, 'columns', 'get').mockReturnValue(undefined);
    const request = {
      traces: parseQuery(query).traces,
      time: { fromNs: 0n, toNs: nowNs },
      stepMs: null,
      by,
      limit: 100,
      measures: [...names, 'count', 'errors', 'traces'].map(parseMeasure),
    };
    const response = measureSpans(node.runningStore.getScopedReadApi({ services: null }), 'stale', request);
    return (await cluster.scheduler.complete(response).finally(() => spy?.mockRestore())).result;
  }

  /** Counts the reads of packs that belong to a run, and the spans that are assembled from any segment. */
  function watchPacks(): () => { readonly openedPacks: number; readonly wholeSpans: number } {
    const { packs, segments } = cluster.getRaftNode(node).context;
    const readRecord = vi.spyOn(packs.packStore, 'readRecord');
    const wholeBefore = segments.scannedSpans.whole;
    onTestFinished(() => readRecord.mockRestore());
    return () => ({
      openedPacks: readRecord.mock.calls.filter(([{ first }]) => packs.runs.list(first, first).length > 0).length,
      wholeSpans: segments.scannedSpans.whole - wholeBefore,
    });
  }

  return { cluster, node, waitUntilIndexed, exportSpans, measure, watchPacks };
}

test('exports and reports on varied spans open no indexed pack, and assemble no whole span', async () => {
  const { cluster, node, waitUntilIndexed, exportSpans, measure, watchPacks } = await launch();
  const random = new SeededRandom(testSeed);
  // A join reads its traces whole if they are few.
  for (let batch = 0; batch < 20; batch += 1) await cluster.send(node, createVariedSpans(random, 18));
  await waitUntilIndexed();
  // A restart empties the caches of columns.
  await cluster.restart(node);
  await cluster.settle();
  // These are in no run.
  await cluster.send(node, createVariedSpans(random, 8));
  const { runs } = cluster.getRaftNode(node).context.packs;
  expect(runs.list(0, Infinity).length).toBeGreaterThan(2);
  const getCounts = watchPacks();
  const everyColumn = [...defaultColumns, 'end', 'parent_span_id', ...variedColumns];

  expect((await exportSpans({ query: '', columns: defaultColumns })).rows).toBe(368);
  for (const format of ['csv', 'xlsx'] as const)
    for (const query of ['service:cart', 'currency=EUR', '-currency=EUR'])
      expect((await exportSpans({ query, columns: everyColumn, format })).rows).toBeGreaterThan(30);
  expect((await exportSpans({ query: '', columns: ['root.operation', 'amount'] })).rows).toBeGreaterThan(368);
  const report = await measure('currency!=USD', ['currency', 'event.name'], ['sum(amount)']);
  expect(report.groups.length).toBeGreaterThan(1);
  expect((await measure('currency!=USD', ['service'], ['sum(item.cents)'])).groups.length).toBeGreaterThan(1);
  overrideLimit('exportPageBytes', 4_000);
  expect((await exportSpans({ query: '', columns: defaultColumns })).rows).toBe(368);
  expect(getCounts()).toEqual({ openedPacks: 0, wholeSpans: 0 });

  await exportSpans({ query: 'error', columns: defaultColumns }, 'whole spans');
  expect(getCounts().openedPacks).toBeGreaterThan(0);
});

test('the attributes of an event stay together, although a run index stores each key separately', async () => {
  const { cluster, node, waitUntilIndexed, exportSpans } = await launch();
  const events = [
    { amount: 1 },
    { currency: 'USD' },
    { currency: 'EUR', amount: 20 },
    {},
    { amount: 300, user: 'ada' },
  ];
  const basket = { ...createSpan(0), events: events.map((values) => ({ attributes: toKeyValues(values) })) };
  // Only the rest of this span shows whether its amount meets a condition on the name of its event.
  const named = (number: number, values: Record<string, number>) => ({
    ...createSpan(number, { 'event.name': 'click', fee: number }),
    events: [{ name: 'refund', attributes: toKeyValues(values) }],
  });
  await cluster.send(node, [basket, named(1, {}), named(2, { unrelated: 1 })]);
  for (let trace = 10; trace < 30; trace += 1) await cluster.send(node, [createSpan(trace, {}, -100)]);
  await waitUntilIndexed();

  const request = { query: 'amount>0 or currency=USD', columns: ['currency', 'amount', 'user'], time: lastHour };
  expect((await exportSpans(request)).lines).toEqual([',1,', 'USD,,', 'EUR,20,', ',300,ada']);
  expect((await exportSpans({ query: 'event.name=refund', columns: ['fee'] })).lines).toEqual(['1', '']);
});

test('a spreadsheet cuts off a value only if it exceeds a cell', async () => {
  const { cluster, node, exportSpans } = await launch();
  await cluster.send(
    node,
    [32_767, 32_768].map((length, number) => createSpan(number, { note: 'y'.repeat(length) })),
  );
  const { lines, notes } = await exportSpans({ query: '', columns: ['note'], format: 'xlsx' });
  expect(lines.map(({ length }) => length - '[""]'.length)).toEqual([32_767, 32_767]);
  expect(notes).toEqual([expect.stringContaining('cut off')]);
});

test.each(seeds)('seed %i: columns give the same exports and amounts as whole spans', async (seed) => {
  const { cluster, node, waitUntilIndexed, exportSpans, measure } = await launch();
  const random = new SeededRandom(seed);
  const workload = new RandomWorkload(cluster, random, 20);
  const fullPageBytes = limits.exportPageBytes;
  overrideLimit('exportPageBytes', fullPageBytes);
  const variedTraceIds: string[] = [];

  async function send(stepCount: number): Promise<void> {
    for (let step = 0; step < stepCount; step += 1) {
      const spans = createVariedSpans(random, 10);
      variedTraceIds.push(...spans.map(({ traceId }) => traceId));
      await cluster.send(node, spans, { tenant: random.pickSkewed(tenantNames) });
      if (step % 2 === 0) await workload.send(1, [node]);
    }
  }

  /** Resolves with false if both sources refuse the report. */
  async function compareReports(state: string, query: string, by: string[], names: string[]): Promise<boolean> {
    const expected = await measure(query, by, names, 'whole spans').catch(toRefusal);
    const description = `${state}: ${names.join()} of "${query}" by ${by.join()}`;
    expect(await measure(query, by, names).catch(toRefusal), description).toEqual(expected);
    return typeof expected !== 'string';
  }

  async function compare(state: string, rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      const pickColumn = (): string =>
        random.pick(random.pick([defaultColumns, otherColumns, variedColumns, variedColumns]));
      const request: ExportRequest = {
        query: random.pick(queries),
        columns: Array.from({ length: random.between(1, 8) }, pickColumn).concat(random.pick([[], ['start', 'note']])),
        hasAmounts: round % 2 === 0,
        format: random.pick(['csv', 'xlsx'] as const),
        timeZone: random.pick(['UTC', 'Africa/Monrovia', 'Europe/Berlin', 'Asia/Kathmandu', 'America/St_Johns']),
        time: random.pick([allTime, allTime, { fromNs: nowNs - 290_000_000_001n, toNs: nowNs - 70_000_000_007n }]),
        access: random.pick([
          { services: null, tenants: new Set(tenantNames) },
          { services: null, tenants: new Set([random.pick(tenantNames)]) },
          { services: new Set(['cart']), tenants: new Set(tenantNames) },
        ]),
      };
      const expected = await exportSpans(request, 'whole spans');
      const description = `${state}: ${request.format} of "${request.query}" with ${request.columns.join()}`;
      const pageBytes = Math.max(2_000, expected.lines.join('').length / 3);
      Object.assign(limits, { exportPageBytes: random.pick([fullPageBytes, fullPageBytes, pageBytes]) });
      expect(await exportSpans(request), description).toEqual(expected);
      Object.assign(limits, { exportPageBytes: fullPageBytes });
      if (round % 3 > 0) continue;
      const by = Array.from({ length: random.below(3) }, () =>
        random.pick(['currency', 'user', 'event.name', 'service']),
      );
      if (await compareReports(state, request.query, by, ['sum(amount)', 'sum(item.cents)'])) continue;
      // The data has parallel lists, and an array of maps in a resource. A refusal must not hide the other amounts.
      await compareReports(state, request.query, by, ['sum(amount)']);
      await compareReports(state, request.query, ['service'], ['sum(item.cents)']);
      expect(await compareReports(state, request.query, ['service'], ['sum(amount)'])).toBe(true);
    }
    expect(await compareReports(state, 'service:cart item.cents>5', [], ['sum(amount)', 'sum(item.cents)'])).toBe(true);
  }

  await send(16);
  await waitUntilIndexed();
  await compare('indexed', 18);
  await send(4);
  await cluster.settle();
  const resumePurges = cluster.suspendPurges();
  await workload.deleteTraces(node);
  const deletion = await cluster.deleteTraces(node, [random.pick(variedTraceIds), random.pick(variedTraceIds)]);
  await compare('with new spans, before a purge', 9);
  resumePurges();
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  await waitUntilIndexed();
  await compare('after the purge', 6);
});

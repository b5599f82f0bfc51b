/** Reports measure and export the log records whose span is not stored, wherever the records are. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { dayMs, hourMs } from '../../../src/common/units.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type JsonLogRecord, type PlainAttributes, sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { type AggregateParameters, fetchAggregate } from '../query/aggregate-client.ts';
import { TestNode } from '../test-node.ts';
import { createSpan, fetchExport } from './report-client.ts';

const startMs = Date.parse('2025-06-01T00:00Z');
const day = { from: startMs, to: startMs + dayMs };

const createRecord = (trace: string, span: string | null, values: PlainAttributes, hour = 1): JsonLogRecord => ({
  trace,
  ...(span !== null && { span }),
  service: 'pay',
  timeNs: toNs(startMs + hour * hourMs),
  eventName: 'paid',
  values,
});

const spans = [
  createSpan('own', 'pay', startMs, { cents: { intValue: '10' }, shop: { stringValue: 'elm' } }),
  createSpan('joined', 'pay', startMs),
  // Its record is dated within the day, but counts with the span.
  createSpan('earlier', 'pay', startMs - hourMs),
];
const records = [
  createRecord('own', 'own', { cents: 10 }),
  createRecord('joined', 'joined', { cents: 20, currency: 'EUR' }),
  createRecord('earlier', 'earlier', { cents: 5_000, currency: 'EUR' }),
  createRecord('crashed', 'crashed', { cents: 100, currency: 'EUR', user: 'ada' }, 2),
  createRecord('crashed', 'crashed', { cents: 200, currency: 'JPY', user: 'bob' }, 3),
  // These name no span. The first two are equal, and the last belongs to the next day.
  createRecord('own', null, { cents: 400, currency: 'USD' }, 4),
  createRecord('own', null, { cents: 400, currency: 'USD' }, 4),
  createRecord('own', null, { cents: 7_000, currency: 'USD' }, 25),
  createRecord('quiet', null, { note: 'no amount' }),
];

async function store(url: string): Promise<void> {
  await sendSpans(url, spans);
  // The second export is a retry.
  for (let attempt = 0; attempt < 2; attempt += 1) await sendLogs(url, records);
}

const directory = createTestDirectory('orphan-records', afterAll);
let node: TestNode;
let archived: TestNode;
let cells: FederatedCells;

beforeAll(async () => {
  const logs = 'all' as const;
  const options = { logs, archive: { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null } };
  [node, archived, cells] = await Promise.all([
    TestNode.start({ logs }),
    TestNode.start(options),
    Promise.all([TestNode.start({ logs }), TestNode.start({ logs })]).then((nodes) => FederatedCells.fromNodes(nodes)),
  ]);
  for (const { url } of [node, archived, ...cells.nodes.slice(0, 1)]) await store(url);
  archived = await restartWithArchiveOnly(archived, options, spans.length + records.length);
});
afterAll(() => Promise.all([node.stop(), archived.stop(), cells.stop()]));

describe.each([
  { name: 'the log', getUrl: () => node.url, source: {} },
  { name: 'a gateway', getUrl: () => cells.url, source: {} },
  { name: 'the archive', getUrl: () => archived.url, source: { archive: 'true' } },
])('from $name', ({ getUrl, source }) => {
  async function readTable(route: 'spans' | 'groups', parameters: AggregateParameters): Promise<string[]> {
    const { table, isComplete } = await fetchExport(getUrl(), route, { ...day, ...source, ...parameters });
    expect(isComplete).toBe(true);
    return table.map((row) => row.join()).toSorted();
  }

  test.each<[AggregateParameters, string[]]>([
    [{ q: 'service:pay', measure: ['count', 'sum(cents)', 'distinct(user)'] }, ['2,1130,2']],
    [{ q: 'root', measure: 'sum(cents)' }, ['30']],
    [{ q: '-quorate.placeholder=true', measure: 'sum(cents)' }, ['30']],
    [{ q: 'service:other', measure: 'sum(cents)' }, ['']],
    [{ measure: 'sum(cents)', by: 'currency' }, ['(not set),10', 'EUR,120', 'JPY,200', 'USD,800']],
    [{ q: 'currency!=JPY', measure: 'sum(cents)' }, ['920']],
    // A search finds these records, so they count. They have no duration.
    [{ q: 'currency=EUR', measure: ['count', 'traces', 'sum(cents)', 'min(duration)'] }, ['2,2,120,1000000']],
    [{ q: 'note=*', measure: 'count', by: 'trace' }, [`${deriveTraceId('quiet')},1`]],
  ])('the groups of %j', async (parameters, rows) => {
    expect(await readTable('groups', parameters)).toEqual(rows);
  });

  test('a step that has only such records is exported', async () => {
    const rows = await readTable('groups', {
      measure: 'sum(cents)',
      by: 'service',
      step: '10m',
      to: startMs + 8 * hourMs,
    });
    expect(rows.map((row) => row.replace(/.*T(\d\d):00.*,/, '$1 '))).toEqual(['00 30', '02 100', '03 200', '04 800']);
  });

  test('each record has a row', async () => {
    expect(await readTable('spans', { column: 'cents' })).toEqual(['10', '100', '20', '200', '400', '400']);
    expect(await readTable('spans', { q: 'user=bob', column: 'operation' })).toEqual(['missing span']);
  });

  test('an OTLP export has all records, and an import restores the same sums', async () => {
    const { content, ...outcome } = await fetchExport(getUrl(), 'spans', { ...day, ...source, format: 'otlp' });
    expect(outcome).toMatchObject({ rows: 2, isComplete: true, warnings: [] });
    expect(content.toString().match(/"eventName"/g)).toHaveLength(7);
    const copy = await TestNode.start({ logs: 'all' });
    onTestFinished(() => copy.stop());
    const path = join(createTestDirectory('orphan-export'), 'spans.jsonl');
    writeFileSync(path, content);
    expect(await runCli(['import', path, '--url', copy.url])).toMatchObject({ code: 0 });
    expect((await fetchAggregate(copy.url, { ...day, measure: 'sum(cents)' })).total.values).toEqual([1_130]);
  });
});

test('records that exceed the memory are matched in parts of the time range', async () => {
  const { open } = MemoryBudget.prototype;
  vi.spyOn(MemoryBudget.prototype, 'open').mockImplementation(() => open.call(new MemoryBudget(1_600)));
  onTestFinished(() => void vi.restoreAllMocks());
  const { table } = await fetchExport(node.url, 'spans', { ...day, column: 'cents' });
  expect(table.map(String).toSorted()).toEqual(['10', '100', '20', '200', '400', '400']);
});

test('a gateway measures the records itself if a cell runs the previous release', async () => {
  cells.previousReleaseCells.add(0);
  const paths: string[] = [];
  cells.pathTransforms.set(0, (path) => {
    paths.push(path);
    return path;
  });
  onTestFinished(() => {
    cells.previousReleaseCells.clear();
    cells.pathTransforms.clear();
  });
  const response = await fetchAggregate(cells.url, { ...day, measure: 'sum(cents)' });
  expect(response).toMatchObject({ total: { values: [1_130] }, isComplete: true });
  expect(paths.filter((path) => path.includes('mergeable') && path.includes('measure=sum'))).toEqual([]);
});

test('a join and a key of the root span apply to the trace of a record', async () => {
  for (const { url } of [node, cells]) {
    const request = { ...day, measure: 'sum(cents)' };
    expect((await fetchAggregate(url, { ...request, q: '{service:pay} {shop=elm}' })).total.values).toEqual([810]);
    const { groups } = await fetchAggregate(url, { ...request, by: 'root.shop' });
    expect(groups.map(({ key, values }) => [...key, ...values])).toEqual([
      ['elm', 810],
      [null, 320],
    ]);
  }
});

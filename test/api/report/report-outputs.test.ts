/** What a report states about itself, and how its file reaches the client, on a node and through a gateway. */
import { once } from 'node:events';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { resolveOutputFormat } from '../../../src/cli/commands/trace/output-format.ts';
import { formatAggregateCsv, formatAggregateRows } from '../../../src/common/aggregate-table.ts';
import { exportFormats, readExportStream } from '../../../src/common/export-stream.ts';
import { ndjsonContentType, readJsonLines } from '../../../src/common/query-stream.ts';
import { dayMs, hourMs } from '../../../src/common/units.ts';
import { parseWarningHeader } from '../../../src/common/warning-header.ts';
import { createStaleSnapshotError, LongQueryScheduler } from '../../../src/service/views/long-query.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId } from '../../support/json-spans.ts';
import { fetchAggregate, overrideLimit, requestAggregate } from '../query/aggregate-client.ts';
import { MetricClient } from '../tempo/metric-client.ts';
import { buildUrl, createSpan, fetchExport, parseCsv, readSheet, toArray, toMap } from './report-client.ts';

const dayStartMs = Date.parse('2025-06-01T00:00Z');
const day = { from: dayStartMs, to: dayStartMs + dayMs };
const one = { intValue: '1' };

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  const customers = [...Array.from({ length: 60 }, (_, n) => ({ stringValue: `c${n}` })), {}, toArray()];
  await client.send([
    ...customers.map((customer, n) =>
      createSpan(`c${n}`, 'pay', dayStartMs + 9 * hourMs + n, { customer, cents: one }),
    ),
    { ...createSpan('root', 'web', dayStartMs, { tags: toArray({ stringValue: 'new' }) }), trace: 'basket' },
    { ...createSpan('basket', 'basket', dayStartMs, { items: toArray(toMap('cents', one)) }), parent: 'root' },
    // Every second span goes to the same cell, as the versions of a span would through a gateway.
    createSpan('revised', 'revised', dayStartMs, { cents: one }),
    createSpan('unset', 'labels', dayStartMs),
    createSpan('revised', 'revised', dayStartMs, { cents: { intValue: '2' } }),
    ...['', '(not set)', '"(not set)"', '(empty)', '(others)', '(total)'].map((stringValue) =>
      createSpan(`label ${stringValue}`, 'labels', dayStartMs, { customer: { stringValue } }),
    ),
    createSpan('order', 'orders', Date.parse('2025-10-26T01:30Z'), {
      order: { intValue: '1234567890123456789' },
      zip: { stringValue: '01234' },
      price: { stringValue: '19.90' },
      note: { stringValue: '=1+1' },
      release: { stringValue: '1.10' },
      items: { intValue: '3' },
    }),
  ]);
});
afterEach(() => client.cells.pathTransforms.clear());
afterAll(() => client.stop());

async function fetchTrailerWarnings(url: string): Promise<string[]> {
  const [response] = (await once(get(url), 'response')) as [IncomingMessage];
  await once(response.resume(), 'end');
  return parseWarningHeader(response.trailers);
}

describe.each(['node', 'gateway'] as const)('on a %s', (target) => {
  const getUrl = (): string => (target === 'node' ? client.node.url : client.cells.url);

  /** Resolves with the scope and the warnings of each report. */
  const readReports = (parameters: Record<string, string | number>, name = 'cents') =>
    Promise.all([
      fetchAggregate(getUrl(), { q: 'service:pay', by: name, ...parameters }),
      fetchExport(getUrl(), 'groups', { q: 'service:pay', by: name, ...parameters }),
      fetchExport(getUrl(), 'spans', { q: 'service:pay', column: name, ...parameters }),
    ]);

  test.each<[Record<string, string | number>, RegExp[]]>([
    [{ from: '2025-06-01T02:00', to: '2025-06-02 02:00:00', timeZone: 'Europe/Berlin' }, []],
    [{ from: '2025-06-01T00:00Z', to: '2025-06-02T02:00+02:00', timeZone: 'Europe/Berlin' }, []],
    [{ from: '2025-06-01', to: '2025-06-02', timeZone: 'UTC' }, []],
    [{ ...day, timeZone: 'PST' }, [/PST.*America\/Los_Angeles/]],
    [{ ...day, timeZone: 'CET' }, []],
  ])('every report states the scope of %j, and warns about a doubtful zone', async (parameters, patterns) => {
    const scope = { fromMs: day.from, toMs: day.to, step: null, timeZone: parameters['timeZone'] };
    for (const report of await readReports(parameters))
      expect(report).toMatchObject({
        scope,
        warnings: patterns.map((pattern): unknown => expect.stringMatching(pattern)),
      });
  });

  test('every report warns if `last:` shortens its range, or no span has its key', async () => {
    for (const { scope, warnings } of await readReports({ ...day, q: 'service:pay last:20h' }, 'cent')) {
      expect(scope?.fromMs).toBe(day.to - 20 * hourMs);
      expect(warnings).toEqual([expect.stringContaining('last:'), expect.stringMatching(/No span .* cent:/)]);
    }
  });

  test.each(['BST', 'ast', 'NST', 'ART'])('the zone %s is rejected', async (timeZone) => {
    expect((await requestAggregate(getUrl(), { range: 'yesterday', timeZone })).status).toBe(400);
  });

  test.each([
    ['1h', 92, '2h', '2025-06-01T09:00:00.000Z'],
    ['1d', 1_826, '2d', '2025-06-01T00:00:00.000Z'],
    ['500ms', 1, '1m', '2025-06-01T09:00:00.000Z'],
  ])(
    'a step of %s over %i days is kept in an export, and otherwise rejected in favor of %s',
    async (step, days, used, time) => {
      const request = { q: 'service:pay', by: 'cents', from: day.to - days * dayMs, to: day.to, step, timeZone: 'UTC' };
      const response = await requestAggregate(getUrl(), request);
      expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(`use a step of ${used}`)]);
      expect(await fetchExport(getUrl(), 'groups', request)).toMatchObject({
        scope: { step },
        warnings: [],
        table: [[time, '1', '62']],
      });
    },
  );

  test('without keys, an export has a row for each of many steps', async () => {
    const { table } = await fetchExport(getUrl(), 'groups', { q: 'service:pay', ...day, step: '30s' });
    expect([table.length, table.filter(([, count]) => count !== '0')]).toEqual([
      2_880,
      [['2025-06-01T09:00:00.000Z', '62']],
    ]);
  });

  test('the spans that are in no group have a row, or are counted in a warning if the groups are divided', async () => {
    const request = { q: 'service:pay', by: 'customer', ...day };
    expect((await fetchExport(getUrl(), 'groups', request)).table.at(-1)).toEqual(['(others)', '2']);
    overrideLimit('aggregateRowsMax', 40);
    expect(await fetchExport(getUrl(), 'groups', request)).toMatchObject({
      rows: 60,
      warnings: [expect.stringContaining('No row has 2 spans')],
    });
  });

  test('a value that looks like a label is quoted in every table', async () => {
    const request = { q: 'service:labels', by: 'customer', ...day };
    const expected = ['(not set)', '(empty)', '"(not set)"', '""(not set)""', '"(empty)"', '"(others)"', '"(total)"'];
    const response = await fetchAggregate(getUrl(), request);
    const tables = [
      (await fetchExport(getUrl(), 'groups', request)).table,
      (await fetchExport(getUrl(), 'groups', { ...request, format: 'xlsx' })).table,
      parseCsv(formatAggregateCsv(response, String)).slice(1),
      formatAggregateRows(response, String).slice(1, -1),
    ];
    for (const table of tables) expect(table.map(([label]) => label)).toEqual(expect.arrayContaining(expected));
  });

  test('tables have one version of a span and name a disputed one, and OTLP has every version', async () => {
    const request = { q: 'service:revised', ...day };
    const verdict = { isComplete: false, warnings: [expect.stringContaining(deriveTraceId('revised'))] };
    const sum = { ...request, measure: 'sum(cents)' };
    expect(await fetchAggregate(getUrl(), sum)).toMatchObject({ ...verdict, total: { spans: 1 } });
    expect(await fetchExport(getUrl(), 'groups', sum)).toMatchObject(verdict);
    expect(await fetchExport(getUrl(), 'spans', { ...request, column: 'cents' })).toMatchObject({
      ...verdict,
      rows: 1,
    });
    expect(await fetchExport(getUrl(), 'spans', request)).toMatchObject({ isComplete: true, rows: 1 });
    expect(await fetchExport(getUrl(), 'spans', { ...request, format: 'otlp' })).toMatchObject({
      isComplete: true,
      rows: 2,
    });
    const excluded = { ...sum, q: `service:revised -trace:${deriveTraceId('revised')}` };
    expect(await fetchAggregate(getUrl(), excluded)).toMatchObject({ isComplete: true });
  });

  test('an array of one element is an array, also on the root span and if it holds a map', async () => {
    const { table } = await fetchExport(getUrl(), 'spans', {
      q: 'service:basket',
      column: ['root.tags', 'items.cents'],
    });
    expect(table).toEqual([['["new"]', '["1"]']]);
  });

  test('a sheet has typed cells, and warns about those that it cannot type', async () => {
    const column = ['start', 'order', 'zip', 'price', 'note', 'failed'];
    const file = await fetchExport(getUrl(), 'spans', {
      q: 'service:orders',
      column,
      format: 'xlsx',
      timeZone: 'Europe/Berlin',
    });
    expect(file.table).toEqual([
      [new Date('2025-10-26T02:30Z'), '1234567890123456789', '01234', '19.90', '=1+1', false],
    ]);
    expect(file.warnings.map((text) => /column (\w+)/.exec(text)?.[1])).toEqual(['start', 'order', 'zip', 'price']);
    expect(file.warnings.at(-1)).toContain('as an amount');
  });

  test.each([
    [[], ['19.90', '19.90', '1.10', 3, 3]],
    [['price'], [19.9, '19.90', '1.10', 3, 3]],
    [['root.price'], ['19.90', 19.9, '1.10', 3, 3]],
  ])('in a sheet with the amounts %j, other values keep their types', async (amount, row) => {
    const column = ['price', 'root.price', 'release', 'items', 'root.items'];
    const file = await fetchExport(getUrl(), 'spans', { q: 'service:orders', column, amount, format: 'xlsx' });
    expect(file.table).toEqual([row]);
  });

  test.each([
    { column: 'zip', amount: 'price', format: 'xlsx' },
    { column: 'trace_id', amount: 'trace_id', format: 'xlsx' },
    { column: 'price', amount: 'price', format: 'csv' },
  ])('an amount is rejected where it would have no effect: %j', async (parameters) => {
    expect((await fetch(buildUrl(getUrl(), 'export/spans', parameters))).status).toBe(400);
  });

  test.each([
    ['spans', { column: 'cent' }],
    ['groups', { by: 'cent' }],
    ['spans', { column: 'cent', format: 'xlsx' }],
  ])('a plain download of %s with %j has its last warnings in a trailer', async (route, parameters) => {
    const url = buildUrl(getUrl(), `export/${route}`, { q: 'service:pay', ...day, ...parameters });
    expect(await fetchTrailerWarnings(url)).toContainEqual(expect.stringContaining('check its spelling'));
  });

  test('a sheet with too many rows is refused, before it starts if their number is known', async () => {
    overrideLimit('spreadsheetRowsMax', 61);
    const request = { q: 'service:pay', ...day, format: 'xlsx' };
    expect((await fetch(buildUrl(getUrl(), 'export/spans', request))).status).toBe(413);
    expect((await fetchExport(getUrl(), 'groups', { ...request, by: 'customer' })).rows).toBe(61);
    await expect(fetchExport(getUrl(), 'groups', { ...request, by: 'trace' })).rejects.toThrow('too-large');
  });

  test.each(['spans', 'groups'] as const)(
    'an export of %s finishes although deletions restart every long query',
    async (route) => {
      vi.spyOn(LongQueryScheduler.prototype, 'run').mockRejectedValue(createStaleSnapshotError('traces were deleted'));
      onTestFinished(() => void vi.restoreAllMocks());
      expect(await fetchExport(getUrl(), route, { q: 'service:pay', ...day })).toMatchObject({
        isComplete: true,
        rows: route === 'spans' ? 62 : 1,
      });
    },
  );
});

test('an export reports progress while it has no rows, although none of its queries does', async () => {
  overrideLimit('querySliceMs', 20);
  const released = Promise.withResolvers<void>();
  const { run } = LongQueryScheduler.prototype;
  vi.spyOn(LongQueryScheduler.prototype, 'run').mockImplementation(async function (this: LongQueryScheduler, ...query) {
    await released.promise;
    return run.apply(this, query);
  });
  onTestFinished(() => void vi.restoreAllMocks());
  const { body } = await fetch(buildUrl(client.node.url, 'export/groups', day), {
    headers: { accept: ndjsonContentType },
  });
  const outcome = await readExportStream(readJsonLines(body ?? new ReadableStream()), () => released.resolve());
  expect(outcome).toMatchObject({ isComplete: true });
});

test('a plain download states its scope and its warnings in headers', async () => {
  const response = await fetch(buildUrl(client.node.url, 'export/groups', { ...day, step: '12h', timeZone: 'JST' }));
  await response.text();
  expect(['range', 'step', 'time-zone'].map((name) => response.headers.get(`quorate-${name}`))).toEqual([
    '2025-06-01T00:00:00.000Z/2025-06-02T00:00:00.000Z',
    '12h',
    'JST',
  ]);
  expect(parseWarningHeader(response.headers)).toEqual([expect.stringContaining('IANA name, and')]);
});

test('a gateway that forwards a plain download passes on its trailer', async () => {
  const gateway = await TestGateway.start({ members: [client.node.url] });
  onTestFinished(() => gateway.stop());
  const url = buildUrl(gateway.url, 'export/spans', { q: 'service:pay', ...day, column: 'cent', format: 'xlsx' });
  expect(await fetchTrailerWarnings(url)).toEqual([expect.stringContaining('check its spelling')]);
});

describe('over HTTP/1.0', () => {
  async function download(): Promise<{ readonly head: string; readonly body: string }> {
    const socket = connect(client.node.node.http.port, '127.0.0.1');
    await once(socket, 'connect');
    socket.write('GET /api/v1/export/spans?q=service:pay HTTP/1.0\r\n\r\n');
    const [head = '', ...rest] = (await readText(socket)).split('\r\n\r\n');
    return { head, body: rest.join('') };
  }

  test('a plain export has its length', async () => {
    const { head, body } = await download();
    expect([head, parseCsv(body).length]).toEqual([expect.stringContaining(`content-length: ${body.length}\r\n`), 63]);
  });

  test('an export that is too large is refused, and the error names the setting of the proxy', async () => {
    overrideLimit('exportBufferedBytesMax', 1_000);
    const { head, body } = await download();
    expect([head, body]).toEqual([
      expect.stringMatching(/^HTTP\S+ 413/),
      expect.stringContaining('proxy_http_version 1.1'),
    ]);
    expect(head).not.toContain('attachment');
  });
});

test('the CLI converts only the columns of --amounts', async () => {
  const output = join(createTestDirectory('report'), 'orders.xlsx');
  const args = ['--url', client.node.url, '--columns', 'price,release', '--amounts', 'price', '--output', output];
  expect(await runCli(['trace', 'export', 'service:orders', ...args])).toMatchObject({ code: 0 });
  expect((await readSheet(readFileSync(output))).at(-1)).toEqual([19.9, '1.10']);
});

test('the CLI writes private files in the format of their names', async () => {
  const directory = createTestDirectory('report');
  const [gzipped, sheet] = ['spans.csv.gz', 'groups.xlsx'].map((name) => join(directory, name)) as [string, string];
  writeFileSync(`${gzipped}.incomplete`, '', { mode: 0o644 });
  const args = [
    'service:pay',
    '--url',
    client.node.url,
    '--from',
    '2025-06-01',
    '--to',
    '2025-06-02',
    '--time-zone',
    'UTC',
  ];
  const results = await Promise.all([
    runCli(['trace', 'export', ...args, '--output', gzipped]),
    runCli(['trace', 'aggregate', ...args, '--all', '--step', '1d', '--output', sheet]),
  ]);
  expect(results).toMatchObject([{ code: 0 }, { code: 0, stderr: expect.stringContaining('(UTC), in steps of 1d') }]);
  expect(parseCsv(gunzipSync(readFileSync(gzipped)).toString())).toHaveLength(63);
  expect(await readSheet(readFileSync(sheet))).toEqual([
    ['time', 'count'],
    [new Date(dayStartMs), 62],
  ]);
  expect([statSync(gzipped).mode & 0o777, statSync(sheet).mode & 0o777, existsSync(`${gzipped}.incomplete`)]).toEqual([
    0o600,
    0o600,
    false,
  ]);
});

test.each([
  ['a.XLSX', null, 'xlsx'],
  ['a.jsonl.gz', null, 'otlp'],
  ['a.2025-06', null, 'csv'],
  ['a.txt', 'otlp', 'otlp'],
  ['a.parquet', null, null],
  ['a.csv.zst', null, null],
  ['a.tar.gz', null, null],
  ['a.csv', 'otlp', null],
] as const)('--output %s with --format %s selects the format %s', (output, format, expected) => {
  const resolve = (): string => resolveOutputFormat({ output, format, bom: false }, exportFormats).format;
  if (expected === null) expect(resolve).toThrow('--output');
  else expect(resolve()).toBe(expected);
});

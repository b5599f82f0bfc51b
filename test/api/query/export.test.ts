/** Exports of spans and of groups, on a node and through a gateway. */
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { failoverHeader, gatewayHeader } from '../../../src/api/auth/authorizer.ts';
import { runDuckDbQuery } from '../../../src/archive/process/duckdb.ts';
import { type ExportPartLine, readExportStream } from '../../../src/common/export-stream.ts';
import { ndjsonContentType, readJsonLines } from '../../../src/common/query-stream.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type PlainAttributes, sendLogs, toKeyValues } from '../../support/json-logs.ts';
import { deriveSpanId, deriveTraceId, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { MetricClient } from '../tempo/metric-client.ts';
import { TestNode } from '../test-node.ts';
import { type AggregateParameters, fetchAggregate, overrideLimit } from './aggregate-client.ts';

const random = new SeededRandom(testSeed);
const dayStartMs = Date.parse('2025-06-01T00:00Z');
const day = { from: '2025-06-01', to: '2025-06-02' };

/** A third start at the same instant, as the payments of a nightly batch do. Some start at the end of the day. */
const payments = Array.from({ length: 600 }, (_, n) => ({
  id: `p${n}`,
  startMs: dayStartMs + (n % 3 === 0 ? 3_600_000 : n % 50 === 1 ? 86_400_000 : random.below(86_400_000)),
  cents: random.below(100_000) - 20_000,
  merchant: random.pick(['elm', 'Café, "Oak"', 'line\nbreak']),
  customer: `c${random.below(150)}`,
  hasLedger: random.below(4) > 0,
}));
const paymentsOfDay = payments.filter(({ startMs }) => startMs < dayStartMs + 86_400_000);

const createSpan = (id: string, service: string, values: JsonSpan['values'] = {}, startMs = dayStartMs): JsonSpan => ({
  ...{ trace: id, id: `${service} ${id}`, name: 'charge', service, values },
  ...{ startNs: toNs(startMs), endNs: toNs(startMs + 2) },
});

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  const spans = payments.flatMap(({ id, startMs, hasLedger, ...values }) => [
    createSpan(id, 'pay', { ...values, amount: (values.cents / 100).toFixed(2) }, startMs),
    ...(hasLedger ? [createSpan(id, 'ledger', {}, startMs + 5)] : []),
  ]);
  await client.send(spans.slice(0, 500));
  // The overlap is resent.
  await client.send(spans.slice(400));
  const toEvents = (...events: PlainAttributes[]) => ({
    events: events.map((values) => ({ name: 'item', attributes: toKeyValues(values) })),
  });
  const names = [
    { 'gen_ai.request.model': 'opal', payment: { cents: 12 }, repeated: 1_000, long: 'x'.repeat(2_000) },
    { repeated: 900 },
  ];
  await client.send([
    {
      ...createSpan('b1', 'basket', { currency: 'EUR', fee: 100 }),
      fields: toEvents({ item: 10 }, { item: 10 }, { item: 20, currency: 'USD' }),
    },
    {
      ...createSpan('b2', 'basket', { currency: 'GBP', fee: 200 }),
      fields: toEvents({ item: 5 }, { item: 1, currency: 'EUR' }),
    },
    {
      ...createSpan('x1', 'exchange', { currency: 'GBP', fee: 5_000 }),
      fields: toEvents({ item: 10, currency: 'JPY' }, { item: 20, currency: 'JPY' }),
    },
    {
      ...createSpan('o1', 'orders', { order: '1234', shop: 'elm' }),
      fields: toEvents({ item: 1 }, { item: 2 }),
    },
    { ...createSpan('k1', 'kiosk', { fee: 1 }), resource: { currency: 'EUR' } },
    { ...createSpan('k2', 'kiosk', { fee: 20, currency: 'USD' }), resource: { currency: 'EUR' } },
    createSpan('named', 'web', { 'user.id': 'ada' }),
    {
      ...createSpan('named', 'names'),
      parent: 'web named',
      fields: { attributes: names.flatMap((values) => toKeyValues(values)) },
    },
  ]);
  await client.send([createSpan('refund', 'till', { cents: -400, merchant: 'Café', note: '=cmd()' })]);
});
afterEach(() => client.cells.pathTransforms.clear());
afterAll(() => client.stop());

function buildUrl(url: string, route: 'spans' | 'groups', parameters: AggregateParameters): string {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    [values].flat().map((value): [string, string] => [name, String(value)]),
  );
  return `${url}/api/v1/export/${route}?${String(new URLSearchParams(pairs))}`;
}

async function fetchFile(...request: Parameters<typeof buildUrl>): Promise<string> {
  const response = await fetch(buildUrl(...request));
  const text = await response.text();
  expect(response.status, text.slice(0, 300)).toBe(200);
  return text;
}

const listRows = (csv: string): string[] => csv.split('\r\n').slice(1, -1);

async function readLines(url: string, onPart: (line: ExportPartLine) => Promise<void> | void = () => undefined) {
  const { body } = await fetch(url, { headers: { accept: ndjsonContentType } });
  return readExportStream(readJsonLines(body ?? new ReadableStream()), onPart);
}

async function queryCsv(csv: string, columns: string): Promise<readonly string[] | undefined> {
  const directory = createTestDirectory('export');
  writeFileSync(join(directory, 'export.csv'), csv);
  const sql = `SELECT ${columns} FROM read_csv('${join(directory, 'export.csv')}', header = true, all_varchar = true)`;
  return (await runDuckDbQuery({ executablePath: null, sql, directory, signal: new AbortController().signal }))[0];
}

function useSmallPages(): void {
  overrideLimit('exportPageBytes', 12_000);
  overrideLimit('exportSliceSpans', 150);
}

describe.each(['node', 'gateway'] as const)(`on a %s (SEED=${testSeed})`, (target) => {
  const getUrl = (): string => (target === 'node' ? client.node.url : client.cells.url);

  test.each([
    ['service:pay', () => true],
    ['service:pay cents<0', ({ cents }) => cents < 0],
    ['{service:pay} !{service:ledger}', ({ hasLedger }) => !hasLedger],
  ] satisfies [string, (payment: (typeof payments)[number]) => boolean][])(
    'the decimal sum of a column equals the aggregation of %s',
    async (q, isSelected) => {
      useSmallPages();
      const csv = await fetchFile(getUrl(), 'spans', { q, ...day, column: ['span_id', 'merchant', 'cents', 'amount'] });
      const matches = paymentsOfDay.filter(isSelected);
      const cents = matches.reduce((sum, payment) => sum + payment.cents, 0);
      const sums = ['cents', 'amount'].map((column) => `sum(${column}::DECIMAL(18, 2))::TEXT`);
      const [count, centSum, amountSum] = (await queryCsv(csv, `count(DISTINCT span_id)::TEXT, ${sums.join()}`)) ?? [];
      expect([count, centSum, amountSum]).toEqual([`${matches.length}`, cents.toFixed(2), (cents / 100).toFixed(2)]);
      const { total } = await fetchAggregate(getUrl(), { q, ...day, measure: ['sum(cents)', 'sum(amount)'] });
      expect(total.values).toEqual([Number(centSum), Number(amountSum)]);
    },
  );

  test.each(['', 'currency=EUR', '-currency=EUR'])(
    'amounts of events keep their own keys and conditions in "%s"',
    async (condition) => {
      const q = `service:basket ${condition}`;
      const csv = await fetchFile(getUrl(), 'spans', { q, column: ['currency', 'item', 'fee'] });
      const { total } = await fetchAggregate(getUrl(), { q, ...day, measure: ['sum(item)', 'sum(fee)'] });
      const sums = await queryCsv(csv, 'sum(item::DECIMAL(18, 2))::TEXT, sum(fee::DECIMAL(18, 2))::TEXT');
      expect(sums?.map(Number)).toEqual(total.values);
      if (condition === '')
        expect(listRows(csv).toSorted()).toEqual(
          ['EUR,1,', 'EUR,10,100', 'EUR,10,', 'GBP,5,200', 'USD,20,'].toSorted(),
        );
    },
  );

  test('an amount of a span keeps the keys of the span if its events override them', async () => {
    const q = 'service:exchange';
    const rows = listRows(await fetchFile(getUrl(), 'spans', { q, column: ['currency', 'item', 'fee'] }));
    expect(rows).toEqual(['GBP,,5000', 'JPY,10,', 'JPY,20,']);
  });

  test.each([
    ['currency=EUR', ['EUR,1,2000000', 'USD,,2000000'], [1, 4_000_000], [expect.stringMatching(/fee .*condition/)]],
    ['currency!=EUR', ['USD,20,'], [20, null], []],
  ])(
    'with %s, an amount ignores the resource value that its span overrides',
    async (condition, rows, sums, warnings) => {
      const q = `service:kiosk ${condition}`;
      const request = { q, column: ['currency', 'fee', 'duration'] };
      expect(listRows(await fetchFile(getUrl(), 'spans', request)).toSorted()).toEqual(rows);
      expect(await readLines(buildUrl(getUrl(), 'spans', request))).toMatchObject({ warnings });
      const { total } = await fetchAggregate(getUrl(), { q, ...day, measure: ['sum(fee)', 'sum(duration)'] });
      expect(total.values).toEqual(sums);
    },
  );

  test('a warning names the numeric columns that the further rows of a span leave empty', async () => {
    const readOutcome = (...column: string[]) =>
      readLines(buildUrl(getUrl(), 'spans', { q: 'service:orders', column }));
    expect(await readOutcome('order', 'shop', 'duration', 'item')).toMatchObject({
      rows: 2,
      isComplete: true,
      warnings: [expect.stringMatching(/column order .*span_id/)],
    });
    expect(await readOutcome('order', 'shop')).toMatchObject({ rows: 1, warnings: [] });
  });

  test('columns have the names of grouping keys, and values of any length', async () => {
    const column = ['quorate.tenant', 'model', 'root.user.id', 'payment.cents', 'repeated', 'long'];
    const rows = listRows(await fetchFile(getUrl(), 'spans', { q: 'service:names', column }));
    expect(rows).toEqual([`default,opal,ada,12,900,${'x'.repeat(2_000)}`]);
  });

  test('without a range, exports every span once, in order, whatever the size of the pages', async () => {
    const request = { q: 'service:pay', column: ['start', 'trace_id'] };
    const expected = payments
      .map(({ id, startMs }) => `${new Date(startMs).toISOString()},${deriveTraceId(id)}`)
      .toSorted();
    expect(listRows(await fetchFile(getUrl(), 'spans', request))).toEqual(expected);
    useSmallPages();
    expect(listRows(await fetchFile(getUrl(), 'spans', request))).toEqual(expected);
  });

  test('exports all groups of each step, also if they do not fit in one table', async () => {
    overrideLimit('aggregateRowsMax', 40);
    const request = {
      q: 'service:pay',
      by: 'customer',
      measure: ['sum(cents)', 'traces'],
      step: '1d',
      timeZone: 'Asia/Kolkata',
    };
    const csv = await fetchFile(getUrl(), 'groups', { ...request, from: `${day.from}T00:00Z`, to: `${day.to}T00:00Z` });
    const groups = Map.groupBy(
      paymentsOfDay,
      ({ startMs, customer }) =>
        `2025-06-0${startMs < dayStartMs + 18.5 * 3_600_000 ? 1 : 2}T00:00:00.000+05:30,${customer}`,
    );
    const expected = Array.from(
      groups,
      ([key, rows]) => `${key},${rows.reduce((sum, { cents }) => sum + cents, 0)},${rows.length}`,
    );
    expect(csv.split('\r\n')[0]).toBe('time,customer,sum(cents),traces');
    expect(listRows(csv).toSorted()).toEqual(expected.toSorted());
  });
});

test('a gateway exports a span once although two cells have it', async () => {
  for (const { url } of client.cells.nodes)
    await sendSpans(url, [createSpan('twice', 'failover')], { [gatewayHeader]: '1', [failoverHeader]: '1' });
  expect(listRows(await fetchFile(client.cells.url, 'spans', { q: 'service:failover' }))).toHaveLength(1);
});

test('a negative number stays a number, text never becomes a formula, and times are in the zone', async () => {
  const column = ['start', 'cents', 'merchant', 'note', 'absent', 'service', 'duration_ms', 'failed'];
  const csv = await fetchFile(client.node.url, 'spans', { q: 'service:till', column, timeZone: 'Asia/Tokyo' });
  expect(csv).toBe(`${column.join()}\r\n2025-06-01T09:00:00.000+09:00,-400,Café,'=cmd(),,till,2,false\r\n`);
});

test('a column reads log records, and OTLP has them apart from the stored span', async () => {
  const { url } = client.node;
  await sendSpans(url, [createSpan('logged', 'notes')]);
  const record = {
    trace: 'logged',
    span: 'notes logged',
    service: 'notes',
    timeNs: toNs(dayStartMs),
    eventName: 'tip',
  };
  await sendLogs(url, [{ ...record, values: { tip: 7 } }]);
  expect(listRows(await fetchFile(url, 'spans', { q: 'service:notes', column: 'tip' }))).toEqual(['7']);
  const otlp = await fetchFile(url, 'spans', { q: 'service:notes tip=7', format: 'otlp' });
  const lines = otlp.trim().split('\n');
  expect(lines.map((line) => [line.includes(deriveSpanId('notes logged')), line.includes('tip')])).toEqual([
    [true, false],
    [true, true],
  ]);
});

test('quorate import reads an OTLP export back', async () => {
  const [copy, output] = [await TestNode.start(), join(createTestDirectory('export'), 'spans.jsonl')];
  onTestFinished(() => copy.stop());
  const exported = await runCli(['trace', 'export', 'service:pay', '--url', client.node.url, '--output', output]);
  expect(exported).toMatchObject({ code: 0, stderr: expect.stringContaining('600 spans') });
  expect(await runCli(['import', output, '--url', copy.url])).toMatchObject({ code: 0 });
  expect(await fetchFile(copy.url, 'spans', { format: 'otlp' })).toBe(readFileSync(output, 'utf8'));
});

test('the CLI exports chosen columns, and all groups, for the days of its zone', async () => {
  const args = ['service:till', '--url', client.node.url, '--from', '2025-05-31', '--to', '2025-06-01'];
  const environment = { TZ: 'America/New_York' };
  expect(await runCli(['trace', 'export', ...args, '--columns', 'start,cents', '--bom'], environment)).toEqual({
    code: 0,
    stdout: '\uFEFFstart,cents\r\n2025-05-31T20:00:00.000-04:00,-400\r\n',
    stderr: expect.stringContaining('America/New_York'),
  });
  const groups = await runCli(['trace', 'aggregate', ...args, '--by', 'cents', '--all'], environment);
  expect(groups).toMatchObject({ code: 0, stdout: 'cents,count\r\n-400,1\r\n' });
});

test.each([{ q: '{' }, { q: 'note=~"("' }, { format: 'otlp', column: 'cents' }, { columns: 'cents' }])(
  'rejects %j before the file starts',
  async (parameters) => expect((await fetch(buildUrl(client.node.url, 'spans', parameters))).status).toBe(400),
);

describe('if a cell fails after the first rows', () => {
  const request = { q: 'service:pay', ...day };

  /** A page takes a few requests to each cell, and the export has many pages. */
  function failAfterFirstPage(): void {
    overrideLimit('exportPageBytes', 12_000);
    let joinCount = 0;
    client.cells.pathTransforms.set(1, (path) => {
      if (path.includes('/traces/join')) joinCount += 1;
      if (joinCount > 6) throw new Error('the cell is down');
      return path;
    });
  }

  test('the last line is an error', async () => {
    failAfterFirstPage();
    let rows = 0;
    const outcome = await readLines(
      buildUrl(client.cells.url, 'spans', request),
      ({ progress }) => void ({ rows } = progress),
    );
    expect([rows > 0, outcome]).toMatchObject([true, { kind: 'error', error: { code: 'unavailable' } }]);
  });

  test('a plain file ends with a marker, and its download fails', async () => {
    failAfterFirstPage();
    expect(await readAbortedFile(buildUrl(client.cells.url, 'spans', request))).toMatch(
      /\r\n"INCOMPLETE EXPORT: .*\n$/,
    );
  });

  test('the CLI fails, and leaves only a file whose name and last line mark it', async () => {
    failAfterFirstPage();
    const output = join(createTestDirectory('export'), 'payments.csv');
    const { code } = await runCli(['trace', 'export', 'service:pay', '--url', client.cells.url, '--output', output]);
    expect([code, existsSync(output)]).toEqual([1, false]);
    expect(readFileSync(`${output}.incomplete`, 'utf8')).toMatch(/^start,[^]*\r\n"INCOMPLETE EXPORT: .*\n$/);
  });
});

/** Resolves with the bytes that arrived, and fails unless the connection was aborted. */
async function readAbortedFile(url: string): Promise<string> {
  const [response] = (await once(get(url), 'response')) as [IncomingMessage];
  let text = '';
  response.on('data', (chunk: Buffer) => (text += chunk.toString()));
  await expect(once(response, 'end')).rejects.toMatchObject({ code: 'ECONNRESET' });
  return text;
}

test('a deletion during an export hides its traces from the later pages', async () => {
  useSmallPages();
  const doomed = createSpan('doomed', 'pay', {}, dayStartMs + 86_399_999);
  const [cell] = client.cells.nodes;
  await sendSpans(cell?.url ?? '', [doomed]);
  // The second page waits for the deletion, so that the test does not depend on timing.
  const deletion = Promise.withResolvers<void>();
  let joinCount = 0;
  client.cells.pathTransforms.set(0, async (path) => {
    if (path.includes('/traces/join') && (joinCount += 1) > 6) await deletion.promise;
    return path;
  });
  let csv = '';
  const outcome = await readLines(
    buildUrl(client.cells.url, 'spans', { q: 'service:pay', ...day }),
    async ({ data = '' }) => {
      if (csv === '' && data !== '') {
        const [headers, body] = [
          { 'content-type': 'application/octet-stream' },
          Buffer.from(deriveTraceId('doomed'), 'hex'),
        ];
        expect((await fetch(`${cell?.url}/api/v1/deletions`, { method: 'POST', headers, body })).status).toBe(200);
        deletion.resolve();
      }
      csv += data;
    },
  );
  expect(outcome).toMatchObject({ kind: 'result', isComplete: true, rows: paymentsOfDay.length });
  expect(csv).not.toContain(deriveTraceId('doomed'));
});

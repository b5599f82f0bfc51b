/** DuckDB, ClickHouse and Spark run the code in the manual, and get the same totals as Quorate. */
import { execFile } from 'node:child_process';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { dayMs } from '../../src/common/units.ts';
import { TestNode } from '../api/test-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { waitUntilArchived } from '../support/archived-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
import { install, pythonCommand, type Skip } from './install.ts';

const directory = createTestDirectory('archive-engines', afterAll);
const [location, listPath] = [join(directory, 'archive'), join(directory, 'files.txt')];
const startMs = Math.floor(Date.now() / dayMs) * dayMs - dayMs / 2;
const toDay = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

function pay(number: number, atMs = startMs + number): JsonSpan {
  const values = { amount: `${number}.25`, currency: number % 2 === 0 ? 'EUR' : 'USD' };
  return {
    trace: `pay-${number}`,
    id: 'charge',
    service: 'payment',
    values,
    startNs: toNs(atMs),
    endNs: toNs(atMs + 5),
  };
}

interface Scenario {
  readonly paths: readonly string[];
  /** The rows of the two example queries. */
  readonly results: readonly (readonly string[])[];
}
let scenarios: readonly [withoutTenants: Scenario, all: Scenario];

beforeAll(async () => {
  const node = await TestNode.start({
    archive: { location, everyMs: 1_000, keep: [], duckdb: null },
    trustsTenantHeader: true,
  });
  const listFiles = async (): Promise<string[]> =>
    (await runCli(['archive', 'files', '--url', node.url])).stdout.trim().split('\n');
  // The first file has no `Tenant` column.
  await sendSpans(node.url, [pay(1), pay(2), pay(3)]);
  await sendLogs(node.url, [{ trace: 'pay-1', span: 'charge', service: 'payment', eventName: 'paid' }]);
  await waitUntilArchived(node, 4);
  const firstPaths = await listFiles();
  await sendSpans(node.url, [pay(1), pay(2), pay(4, startMs - 10 * dayMs)]);
  await sendSpans(node.url, [pay(1)], { 'x-scope-orgid': 'production' });
  await waitUntilArchived(node, 8);
  const query = 'q=service:payment&measure=sum(amount)&by=currency&from=0&archive=true';
  expect(
    (
      await (
        await fetch(`${node.url}/api/v1/export/groups?${query}`, { headers: { 'x-scope-orgid': 'default' } })
      ).text()
    )
      .trim()
      .split(/\r?\n/)
      .slice(1),
  ).toEqual(['EUR,6.5', 'USD,4.5']);
  const [day, lateDay] = [toDay(startMs), toDay(startMs - 10 * dayMs)];
  scenarios = [
    { paths: firstPaths, results: [['default EUR 2.25', 'default USD 4.5'], [`${day} 3`]] },
    {
      paths: await listFiles(),
      results: [
        ['default EUR 6.5', 'default USD 4.5', 'production USD 1.25'],
        [`${lateDay} 1`, `${day} 4`],
      ],
    },
  ];
  await node.stop();
});

/** Returns the code blocks of a section, rewritten for this archive. */
function readCode(page: string, heading: string): string[] {
  const text = readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8');
  const section = text.split(/^#+ /m).find((part) => part.startsWith(`${heading}\n`)) ?? '';
  const examples = {
    '/archive/quorate': location,
    '/tmp/files.txt': listPath,
    '2026-12-01': '2000-01-01',
    '2027-01-01': '2100-01-01',
  };
  const pattern = new RegExp(Object.keys(examples).join('|'), 'g');
  return Array.from(section.matchAll(/```(?:sql|python)\n(.*?)```/gs), ([, code = '']) =>
    code.replaceAll(pattern, (example) => examples[example as keyof typeof examples]),
  );
}

/** `setup` defines `query`, which returns the rows of a statement, and `create_view`. */
async function runPython(packages: string, setup: string, body: string, input: unknown): Promise<unknown> {
  const script = `import json, sys\ninput = json.loads(sys.argv[1])\n${setup}\n${body}\nprint(json.dumps(result))`;
  const env = {
    ...process.env,
    PYTHONPATH: packages,
    SPARK_HOME: join(packages, 'pyspark'),
    SPARK_LOCAL_IP: '127.0.0.1',
    TZ: 'UTC',
  };
  const { stdout } = await promisify(execFile)(pythonCommand, ['-c', script, JSON.stringify(input)], {
    env,
    cwd: directory,
  });
  return JSON.parse(stdout.trim().split('\n').at(-1) ?? '');
}

const installPackages = (name: string, args: readonly string[], skip: Skip): Promise<string> =>
  install(
    {
      name,
      command: pythonCommand,
      args: ['-m', 'pip', 'install', '--quiet', '--target', '.', ...args],
      timeoutMs: 900_000,
    },
    skip,
  );
const installEmbedded = (skip: Skip): Promise<string> =>
  installPackages('duckdb-chdb', ['--no-deps', 'duckdb', 'chdb-core'], skip);

const duckdb = `
import duckdb
query = lambda sql: duckdb.execute(sql).fetchall()
create_view = lambda code: query('DROP VIEW IF EXISTS spans;' + code)`;
const clickhouse = `
from chdb import session
connection = session.Session()
query = lambda sql: [json.loads(line) for line in str(connection.query(sql, 'JSONCompactEachRow')).splitlines()]
create_view = lambda code: (query('DROP VIEW IF EXISTS spans'), query(code))
query('CREATE DATABASE d'); query('USE d')`;
const spark = `
import time
from pyspark.sql import SparkSession
spark = (SparkSession.builder.master('local-cluster[2,1,1024]').config('spark.ui.enabled', False)
  .config('spark.driver.host', '127.0.0.1').config('spark.sql.shuffle.partitions', 4)
  .config('spark.scheduler.minRegisteredResourcesRatio', 1).config('spark.scheduler.maxRegisteredResourcesWaitingTime', '240s')
  .getOrCreate())
count_executors = lambda: spark.sparkContext._jsc.sc().getExecutorMemoryStatus().size() - 1
for attempt in range(240):
    if count_executors() < 2: time.sleep(1)
assert count_executors() == 2
query = lambda sql: spark.sql(sql).collect()
create_view = lambda code: exec(code, {'spark': spark})`;

const runExamples = `
from decimal import Decimal
format = lambda value: '%g' % value if isinstance(value, (Decimal, float, int)) else str(value)
result = []
for paths in input['lists']:
    open(input['listPath'], 'w').write(''.join(path + '\\n' for path in paths))
    create_view(input['view'])
    result.append([[' '.join(map(format, row)) for row in query(sql)] for sql in input['examples']])`;

test.for([
  ['DuckDB', duckdb],
  ['ClickHouse', clickhouse],
  ['Spark', spark],
] as const)(
  '%s counts resent and late spans once for each tenant, and reads only the listed files',
  { timeout: 1_200_000 },
  async ([engine, setup], { skip }) => {
    const packages = await (engine === 'Spark'
      ? installPackages('pyspark-4.3.0', ['pyspark==4.3.0'], skip)
      : installEmbedded(skip));
    const [[view], examples] = [readCode('retention.md', engine), readCode('retention.md', 'Example queries')];
    const input = { view, examples, listPath, lists: scenarios.map(({ paths }) => paths) };
    expect(await runPython(packages, setup, runExamples, input)).toEqual(scenarios.map(({ results }) => results));
  },
);

const loadTables = `
# The tables that the OpenTelemetry Collector's ClickHouse exporter creates.
query('''CREATE TABLE otel_traces (Timestamp DateTime64(9), TraceId String, SpanId String, ParentSpanId String, TraceState String,
  SpanName LowCardinality(String), SpanKind LowCardinality(String), ServiceName LowCardinality(String),
  ResourceAttributes Map(LowCardinality(String), String), ScopeName String, ScopeVersion String,
  SpanAttributes Map(LowCardinality(String), String), Duration UInt64, StatusCode LowCardinality(String), StatusMessage String,
  Events Nested (Timestamp DateTime64(9), Name LowCardinality(String), Attributes Map(LowCardinality(String), String)),
  Links Nested (TraceId String, SpanId String, TraceState String, Attributes Map(LowCardinality(String), String))
  ) ENGINE = MergeTree ORDER BY Timestamp''')
query('''CREATE TABLE otel_logs (Timestamp DateTime64(9), TimestampTime DateTime DEFAULT toDateTime(Timestamp), TraceId String,
  SpanId String, TraceFlags UInt8, SeverityText LowCardinality(String), SeverityNumber UInt8, ServiceName LowCardinality(String),
  Body String, ResourceSchemaUrl LowCardinality(String), ResourceAttributes Map(LowCardinality(String), String),
  ScopeSchemaUrl LowCardinality(String), ScopeName String, ScopeVersion LowCardinality(String),
  ScopeAttributes Map(LowCardinality(String), String), LogAttributes Map(LowCardinality(String), String), EventName String
  ) ENGINE = MergeTree ORDER BY Timestamp''')
for sql in input: query(sql)
result = query("SELECT count(), uniqExact(TraceId), (SELECT groupArray(EventName) FROM otel_logs) FROM otel_traces")`;

test("ClickHouse loads the files into the exporter's tables, without copies", async ({ skip }) => {
  const statements = readCode('archive-reference.md', 'Load the files into ClickHouse').flatMap((code) =>
    code.trim().split('\n'),
  );
  expect(await runPython(await installEmbedded(skip), clickhouse, loadTables, statements)).toEqual([[4, 4, ['paid']]]);
});

test('DuckDB removes a trace from a file', async ({ skip }) => {
  copyFileSync(scenarios[0].paths[0] ?? '', join(directory, 'FILE.parquet'));
  writeFileSync(listPath, 'FILE.new\n');
  const [copy = ''] = readCode('archive-reference.md', 'Delete a trace');
  const statements = [copy.replace(/[\da-f]{32}/, deriveTraceId('pay-2')), ...readCode('retention.md', 'DuckDB')];
  const body =
    'for sql in input: query(sql)\nresult = query("SELECT SpanAttributes[\'amount\'] FROM spans ORDER BY ALL")';
  expect(await runPython(await installEmbedded(skip), duckdb, body, statements)).toEqual([['1.25'], ['3.25']]);
});

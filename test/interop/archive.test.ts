/**
 * The archive with real third-party software: an S3 server stores it, and DuckDB and ClickHouse read it as described in
 * docs/archive.md.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { globSync, mkdirSync, readFileSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { type CliResult, runCli as runQuorate } from '../cli/run-quorate.ts';
import { startArchivedNode } from '../support/archived-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { installDuckDbCli } from './duckdb.ts';
import { install } from './install.ts';
import { startS3 } from './s3-server.ts';

const directory = createTestDirectory('archive-peers', afterAll);
const spans = 1_500;

async function startNodeWithSpans(): Promise<TestNode> {
  const node = await TestNode.start({ trustsTenantHeader: true });
  onTestFinished(async () => node.stop());
  const workload = new OtlpWorkload({ seed: 3, batches: 1, spansPerBatch: spans, startMs: Date.now() - 60_000 });
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(workload.body(0));
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  return node;
}

/** Returns the SQL statements in docs/archive.md, rewritten for the given archive. */
function readDocumentedSql(archive: string): string[] {
  const page = readFileSync(new URL('../../docs/archive.md', import.meta.url), 'utf8');
  const blocks = Array.from(page.matchAll(/```sql\n(.*?)```/gs), ([, sql = '']) => sql);
  return blocks
    .flatMap((sql) => sql.replaceAll('/archive/quorate', archive).split(';\n'))
    .filter((statement) => statement !== '');
}

const duckdbScript = `
import duckdb, glob, json, os, re, sys
archive, *statements = json.load(sys.stdin)
files = f"read_parquet('{archive}/spans/**/*.parquet')"
query = lambda sql: duckdb.execute(sql).fetchall()
[[trace, user, service, month]] = query(f"SELECT TraceId, SpanAttributes['user.id'], ServiceName, strftime(Timestamp, '%Y-%m') FROM {files} WHERE SpanAttributes['user.id'] <> '' LIMIT 1")
path = max(glob.glob(f'{archive}/spans/*/*/*.parquet'), key=os.path.getsize)
# These are replaced in one pass, because one value can contain another example: the path contains today's date.
examples = {
    '4bf92f3577b34da6a3ce929d0e0e4736': trace, '4711': user, "'payment'": f"'{service}'",
    'FILE.parquet': path, 'FILE.new': f'{archive}/new.parquet', '2026-12-01': '2000-01-01', '2027-01-01': '2100-01-01',
}
results = [query(f'SELECT count(*) FROM {files}')[0][0]]
for sql in statements:
    if 'Tenant' in sql and 'GROUP BY' in sql:
        results.append(query(sql))
        continue
    if '/logs/' in sql:
        results.append(len(query(sql)))
        continue
    sql = re.sub('|'.join(map(re.escape, examples)), lambda match: examples[match[0]], sql)
    results.append(len(query(sql)))
results.append(query(f"SELECT count(*) FROM '{archive}/new.parquet' WHERE TraceId = '{trace}'")[0][0])
results.append(query(f"SELECT count(*) FROM {files} WHERE TraceId = '{trace}'")[0][0])
print(json.dumps(results))
`;

const clickhouseScript = `
import json, sys
from chdb import session
query = session.Session().query
statements = json.load(sys.stdin)
query('CREATE DATABASE d'); query('USE d')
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
for sql in statements: query(sql)
records = '''SELECT count() FROM otel_logs WHERE Body = 'declined' AND ServiceName = 'payment'
  AND LogAttributes['exception.type'] = 'CardDeclined' AND length(TraceId) = 32 AND Timestamp > now() - INTERVAL 1 DAY'''
print(str(query(f"SELECT count(), countIf(ServiceName = ''), sum(length(Events.Name)) > 0, ({records}) FROM otel_traces", 'JSONCompactEachRow')).strip())
`;

async function runPython(packages: string, script: string, input: unknown): Promise<unknown> {
  const child = spawn('python3', ['-c', script], { env: { ...process.env, PYTHONPATH: packages }, stdio: 'pipe' });
  child.stdin.end(JSON.stringify(input));
  let [output, errors] = ['', ''];
  child.stdout.on('data', (text: Buffer) => (output += String(text)));
  child.stderr.on('data', (text: Buffer) => (errors += String(text)));
  const [code] = (await once(child, 'close')) as [number | null];
  expect({ code, errors: code === 0 ? '' : errors }).toEqual({ code: 0, errors: '' });
  return JSON.parse(output.trim().split('\n').at(-1) ?? '');
}

// Query engines take the schema from the first file in name order. The old files are in `keep=always`, so the new ones
// sort before them in `keep=400d` and after them in `keep=zz`.
test.for(['400d', 'zz'])(
  'DuckDB and ClickHouse run the documented SQL on a mix of old and new file schemas (keep=%s)',
  async (keep, { skip }) => {
    const packages = await install(
      {
        name: 'duckdb-chdb',
        command: 'pip',
        args: ['install', '--quiet', '--no-deps', '--target', '.', 'duckdb', 'chdb-core'],
      },
      skip,
    );
    const { url } = await startNodeWithSpans();
    const values = { 'exception.type': 'CardDeclined' };
    const record = { trace: 'pay', span: 'charge', service: 'payment', body: 'declined', values };
    await sendLogs(url, [record, record]);
    const archive = join(directory, `archive-${keep}`);
    const write = async (): Promise<void> =>
      expect(await runQuorate(['archive', 'write', '--url', url, '--to', archive])).toMatchObject({
        code: 0,
        stderr: '',
      });
    const listFiles = (): string[] => globSync(join(archive, '{spans,logs}/**/*.parquet'));
    // These files have no Tenant and Writer columns, like those of earlier releases.
    await write();
    const oldFiles = listFiles();
    const [headers, startNs] = [{ 'x-scope-orgid': 'production' }, toNs(Date.now())];
    await sendSpans(url, [{ trace: 'refund', id: 'refund', service: 'payment', startNs, endNs: startNs }], headers);
    await sendLogs(url, [{ trace: 'refund', span: 'refund', service: 'payment', body: 'declined', values }], headers);
    await write();
    for (const path of listFiles().filter((file) => !oldFiles.includes(file))) {
      const newPath = path.replace('keep=always', `keep=${keep}`);
      mkdirSync(dirname(newPath), { recursive: true });
      renameSync(path, newPath);
    }

    const sql = readDocumentedSql(archive);
    const forClickhouse = sql.filter((statement) => statement.includes('INFILE'));
    const forDuckdb = sql.filter((statement) => !statement.includes('INFILE'));
    expect([forClickhouse.length, forDuckdb.length]).toEqual([2, 6]);
    const counts = (await runPython(packages, duckdbScript, [archive, ...forDuckdb])) as number[];
    const [all, customerRows = 0, failedDays = 0, traceRows, exceptions, tenants, copied, remaining, before] = counts;
    expect({ all, exceptions, copied, remaining }).toEqual({ all: spans + 1, exceptions: 2, copied: 1, remaining: 0 });
    expect(tenants).toEqual([
      ['default', '', spans],
      ['production', '', 1],
    ]);
    expect(Math.min(customerRows, failedDays)).toBeGreaterThan(0);
    expect(traceRows).toBe(before);
    expect(await runPython(packages, clickhouseScript, forClickhouse)).toEqual([spans + 1, 0, 1, 3]);
  },
);

test('writes the archive to an S3 server, and explains configuration errors', async ({ skip }) => {
  const { endpoint, client, environment } = await startS3(join(directory, 'minio'), skip);
  const { url } = await startNodeWithSpans();
  const write = (overrides: Readonly<Record<string, string>> = {}): Promise<CliResult> =>
    runQuorate(['archive', 'write', '--url', url, '--to', 's3://traces/quorate'], { ...environment, ...overrides });
  expect(await write()).toMatchObject({ code: 1, stderr: expect.stringContaining('bucket traces does not exist') });
  expect((await client.fetch(`${endpoint}/traces`, { method: 'PUT' })).status).toBe(200);
  expect(await write({ AWS_SECRET_ACCESS_KEY: 'wrong' })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('AWS_SECRET_ACCESS_KEY does not match AWS_ACCESS_KEY_ID'),
  });
  expect(await write()).toMatchObject({ code: 0, stdout: expect.stringContaining('Added 1,500 spans') });
  expect(await write()).toMatchObject({ code: 0, stdout: expect.stringContaining('has no new spans') });
  const list = await (await client.fetch(`${endpoint}/traces?list-type=2&prefix=quorate%2Fspans%2F`)).text();
  expect(list.match(/<Key>[^<]*\.parquet<\/Key>/g)).toHaveLength(1);
});

test('a node finds archived traces on an S3 server, by ID and with DuckDB', async ({ skip }) => {
  const duckdb = await installDuckDbCli(skip);
  const { endpoint, client, environment } = await startS3(join(directory, 'minio-reads'), skip);
  expect((await client.fetch(`${endpoint}/traces`, { method: 'PUT' })).status).toBe(200);
  for (const [name, value] of Object.entries(environment)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { node, traceIds } = await startArchivedNode({ location: 's3://traces/quorate', duckdb }, { traces: 3 });
  onTestFinished(async () => node.stop());
  const [traceId = ''] = traceIds;
  const lookup = await fetch(`${node.url}/api/v1/traces/${traceId}`);
  expect([lookup.status, lookup.headers.get('quorate-partial'), await lookup.text()]).toEqual([
    200,
    null,
    expect.stringContaining('step 1') as string,
  ]);
  const search = async (q: string): Promise<readonly { readonly traceId: string }[]> => {
    const response = await fetch(`${node.url}/api/v1/traces?${new URLSearchParams({ archive: 'true', q }).toString()}`);
    const text = await response.text();
    expect([response.status, text]).toEqual([200, expect.anything()]);
    return (JSON.parse(text) as { readonly traces: readonly { readonly traceId: string }[] }).traces;
  };
  expect((await search('service:small n=1')).map((trace) => trace.traceId).toSorted()).toEqual(traceIds.toSorted());
  expect(await search('service:small n=7')).toEqual([]);
});

test('a deletion removes old object versions, and reports those that Object Lock retains', async ({ skip }) => {
  const { endpoint, client, environment } = await startS3(join(directory, 'minio-versions'), skip);
  const bucket = `${endpoint}/traces`;
  const withLock = { 'x-amz-bucket-object-lock-enabled': 'true' };
  expect((await client.fetch(bucket, { method: 'PUT', headers: withLock })).status).toBe(200);
  for (const [name, value] of Object.entries(environment)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { node, traceIds } = await startArchivedNode({ location: 's3://traces/quorate', duckdb: null }, { traces: 3 });
  onTestFinished(async () => node.stop());
  const listVersions = async (): Promise<string[]> => {
    const list = await (await client.fetch(`${bucket}?versions&prefix=quorate%2Fspans%2F`)).text();
    const matches = list.matchAll(/<Version>.*?<Key>([^<]*)<.*?<VersionId>([^<]*)</gs);
    return Array.from(matches, ([, key, id]) => `${key}?versionId=${id}`);
  };
  const before = await listVersions();
  const setLegalHold = async (status: 'ON' | 'OFF'): Promise<void> => {
    const body = `<LegalHold><Status>${status}</Status></LegalHold>`;
    const headers = { 'content-md5': createHash('md5').update(body).digest('base64') };
    for (const version of before)
      expect((await client.fetch(`${bucket}/${version}&legal-hold`, { method: 'PUT', body, headers })).status).toBe(
        200,
      );
  };
  const waitForStatus = (pattern: RegExp): Promise<boolean> =>
    eventually(
      String(pattern),
      async () => pattern.test((await runQuorate(['deletions', '1', '--url', node.url])).stdout),
      {
        timeoutMs: 120_000,
      },
    );
  await setLegalHold('ON');
  expect(await runQuorate(['trace', 'delete', traceIds[0] ?? '', '--url', node.url])).toMatchObject({ code: 0 });
  // If an archive period ended after the first trace, that trace has a file of its own, which is removed instead.
  await waitForStatus(
    /archive +(?:purge in progress|1 file left to rewrite).*failed to delete 1 old object version.*Object Lock/,
  );
  await setLegalHold('OFF');
  await waitForStatus(/archive +1 file, purged at/);
  const after = await listVersions();
  expect(before.filter((version) => !after.includes(version))).toHaveLength(1);
  for (const traceId of traceIds.slice(1))
    expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
});

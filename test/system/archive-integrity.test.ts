/** How a corrupt, replaced or missing archive file is reported and resolved, and what keeps working in the meantime. */
import { copyFileSync, globSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type CliResult, runCli } from '../cli/run-quorate.ts';
import { writeFakeDuckDb } from '../support/archived-node.ts';
import { TestCluster } from '../support/cluster.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { fetchMetric } from '../support/metrics.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';

const directory = createTestDirectory('archive-integrity', afterAll);
const location = join(directory, 'archive');
const duckdb = join(directory, 'duckdb');
const audit = join(directory, 'audit.jsonl');
const random = new SeededRandom(47);
let cluster: TestCluster;
/** A follower, once the cluster is set up. */
let node: { readonly url: string };

/** Trace IDs, named after the archive file that contains them. `split` has spans in the first two files. */
const [onlyFirst, split, onlySecond, alsoSecond, onlyThird] = Array.from({ length: 5 }, () =>
  random.bytes(16).toString('hex'),
) as [string, string, string, string, string];
let [firstFile, secondFile, thirdFile] = ['', '', ''];
let firstBytes: Buffer;

const quorate = (...args: string[]): Promise<CliResult> => runCli(args, { QUORATE_URL: node.url });
const get = (path: string): Promise<Response> => fetch(node.url + path);
const countFaultyFiles = (): Promise<number> => fetchMetric(node.url, 'quorate_archive_faulty_files');
const listParquetFiles = (): string[] => globSync('spans/**/*.parquet', { cwd: location }).toSorted();
const verify = (...flags: string[]): Promise<CliResult> => quorate('verify', '--url', node.url, ...flags);
const containing = (text: string): string => expect.stringContaining(text) as string;

/**
 * Exports one span per trace, waits until the archive holds `spansAfter` spans, and returns the last archived index.
 */
async function exportAndArchive(traceIds: readonly string[], spansAfter: number): Promise<number> {
  const body = Buffer.concat(traceIds.map((traceId) => createSmallExport(random, { spans: 1, traceId }).body));
  const headers = { 'content-type': 'application/x-protobuf' };
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  let status = { spans: 0, archivedTo: 0 };
  await eventually('an archive file', async () => {
    status = ((await (await get('/api/v1/cluster')).json()) as { archive: typeof status }).archive;
    return status.spans === spansAfter;
  });
  return status.archivedTo;
}

beforeAll(async () => {
  writeFakeDuckDb(duckdb, [split, onlySecond]);
  const settings = {
    QUORATE_ARCHIVE: location,
    QUORATE_ARCHIVE_EVERY: '1s',
    QUORATE_DUCKDB: duckdb,
    QUORATE_AUDIT: audit,
  };
  cluster = await TestCluster.start({ settings });
  node = cluster.client('n1');
  await exportAndArchive([onlyFirst, split], 2);
  await exportAndArchive([split, onlySecond, alsoSecond], 5);
  const archivedTo = await exportAndArchive([onlyThird], 6);
  // A linearizable lookup forces each node to apply all entries.
  for (const { url } of cluster.clients) expect((await fetch(`${url}/api/v1/traces/${onlyThird}`)).status).toBe(200);
  await Promise.all(cluster.nodes.map((member) => member.stop()));
  for (const { data } of cluster.nodes) await trimLog(data, archivedTo);
  [firstFile = '', secondFile = '', thirdFile = ''] = listParquetFiles();
  firstBytes = readFileSync(join(location, firstFile));
  writeFileSync(
    join(location, firstFile),
    firstBytes.map((byte, offset) => (offset === 60 ? byte ^ 1 : byte)),
  );
  await cluster.startAll();
  [node = node] = cluster.clientsExcept((await cluster.leader()).id);
});
afterAll(async () => cluster.stop());

test('verify detects a corrupt file that was never read, and the node raises the alert', async () => {
  expect(await countFaultyFiles()).toBe(0);
  expect((await verify('--skip-archive')).code).toBe(0);
  const { code, stdout } = await verify('--json');
  // `sound` is the overall verdict.
  expect([code, JSON.parse(stdout)]).toMatchObject([
    1,
    { sound: false, archive: { files: 3, faults: [{ name: firstFile, problem: 'corrupt' }] } },
  ]);
  expect(await countFaultyFiles()).toBe(1);
  // Every node reports the faults that any node has detected.
  const otherUrl = cluster.clients.find(({ url }) => url !== node.url)?.url ?? '';
  for (const args of [['archive'], ['cluster', 'status']])
    expect((await quorate(...args, '--url', otherUrl)).stdout).toContain(`ALARM: archive file ${firstFile} is corrupt`);
});

test('no API serves a trace from the corrupt file, or presents a partial trace as complete', async () => {
  for (const path of [
    '/api/v1/traces',
    '/jaeger/api/traces',
    '/jaeger/api/v3/traces',
    '/zipkin/api/v2/trace',
    '/tempo/api/traces',
  ]) {
    const response = await get(`${path}/${onlyFirst}`);
    expect([path, response.status, await response.text()]).toEqual([path, 503, containing(firstFile)]);
    expect([path, (await get(`${path}/${onlySecond}`)).status]).toEqual([path, 200]);
  }
  for (const path of ['/jaeger/api/v3/traces', '/zipkin/api/v2/trace'])
    expect([path, (await get(`${path}/${split}`)).status]).toEqual([path, 503]);
  for (const path of ['/jaeger/api/traces', '/tempo/api/v2/traces'])
    expect([path, await (await get(`${path}/${split}`)).text()]).toEqual([path, containing(firstFile)]);
  expect(Object.fromEntries((await get(`/api/v1/traces/${split}`)).headers)).toMatchObject({
    'quorate-gaps': `faulty-file; file=${firstFile}; problem=corrupt`,
  });
  expect(await quorate('trace', 'get', split)).toMatchObject({ code: 1, stdout: containing(firstFile) });
  expect(await quorate('trace', 'get', onlyFirst)).toMatchObject({ code: 1, stderr: containing(firstFile) });
});

test('a search returns readable traces, except those that an unreadable span could exclude', async () => {
  const result = await quorate('trace', 'search', 'service:small', '--archive', '--json');
  expect(result).toMatchObject({ code: 1, stderr: containing(firstFile) });
  expect([split, onlySecond].map((traceId) => result.stdout.includes(traceId))).toEqual([true, true]);
  const query = new URLSearchParams({ archive: 'true', q: '{service:small} !{error}' });
  expect(await (await get(`/api/v1/traces?${String(query)}`)).json()).toMatchObject({
    traces: [{ traceId: onlySecond }],
    skippedFiles: [{ name: firstFile }],
  });
});

test('a deletion purges the intact files immediately, and completes when the corrupt file is restored', async () => {
  await quorate('trace', 'delete', split);
  await eventually('the second file is rewritten', async () => !listParquetFiles().includes(secondFile));
  // Only the current leader knows why the deletion is unfinished.
  await eventually('the deletion to report the corrupt file', async () => {
    const { url } = cluster.client((await cluster.leader()).id);
    return (await (await fetch(`${url}/api/v1/deletions/1`)).text()).includes(firstFile);
  });
  expect(listParquetFiles()).toContain(firstFile);

  writeFileSync(join(location, firstFile), firstBytes);
  await eventually('the alert to clear', async () => (await countFaultyFiles()) === 0);
  await eventually('the first file is rewritten', async () => !listParquetFiles().includes(firstFile));
  expect((await get(`/api/v1/traces/${onlyFirst}`)).status).toBe(200);
  expect(await verify()).toMatchObject({ code: 0, stdout: containing('Archive: 3 files') });
});

test('serves a manually replaced file only after it is accepted, and audits the acceptance', async () => {
  const [, rewritten = ''] = listParquetFiles();
  copyFileSync(join(location, thirdFile), join(location, rewritten));
  const accept = (...flags: string[]): Promise<CliResult> =>
    quorate('archive', 'accept', join(location, rewritten), '--ticket', 'DSR-812', ...flags);
  expect(await accept()).toMatchObject({ code: 0, stdout: containing('Add --yes') });
  expect((await accept('--lost', '--yes')).code).toBe(1);
  expect((await get(`/api/v1/traces/${onlySecond}`)).status).toBe(503);

  expect(await accept('--yes')).toMatchObject({ code: 0, stdout: containing('Accepted') });
  expect((await get(`/api/v1/traces/${onlySecond}`)).status).toBe(404);
  expect([(await verify()).code, await countFaultyFiles()]).toEqual([0, 0]);
  await eventually('the audit line', async () => /DSR-812.*"result":"accepted"/.test(readFileSync(audit, 'utf8')));
});

test('clears the alert when a missing file reappears', async () => {
  renameSync(join(location, thirdFile), join(directory, 'away'));
  expect([(await verify()).code, await countFaultyFiles()]).toEqual([1, 1]);
  renameSync(join(directory, 'away'), join(location, thirdFile));
  await eventually('the alert to clear', async () => (await countFaultyFiles()) === 0);
});

test('requires --lost to accept the loss of a missing file', async () => {
  rmSync(join(location, thirdFile));
  const accept = (...flags: string[]): Promise<CliResult> =>
    quorate('archive', 'accept', thirdFile, '--ticket', 'INC-3', '--yes', ...flags);
  expect(await accept()).toMatchObject({ code: 1, stderr: containing('--lost') });
  expect((await accept('--lost')).code).toBe(0);
  expect(await verify()).toMatchObject({ code: 0, stdout: containing('Archive: 2 files') });
  expect(await accept('--lost')).toMatchObject({ code: 1, stderr: containing('not found in the archive') });
});

test.for([
  {},
  { file: 'x' },
  { file: 'x', ticket: ' ' },
  { file: 'x', ticket: 't', accept: true },
  { file: 'x', ticket: 't', accept: {} },
  { file: 'x', ticket: 't', accept: { sha256: 'abc' } },
  { file: 'x', ticket: 't', yes: true },
])('rejects the invalid accept request %j', async (body) => {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  expect((await fetch(`${node.url}/api/v1/cluster/archive/accept`, request)).status).toBe(400);
});

/** What an operator sees of a faulty archive file, what keeps working meanwhile, and how the fault ends. */
import { copyFileSync, globSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Outcome, run } from '../cli/run-quorate.ts';
import { fakeDuckDb } from '../support/archived-node.ts';
import { TestCluster } from '../support/cluster.ts';
import { directoryForTest } from '../support/for-test.ts';
import { metric } from '../support/metrics.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';

const directory = directoryForTest('archive-integrity', afterAll);
const place = join(directory, 'archive');
const duckdb = join(directory, 'duckdb');
const audit = join(directory, 'audit.jsonl');
const random = new SeededRandom(47);
let cluster: TestCluster;
/** A follower, once the cluster is set up. */
let node: { readonly url: string };

/** The traces of three files. `split` has spans in the first two. */
const [onlyFirst, split, onlySecond, alsoSecond, onlyThird] = Array.from({ length: 5 }, () =>
  random.bytes(16).toString('hex'),
) as [string, string, string, string, string];
let [first, second, third] = ['', '', ''];
let firstBytes: Buffer;

const quorate = (...words: string[]): Promise<Outcome> => run(words, { QUORATE_URL: node.url });
const get = (path: string): Promise<Response> => fetch(node.url + path);
const faultyFiles = (): Promise<number> => metric(node.url, 'quorate_archive_faulty_files');
const parquetFiles = (): string[] => globSync('spans/**/*.parquet', { cwd: place }).toSorted();
const verify = (...flags: string[]): Promise<Outcome> => quorate('verify', '--url', node.url, ...flags);
const containing = (text: string): string => expect.stringContaining(text) as string;

async function archiveFile(traceIds: readonly string[], spansAfter: number): Promise<number> {
  const body = Buffer.concat(traceIds.map((traceId) => smallExport(random, { spans: 1, traceId }).body));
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
  fakeDuckDb(duckdb, [split, onlySecond]);
  const settings = {
    QUORATE_ARCHIVE: place,
    QUORATE_ARCHIVE_EVERY: '1s',
    QUORATE_DUCKDB: duckdb,
    QUORATE_AUDIT: audit,
  };
  cluster = await TestCluster.start({ settings, extendDeadlines: true });
  node = cluster.client('n1');
  await archiveFile([onlyFirst, split], 2);
  await archiveFile([split, onlySecond, alsoSecond], 5);
  const end = await archiveFile([onlyThird], 6);
  // A lookup makes each node apply all entries.
  for (const { url } of cluster.clients) expect((await fetch(`${url}/api/v1/traces/${onlyThird}`)).status).toBe(200);
  await Promise.all(cluster.nodes.map((one) => one.stop()));
  for (const { data } of cluster.nodes) await trimLog(data, end);
  [first = '', second = '', third = ''] = parquetFiles();
  firstBytes = readFileSync(join(place, first));
  writeFileSync(
    join(place, first),
    firstBytes.map((byte, at) => (at === 60 ? byte ^ 1 : byte)),
  );
  await cluster.startAll();
  [node = node] = cluster.others((await cluster.leader()).id);
});
afterAll(async () => cluster.stop());

test('verify finds a file that nobody has read, and the node raises the alert', async () => {
  expect(await faultyFiles()).toBe(0);
  expect((await verify('--skip-archive')).code).toBe(0);
  const { code, stdout } = await verify('--json');
  expect([code, JSON.parse(stdout)]).toMatchObject([
    1,
    { sound: false, archive: { files: 3, faults: [{ name: first, problem: 'corrupt' }] } },
  ]);
  expect(await faultyFiles()).toBe(1);
  // Every node reports what any of them has found.
  const other = cluster.clients.find(({ url }) => url !== node.url)?.url ?? '';
  for (const words of [['archive'], ['cluster', 'status']])
    expect((await quorate(...words, '--url', other)).stdout).toContain(`ALARM: archive file ${first} is corrupt`);
});

test('no API serves a trace from the corrupt file, or a part of a trace as if it were whole', async () => {
  for (const path of [
    '/api/v1/traces',
    '/jaeger/api/traces',
    '/jaeger/api/v3/traces',
    '/zipkin/api/v2/trace',
    '/tempo/api/traces',
  ]) {
    const response = await get(`${path}/${onlyFirst}`);
    expect([path, response.status, await response.text()]).toEqual([path, 503, containing(first)]);
    expect([path, (await get(`${path}/${onlySecond}`)).status]).toEqual([path, 200]);
  }
  for (const path of ['/jaeger/api/v3/traces', '/zipkin/api/v2/trace'])
    expect([path, (await get(`${path}/${split}`)).status]).toEqual([path, 503]);
  for (const path of ['/jaeger/api/traces', '/tempo/api/v2/traces'])
    expect([path, await (await get(`${path}/${split}`)).text()]).toEqual([path, containing(first)]);
  expect(Object.fromEntries((await get(`/api/v1/traces/${split}`)).headers)).toMatchObject({
    'quorate-partial': 'archive',
    'quorate-skipped-files': `${first}; problem=corrupt`,
  });
  expect(await quorate('trace', 'get', split)).toMatchObject({ code: 1, stdout: containing(first) });
  expect(await quorate('trace', 'get', onlyFirst)).toMatchObject({ code: 1, stderr: containing(first) });
});

test('a search returns what is readable, but no trace that its unreadable spans could exclude', async () => {
  const found = await quorate('trace', 'search', 'service:small', '--archive', '--json');
  expect(found).toMatchObject({ code: 1, stderr: containing(first) });
  expect([split, onlySecond].map((traceId) => found.stdout.includes(traceId))).toEqual([true, true]);
  const query = new URLSearchParams({ archive: 'true', q: '{service:small} !{error}' });
  expect(await (await get(`/api/v1/traces?${String(query)}`)).json()).toMatchObject({
    traces: [{ traceId: onlySecond }],
    skippedFiles: [{ name: first }],
  });
});

test('a deletion cleans the other files at once, and finishes when the file is restored', async () => {
  await quorate('trace', 'delete', split);
  await eventually('the second file is rewritten', async () => !parquetFiles().includes(second));
  // Only the current leader knows why the deletion is unfinished.
  await eventually('the fault is named', async () => {
    const { url } = cluster.client((await cluster.leader()).id);
    return (await (await fetch(`${url}/api/v1/deletions/1`)).text()).includes(first);
  });
  expect(parquetFiles()).toContain(first);

  writeFileSync(join(place, first), firstBytes);
  await eventually('the alert ends', async () => (await faultyFiles()) === 0);
  await eventually('the first file is rewritten', async () => !parquetFiles().includes(first));
  expect((await get(`/api/v1/traces/${onlyFirst}`)).status).toBe(200);
  expect(await verify()).toMatchObject({ code: 0, stdout: containing('Archive: 3 files') });
});

test('a file that was replaced by hand is served only once it is accepted, which is audited', async () => {
  const [, rewritten = ''] = parquetFiles();
  copyFileSync(join(place, third), join(place, rewritten));
  const accept = (...flags: string[]): Promise<Outcome> =>
    quorate('archive', 'accept', join(place, rewritten), '--ticket', 'DSR-812', ...flags);
  expect(await accept()).toMatchObject({ code: 0, stdout: containing('add --yes') });
  expect((await accept('--lost', '--yes')).code).toBe(1);
  expect((await get(`/api/v1/traces/${onlySecond}`)).status).toBe(503);

  expect(await accept('--yes')).toMatchObject({ code: 0, stdout: containing('Accepted') });
  expect((await get(`/api/v1/traces/${onlySecond}`)).status).toBe(404);
  expect([(await verify()).code, await faultyFiles()]).toEqual([0, 0]);
  await eventually('the audit line', async () => /DSR-812.*"result":"accepted"/.test(readFileSync(audit, 'utf8')));
});

test('the alert ends by itself when a file comes back', async () => {
  renameSync(join(place, third), join(directory, 'away'));
  expect([(await verify()).code, await faultyFiles()]).toEqual([1, 1]);
  renameSync(join(directory, 'away'), join(place, third));
  await eventually('the alert ends', async () => (await faultyFiles()) === 0);
});

test('a missing file is given up only with --lost', async () => {
  rmSync(join(place, third));
  const accept = (...flags: string[]): Promise<Outcome> =>
    quorate('archive', 'accept', third, '--ticket', 'INC-3', '--yes', ...flags);
  expect(await accept()).toMatchObject({ code: 1, stderr: containing('--lost') });
  expect((await accept('--lost')).code).toBe(0);
  expect(await verify()).toMatchObject({ code: 0, stdout: containing('Archive: 2 files') });
  expect(await accept('--lost')).toMatchObject({ code: 1, stderr: containing('has no file') });
});

test.for([
  {},
  { file: 'x' },
  { file: 'x', ticket: ' ' },
  { file: 'x', ticket: 't', accept: true },
  { file: 'x', ticket: 't', accept: {} },
  { file: 'x', ticket: 't', accept: { sha256: 'abc' } },
  { file: 'x', ticket: 't', yes: true },
])('the request %j accepts nothing', async (body) => {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  expect((await fetch(`${node.url}/api/v1/cluster/archive/accept`, request)).status).toBe(400);
});

/** Lookups, searches, proofs and deletions of a trace include the log records that exist only in the archive. */
import { globSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { decodeProof, encodeProof } from '../../src/archive/proofs/trace-proof.ts';
import { verifyArchive } from '../../src/cli/commands/data/verify-archive.ts';
import { postJson, previewDeletion } from '../api/deletion/deletion-client.ts';
import { TestNode } from '../api/test-node.ts';
import { type CliResult, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { trimLog } from '../support/trim-log.ts';

const directory = createTestDirectory('archived-records', afterAll);
const location = join(directory, 'archive');
const archive = { location, everyMs: 1_000, keep: [], duckdb: null, proofs: true };
const startMs = Date.now() - 3_600_000;
const [payTraceId, otherTraceId, crashTraceId] = ['pay', 'other', 'crash'].map(deriveTraceId) as [
  string,
  string,
  string,
];
/** Includes the spans, but not the `score` log record, whose timestamp is 30 minutes later. */
const searchRange = { from: new Date(startMs - 1_000).toISOString(), to: new Date(startMs + 1_000).toISOString() };

let node: TestNode;
const getStatus = async (): Promise<ArchiveStatus> =>
  (await getJson<{ archive: ArchiveStatus }>(`${node.url}/api/v1/cluster`)).archive;
const waitForRecords = (count: number): Promise<unknown> =>
  eventually(`${count} archived records`, async () => (await getStatus()).logRecords === count);
const lookUp = (path: string): Promise<Response> => fetch(`${node.url}/api/v1/traces/${path}`);
const quorate = (...args: string[]): Promise<CliResult> => runCli(args, { QUORATE_URL: node.url, TZ: 'UTC' });

async function search(q: string): Promise<readonly string[]> {
  const parameters = { q, archive: 'true', ...searchRange };
  const { traces } = await getJson<{ traces: { traceId: string }[] }>(`${node.url}/api/v1/traces`, parameters);
  return traces.map(({ traceId }) => traceId).toSorted();
}

beforeAll(async () => {
  node = await TestNode.start({ archive });
  const [startNs, endNs] = [toNs(startMs), toNs(startMs + 10)];
  await sendSpans(
    node.url,
    ['pay', 'other'].map((trace) => ({ trace, id: 'charge', startNs, endNs })),
  );
  await sendLogs(node.url, [
    { trace: 'pay', span: 'charge', timeNs: endNs, eventName: 'declined', body: 'the password is hunter2' },
    { trace: 'crash', span: 'lost', timeNs: endNs, values: { 'exception.type': 'OutOfMemory' } },
  ]);
  await waitForRecords(2);
  const score = { timeNs: toNs(startMs + 1_800_000), eventName: 'score', values: { verdict: 'wrong' } };
  await sendLogs(node.url, [{ trace: 'pay', span: 'charge', ...score }]);
  await waitForRecords(3);
  const { archivedTo } = await getStatus();
  await node.stopAndKeepData();
  await trimLog(node.dataDir, archivedTo);
  node = await TestNode.start({ archive }, node.dataDir);
}, 300_000);
afterAll(async () => node.stop());

test('lookups return records only on request, and records are not counted as spans', async () => {
  const [spans, records] = [await lookUp(payTraceId), await lookUp(`${payTraceId}/logs`)];
  for (const { status, headers } of [spans, records])
    expect([status, headers.get('quorate-gaps')]).toEqual([200, null]);
  expect(await spans.text()).not.toContain('hunter2');
  expect(await records.text()).toMatch(/hunter2.*verdict/s);
  expect([(await lookUp(crashTraceId)).status, (await lookUp(`${crashTraceId}/logs`)).status]).toEqual([404, 200]);
  expect((await quorate('archive')).stdout).toContain('2 spans and 3 log records');
});

test('searches find traces through their records, including those later than the time range', async () => {
  expect(await search('verdict=wrong')).toEqual([payTraceId]);
  expect(await search('text:hunter2')).toEqual([payTraceId]);
  expect(await search('exception.type=OutOfMemory')).toEqual([crashTraceId]);
  expect(await search('name:charge -verdict=wrong')).toEqual([otherTraceId]);
  // The range has no spans, but both log files are selected: their records arrived after its start, so they could belong
  // to spans in it (rule S6).
  const range = { from: new Date(startMs + 600_000).toISOString(), to: new Date(startMs + 700_000).toISOString() };
  expect(await getJson(`${node.url}/api/v1/traces/archived`, range)).toMatchObject({ files: 2 });
});

test('a proof covers the records, and fails if one is changed', async () => {
  const [proofPath, checkpointPath] = [join(directory, 'trace.proof'), join(directory, 'auditor.txt')];
  writeFileSync(checkpointPath, (await quorate('checkpoint')).stdout);
  const verify = (proof: string): Promise<CliResult> => {
    writeFileSync(proofPath, proof);
    return quorate('proof', 'verify', proofPath, '--checkpoint', checkpointPath);
  };
  const { stdout: proof, stderr } = await quorate('trace', 'prove', payTraceId);
  expect(stderr).toBe('');
  expect(await verify(proof)).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/hunter2.*for 1 span and 2 log records of this trace/s),
  });
  const forged = decodeProof(proof);
  for (const row of forged.parts.flatMap(({ scopes }) => scopes.flatMap(({ spans }) => spans)))
    if (row.includes('hunter2')) row.write('hunter3', row.indexOf('hunter2'));
  expect(await verify(encodeProof(forged))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('does not match'),
  });
  expect(await verify((await quorate('trace', 'prove', crashTraceId)).stdout)).toMatchObject({ code: 0 });
});

test('a corrupt or missing log record file fails the verification of the archive, but not of the data directory', async () => {
  const [name = ''] = globSync('logs/**/*.parquet', { cwd: location });
  const path = join(location, name);
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.toReversed());
  expect(await verifyArchive(node.url)).toMatchObject({ sound: false, faults: [{ name, problem: 'corrupt' }] });
  rmSync(path);
  expect(await verifyArchive(node.url)).toMatchObject({ sound: false, faults: [{ name, problem: 'missing' }] });
  await node.stopAndKeepData();
  expect(await quorate('verify', '--data', node.dataDir)).toMatchObject({ code: 0 });
  writeFileSync(path, bytes);
  node = await TestNode.start({ archive }, node.dataDir);
  expect(await verifyArchive(node.url)).toMatchObject({ sound: true, faults: [] });
});

test('a missing log record file does not affect span lookups or make a negated filter match', async () => {
  const path = globSync(join(location, 'logs/**/*.parquet')).toSorted().at(-1) ?? '';
  await node.stopAndKeepData();
  renameSync(path, `${path}.moved`);
  node = await TestNode.start({ archive }, node.dataDir);
  expect((await lookUp(payTraceId)).headers.get('quorate-gaps')).toBeNull();
  expect((await lookUp(`${payTraceId}/logs`)).headers.get('quorate-gaps')).toContain('faulty-file');
  expect(await previewDeletion(node, { where: 'name:charge -verdict=wrong' })).toMatchObject({
    traceIds: [otherTraceId],
    complete: false,
  });
  expect((await quorate('archive', 'accept', path, '--ticket', 'INC-3', '--lost')).stdout).toContain('1 log record');
  await node.stopAndKeepData();
  renameSync(`${path}.moved`, path);
  node = await TestNode.start({ archive }, node.dataDir);
});

test('deleting by log body text removes the archive files that contained the text', async () => {
  const listFiles = (): string[] => globSync(join(location, 'logs/**/*.parquet'));
  const originalFiles = listFiles();
  const response = await postJson(node, '/api/v1/deletions', { where: 'text:hunter2', confirm: 1 });
  expect(await response.json()).toMatchObject({ traces: 1, spans: 1 });
  await waitForRecords(1);
  await eventually(
    'the removal of the old files',
    async () => !listFiles().some((path) => originalFiles.includes(path)),
  );
  expect(listFiles()).toHaveLength(1);
  expect(await (await lookUp(`${crashTraceId}/logs`)).text()).toContain('OutOfMemory');
}, 300_000);

test('reports the records that a proof does not cover', async () => {
  await node.stopAndKeepData();
  node = await TestNode.start({}, node.dataDir);
  await sendLogs(node.url, [{ trace: 'new', span: 'charge', eventName: 'score' }]);
  const coverage = await getJson(`${node.url}/api/v1/cluster/proofs/${deriveTraceId('new')}`);
  // `unproven` counts spans.
  expect(coverage).toMatchObject({ proof: null, unproven: 0, unprovenRecords: 1 });
});

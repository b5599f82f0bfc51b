/**
 * Runs `quorate archive write` against one node. Each run adds the new spans, and rejects a directory that contains
 * anything other than this cluster's archive.
 */
import { globSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../../../api/test-node.ts';
import { deepTest } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { sendLogs } from '../../../support/json-logs.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { type CliResult, runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('archive-write', afterAll);
const archive = join(directory, 'archive');
const random = new SeededRandom(23);
let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

async function sendSpans(spans: number, { url } = node): Promise<void> {
  const { body } = createSmallExport(random, { spans });
  const headers = { 'content-type': 'application/x-protobuf' };
  const { status } = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(status).toBe(200);
}

const runArchiveWrite = (to = archive, from = node): Promise<CliResult> =>
  runCli(['archive', 'write', '--url', from.url, '--to', to]);
const listFiles = (folder: string): string[] =>
  readdirSync(join(archive, folder), { recursive: true, encoding: 'utf8' }).filter((name) => /\.\w+$/.test(name));

test('each run adds only the new spans', async () => {
  await sendSpans(3);
  expect(await runArchiveWrite()).toMatchObject({
    code: 0,
    stderr: '',
    stdout: expect.stringMatching(/^Added 3 spans to .* \(1 file, /),
  });
  await sendSpans(1);
  expect(await runArchiveWrite()).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^Added 1 span to .* \(1 file, /),
  });
  expect(await runArchiveWrite()).toMatchObject({ code: 0, stdout: expect.stringContaining('has no new spans for') });
  expect(listFiles('spans')).toHaveLength(2);
  expect(
    listFiles('filters')
      .map((name) => name.replace('.filter', '.parquet'))
      .toSorted(),
  ).toEqual(listFiles('spans').toSorted());
  expect(readdirSync(join(archive, 'unfinished'))).toEqual([]);
});

test('writes log records to logs/, and archives a range again if an interrupted run did not write its spans', async () => {
  const location = join(directory, 'with-records');
  const record = { trace: 'pay', span: 'charge', eventName: 'declined' };
  const expectOutput = async (text: string): Promise<void> =>
    expect(await runArchiveWrite(location)).toMatchObject({ code: 0, stdout: expect.stringContaining(text) });
  await runArchiveWrite(location);
  await sendSpans(2);
  await sendLogs(node.url, [record]);
  await expectOutput('Added 2 spans and 1 log record to');
  // Simulate a run that was interrupted after the file of log records, but before the file of spans.
  rmSync(globSync(join(location, 'spans/**/*.parquet')).toSorted().at(-1) ?? '');
  await sendLogs(node.url, [{ ...record, eventName: 'retried' }]);
  await expectOutput('Added 2 spans and 2 log records to');
  await sendLogs(node.url, [{ ...record, eventName: 'scored' }]);
  await expectOutput('Added 1 log record to');
  await expectOutput('has no new spans');
  expect(globSync(join(location, 'logs/**/*.parquet'))).toHaveLength(2);
});

deepTest('leaves the archive of another cluster, and a directory with other files, unchanged', async () => {
  const otherNode = await TestNode.start();
  try {
    await sendSpans(1, otherNode);
    expect(await runArchiveWrite(archive, otherNode)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('contains the archive of cluster'),
    });
  } finally {
    await otherNode.stop();
  }
  const home = join(directory, 'home');
  mkdirSync(home);
  writeFileSync(join(home, 'letter.txt'), '');
  expect(await runArchiveWrite(home)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('contains unrelated files'),
  });
  expect(readdirSync(home)).toEqual(['letter.txt']);
  rmSync(join(archive, 'quorate-archive.json'));
  expect(await runArchiveWrite()).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('contains unrelated files'),
  });
});

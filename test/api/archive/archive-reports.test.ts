/** Aggregations and exports give the same result wherever the spans are: in the log, in the archive, or in both. */
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { ArchiveFileList } from '../../../src/archive/file-list.ts';
import { dayMs } from '../../../src/common/units.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { waitUntilArchived } from '../../support/archived-node.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { trimLog } from '../../support/trim-log.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('archive-reports', afterAll);
const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null };
const options = { archive, trustsTenantHeader: true };
const startMs = getFixtureStartMs(10);
const range = { from: new Date(startMs - 11 * dayMs).toISOString(), to: new Date(startMs + 60_000).toISOString() };
const otherTenant = { 'x-scope-orgid': 'other' };
const revisingTenant = { 'x-scope-orgid': 'revising' };
const versionedTenant = { 'x-scope-orgid': 'versioned' };
const thirdTenant = { 'x-scope-orgid': 'third' };

function pay(number: number, atMs = startMs + number * 1_000): JsonSpan {
  const values = { amount: `${number}.10`, currency: number % 2 === 0 ? 'EUR' : 'USD', customer: `c${number % 3}` };
  const times = { startNs: toNs(atMs) + 7n, endNs: toNs(atMs + number) };
  return { trace: `pay-${number}`, id: 'charge', service: 'payment', values, ...times };
}
const browse: JsonSpan = { ...pay(1), id: 'browse', service: 'shop', values: {} };
const fee = (number: number) => ({
  trace: `pay-${number}`,
  span: 'charge',
  eventName: 'fee',
  timeNs: toNs(startMs),
  service: 'payment',
  values: { fee: number },
});

let node: TestNode;
let firstRangeEnd = 0;
let lastRangeEnd = 0;

beforeAll(async () => {
  node = await TestNode.start(options);
  await sendSpans(node.url, [pay(1), pay(2), pay(3), pay(4), browse]);
  await sendSpans(node.url, [pay(1), pay(50)], otherTenant);
  await sendSpans(node.url, [pay(1)], revisingTenant);
  await sendSpans(node.url, [pay(1), ...[2, 3, 4].map((number) => ({ ...pay(number), endNs: 0n }))], versionedTenant);
  // These records precede and accompany their spans.
  await sendLogs(node.url, [fee(5), fee(2)]);
  await sendLogs(node.url, [fee(20)], thirdTenant);
  firstRangeEnd = await waitUntilArchived(node, 15);
  // A resent export, a span that is ten days late, and a record whose span is in the first file.
  await sendSpans(node.url, [pay(1), pay(2), pay(5), pay(6), pay(7, startMs - 10 * dayMs)]);
  await sendLogs(node.url, [fee(3), fee(2)]);
  await sendSpans(node.url, [{ ...pay(1), values: { amount: 99 } }], revisingTenant);
  // An import in microseconds, and the ends of two spans that were in progress.
  const imported = { ...pay(1), startNs: toNs(startMs + 1_000) };
  await sendSpans(node.url, [imported, pay(2), { ...pay(3), fields: { status: { code: 2 } } }], versionedTenant);
  lastRangeEnd = await waitUntilArchived(node, 26);
});
afterAll(() => node.stop());

async function moveToArchive(index: number): Promise<void> {
  await node.stopAndKeepData();
  await trimLog(node.dataDir, index);
  node = await TestNode.start(options, node.dataDir);
}

const request = (path: string, query: string, headers = {}): Promise<Response> =>
  fetch(`${node.url}/api/v1/${path}?${query}&${String(new URLSearchParams(range))}`, {
    headers: { 'x-scope-orgid': 'default', ...headers },
  });

async function readRows(path: string, query: string, headers = {}): Promise<string[]> {
  const response = await request(path, query, headers);
  const text = await response.text();
  expect([response.status, text]).toEqual([200, text]);
  return text.trim().split(/\r?\n/).slice(1);
}

const revenue = 'q=service:payment&measure=count&measure=sum(amount)&by=currency';
const reports = [
  { query: revenue, rows: ['USD,4,16.4', 'EUR,3,12.3'] },
  { query: revenue, rows: ['EUR,1,50.1', 'USD,1,1.1'], headers: otherTenant },
  { query: 'q=-error&measure=count&measure=sum(amount)', rows: ['3,7.3'], headers: versionedTenant },
  { query: 'measure=count&by=service', rows: ['payment,7', 'shop,1'] },
  { query: 'q=amount>2.5&measure=distinct(customer)&measure=max(amount)', rows: ['3,7.1'] },
  { query: 'q=fee=*&measure=count&measure=sum(fee)', rows: ['3,10'] },
  { query: 'q=service:payment -fee=*&measure=count', rows: ['4'] },
  { query: 'measure=sum(fee)&by=currency&q=service:payment', rows: ['USD,8', 'EUR,2'] },
  {
    path: 'export/spans',
    query: 'q=service:payment&format=csv&column=amount&column=fee',
    rows: ['7.10,', '1.10,', '2.10,2', '3.10,3', '4.10,', '5.10,5', '6.10,'],
  },
];

describe.each([
  ['in the log', () => 0],
  ['partly expired from the log', () => firstRangeEnd],
  ['only in the archive', () => lastRangeEnd],
])('with the spans %s', (_, getTrimIndex) => {
  beforeAll(() => (getTrimIndex() === 0 ? undefined : moveToArchive(getTrimIndex())));

  test.each(reports)('$query', async ({ path = 'export/groups', query, rows, headers }) => {
    const flags = getTrimIndex() === 0 ? ['archive=true', 'archive=false'] : ['archive=true', ''];
    for (const flag of flags)
      expect((await readRows(path, `${query}&${flag}`, headers)).toSorted()).toEqual(rows.toSorted());
  });

  test('of two finished versions, the first counts, and the result names their trace', async () => {
    const response = await request('aggregate', 'measure=sum(amount)&archive=true', revisingTenant);
    expect(await response.json()).toMatchObject({ total: { values: [1.1] }, isComplete: false });
    expect(response.headers.get('quorate-gaps')).toBe(`disputed; trace=${deriveTraceId('pay-1')}`);
  });

  test('the aggregation is complete, and without the archive only while nothing has expired', async () => {
    const getGaps = async (flag: string) =>
      (await request('aggregate', `${revenue}&${flag}`)).headers.get('quorate-gaps');
    expect(await getGaps('archive=true')).toBeNull();
    expect((await getGaps('archive=false')) === null).toBe(getTrimIndex() === 0);
  });
});

test.each(['q=!{service:ledger}', 'q={service:payment} {service:shop}', 'by=root.customer', 'measure=cost'])(
  '%s is refused with the archive, and the error points to SQL',
  async (query) => {
    const response = await request('aggregate', `${query}&archive=true`);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('SQL')]);
  },
);

test('the CLI prints the estimate before the result', async () => {
  const args = ['service:payment', '--measure', 'sum(amount)', '--from', range.from, '--to', range.to];
  const result = await runCli(['trace', 'aggregate', ...args, '--tenant', 'default', '--archive', '--url', node.url]);
  expect(result).toMatchObject({ code: 0, stdout: expect.stringContaining('28.7') as string });
  expect(result.stderr).toMatch(/^Searching .*archive/);
});

test('`archive files` selects files by the start of their spans, however late those arrived', async () => {
  const listPaths = async (...args: string[]): Promise<string[]> => {
    const { code, stdout } = await runCli(['archive', 'files', '--url', node.url, ...args]);
    expect(code).toBe(0);
    return stdout.split('\n').filter((line) => line !== '');
  };
  const paths = await listPaths();
  expect(paths.toSorted()).toEqual(globSync(join(archive.location, 'spans/**/*.parquet')).toSorted());
  // The archive can start a file between any two exports, so the late span need not be in the last one.
  expect(await listPaths('--to', new Date(startMs - dayMs).toISOString())).toEqual([expect.toBeOneOf(paths.slice(1))]);
  expect(await listPaths('--to', range.from)).toEqual([]);
  expect((await listPaths('--records')).toSorted()).toEqual(
    globSync(join(archive.location, 'logs/**/*.parquet')).toSorted(),
  );
});

test('a span in the log is joined with its archived log record, and counted once', async () => {
  await sendSpans(node.url, [pay(20), pay(30)], thirdTenant);
  const read = (query: string): Promise<string[]> => readRows('export/groups', `${query}&archive=true`, thirdTenant);
  expect([await read('measure=count&measure=sum(fee)'), await read('measure=count')]).toEqual([['2,20'], ['2']]);
});

const listFiles = (): Promise<ArchiveFileList> => getJson(`${node.url}/api/v1/cluster/archive/files`);

test('a deleted trace is missing from the report at once, and its files are replaced', async () => {
  const deletion = await runCli(['trace', 'delete', deriveTraceId('pay-1'), '--tenant', 'default', '--url', node.url]);
  expect(deletion).toMatchObject({ code: 0 });
  const expected = ['EUR,3,12.3', 'USD,3,15.3'];
  expect((await readRows('export/groups', `${revenue}&archive=true`)).toSorted()).toEqual(expected);
  await eventually('the purge', async () => (await listFiles()).unpurgedFiles === 0);
  expect((await readRows('export/groups', `${revenue}&archive=true`)).toSorted()).toEqual(expected);
  expect(await readRows('export/groups', `${revenue}&archive=true`, otherTenant)).toHaveLength(2);
  expect((await listFiles()).files.filter(({ key }) => !existsSync(join(archive.location, key)))).toEqual([]);
});

test('a corrupt file makes the aggregation partial and the export fail', async () => {
  const { key = '' } = (await listFiles()).files.find(({ kind }) => kind === 'spans') ?? {};
  const bytes = readFileSync(join(archive.location, key));
  writeFileSync(join(archive.location, key), bytes.fill(0, 10, 20));
  const response = await request('aggregate', `${revenue}&archive=true`);
  expect([response.headers.get('quorate-gaps'), await response.text()]).toEqual([
    expect.any(String),
    expect.stringContaining(key),
  ]);
  const args = ['service:payment', '--from', range.from, '--archive', '--url', node.url];
  expect(await runCli(['trace', 'export', ...args])).toMatchObject({ code: 1 });
});

test('`archive files` warns about spans that expired before the archive began', async () => {
  const first = await TestNode.start();
  await sendSpans(first.url, [pay(1)]);
  const { appliedIndex } = await getJson<{ appliedIndex: number }>(`${first.url}/api/v1/cluster`);
  await first.stopAndKeepData();
  await trimLog(first.dataDir, appliedIndex);
  const second = await TestNode.start({ archive: { ...archive, location: join(directory, 'late') } }, first.dataDir);
  onTestFinished(() => second.stop());
  await sendSpans(second.url, [pay(2)]);
  await waitUntilArchived(second, 1);
  expect((await runCli(['archive', 'files', '--url', second.url])).stderr).toContain('never archived');
  expect((await runCli(['archive', 'files', '--url', node.url])).stderr).not.toContain('never archived');
});

/** `--archive-rules` on a real node: searches of the log are the oracle for the periods of the archived traces. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ArchiveFileList } from '../../../src/archive/file-list.ts';
import { getContentKind } from '../../../src/archive/file-name.ts';
import { readStoredSpans } from '../../../src/archive/process/parquet/stored-spans.ts';
import { readTenant } from '../../../src/otlp/provenance.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { getScope } from '../../../src/store/blocks/scope-table.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { waitUntilArchived } from '../../support/archived-node.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('keep-by-query', afterAll);
const [location, rulesFile] = [join(directory, 'archive'), join(directory, 'keep.yaml')];
const rules = [
  { name: 'payments', query: 'payment.id=*', keep: '2557d' },
  { name: 'errors', query: 'error -service:search', keep: '400d' },
  { name: 'slow', query: 'root >2s', keep: '90d' },
  { name: 'typo', query: 'paymnet.id=*', keep: '90d' },
  { name: 'baseline', sample: '25%', keep: '30d', tenant: '*' },
];
const labels = Array.from({ length: 200 }, (_, n) => `trace-${n}`);
/** The records can be archived in another range than the spans. These traces would then count twice, so none is slow. */
const labelsWithRecords = labels.slice(0, 20);
const startMs = getFixtureStartMs(10);
let node: TestNode;

beforeAll(async () => {
  const random = new SeededRandom(11);
  const buildSpan = (trace: string, id: string): JsonSpan => ({
    trace,
    id,
    ...(id !== 'root' && { parent: 'root' }),
    service: random.pick(['shop', 'search']),
    startNs: toNs(startMs),
    endNs: toNs(startMs + (random.fraction() < 0.1 && !labelsWithRecords.includes(trace) ? 3_000 : 10)),
    values: random.fraction() < 0.05 ? { 'payment.id': trace } : {},
    fields: { status: { code: random.fraction() < 0.1 ? 2 : 0 } },
  });
  const spans = labels.flatMap((trace) => [buildSpan(trace, 'root'), buildSpan(trace, 'child')]);
  const records = labelsWithRecords.map((trace, n) => ({
    trace,
    span: 'child',
    eventName: 'note',
    timeNs: toNs(startMs),
    values: n % 2 === 0 ? { 'payment.id': trace } : {},
  }));
  writeFileSync(rulesFile, JSON.stringify({ rules: rules.map((rule) => ({ tenant: 'default', ...rule })) }));
  const archive = { location, rulesFile, everyMs: 1_000, keep: [{ service: '*', days: 8 }], duckdb: null };
  node = await TestNode.start({ archive, trustsTenantHeader: true, archiveMarginMs: 500 });
  await sendLogs(node.url, records);
  await sendSpans(node.url, spans);
  await sendSpans(node.url, spans, { 'x-scope-orgid': 'other' });
  await waitUntilArchived(node, 2 * spans.length + records.length);
});
afterAll(() => node.stop());

/** Returns the longest period of each trace of a tenant, to which its other parts are extended at expiry. */
async function readDaysByTrace(tenant: string): Promise<Map<string, number>> {
  const { files } = await getJson<ArchiveFileList>(`${node.url}/api/v1/cluster/archive/files`);
  const [daysByTrace, fields] = [new Map<string, number>(), new SpanFields()];
  for (const { key } of files) {
    const days = Number(/keep=(\d+)d/.exec(key)?.[1]);
    const file = new Blob([readFileSync(join(location, key))]);
    for await (const rows of readStoredSpans(file, { has: () => false }, getContentKind(key)))
      for (const { raw, start, end, scope, scopes } of rows) {
        if (readTenant(getScope(scopes, scope)) !== tenant) continue;
        fields.read(raw, start, end);
        const traceId = Buffer.from(raw.subarray(fields.traceIdOffset, fields.traceIdOffset + 16)).toString('hex');
        daysByTrace.set(traceId, Math.max(days, daysByTrace.get(traceId) ?? 0));
      }
  }
  return daysByTrace;
}

async function search(q: string): Promise<string[]> {
  const parameters = { q, limit: '1000', from: new Date(startMs - 1).toISOString() };
  const { traces } = await getJson<{ traces: { traceId: string }[] }>(`${node.url}/api/v1/traces`, parameters, {
    'x-scope-orgid': 'default',
  });
  return traces.map(({ traceId }) => traceId);
}

test("a trace gets the longest period of the rules that find it, and another tenant's trace only the same sample", async () => {
  const expected = await readDaysByTrace('other');
  const sampledCount = [...expected.values()].filter((days) => days === 30).length;
  expect(new Set(expected.values())).toEqual(new Set([8, 30]));
  expect(Math.abs(sampledCount - labels.length / 4)).toBeLessThan(20);
  for (const { query = '', keep } of rules.slice(0, 3).toReversed()) {
    const traceIds = await search(query);
    expect(traceIds.length).toBeGreaterThan(5);
    for (const traceId of traceIds) expected.set(traceId, Number.parseInt(keep, 10));
  }
  expect(await readDaysByTrace('default')).toEqual(expected);
});

test('`quorate archive` shows the matches, and warns only about the rule without any', async () => {
  const { stdout } = await runCli(['archive', '--url', node.url]);
  expect(stdout).toMatch(new RegExp(`slow +default +90d +100% +${(await search('root >2s')).length} `));
  expect(stdout.match(/the rule \w+ matched no trace/g)).toEqual(['the rule typo matched no trace']);
});

test('a deletion removes traces from every period', async () => {
  const daysByTrace = await readDaysByTrace('default');
  const traceIds = [...new Map(Array.from(daysByTrace, ([traceId, days]) => [days, traceId])).values()];
  expect(traceIds).toHaveLength(5);
  const deletedIds = new Set([...traceIds, deriveTraceId('trace-0')]);
  for (const traceId of deletedIds)
    expect(await runCli(['trace', 'delete', traceId, '--tenant', 'default', '--url', node.url])).toMatchObject({
      code: 0,
    });
  const url = `${node.url}/api/v1/cluster/archive/files`;
  await eventually('the purge', async () => (await getJson<ArchiveFileList>(url)).unpurgedFiles === 0);
  for (const traceId of deletedIds) daysByTrace.delete(traceId);
  expect(await readDaysByTrace('default')).toEqual(daysByTrace);
});

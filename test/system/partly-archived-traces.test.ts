/** Searches and deletions of traces that have some spans in the log and others only in the archive. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { hourMs } from '../../src/common/units.ts';
import { TestNode } from '../api/test-node.ts';
import { FederatedCells } from '../gateway/federation/federated-cells.ts';
import { requestJson } from '../gateway/proxied-cells.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { trimLog } from '../support/trim-log.ts';

interface SearchPage {
  readonly traces: readonly { readonly traceId: string }[];
  readonly next: string | null;
}

const directory = createTestDirectory('partly-archived-traces', afterAll);
const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null };
const startMs = Date.now() - 3 * hourMs;
/**
 * The time range of the deletions must not overlap the archive file. A file counts as covering the hour before it was
 * written in addition to the times of its spans.
 */
const recentOffsetMs = 2.5 * hourMs;
const from = new Date(startMs + recentOffsetMs).toISOString();
let node: TestNode;
let cells: FederatedCells;

const createSpan = (trace: string, offsetMs: number, overrides: Partial<JsonSpan> = {}): JsonSpan => ({
  ...{ trace, id: `${trace} ${offsetMs}`, startNs: toNs(startMs + offsetMs), endNs: toNs(startMs + offsetMs + 1) },
  ...overrides,
});

beforeAll(async () => {
  node = await TestNode.start({ archive });
  await sendSpans(node.url, [
    createSpan('failed', 0, { fields: { status: { code: 2 } } }),
    createSpan('rated', 0),
    createSpan('late root', 100, { service: 'batch' }),
  ]);
  const fetchStatus = () => getJson<{ archive: { spans: number; archivedTo: number } }>(`${node.url}/api/v1/cluster`);
  await eventually('the spans to be archived', async () => (await fetchStatus()).archive.spans === 3);
  const { archivedTo } = (await fetchStatus()).archive;
  await node.stopAndKeepData();
  await trimLog(node.dataDir, archivedTo);
  node = await TestNode.start({ archive }, node.dataDir);
  await sendSpans(node.url, [
    ...['failed', 'succeeded'].map((trace) => createSpan(trace, recentOffsetMs, { values: { 'user.id': '1' } })),
    createSpan('late root', 10, { service: 'batch' }),
    createSpan('second', 50, { service: 'batch' }),
    createSpan('first', 60, { service: 'batch' }),
  ]);
  cells = await FederatedCells.fromNodes([node]);
}, 200_000);
afterAll(async () => cells.stop());

test.each([
  ['{user.id=1}', 2],
  ['{user.id=1} !{error}', 1],
  ['{user.id=1} trace<1s', 1],
  ['{user.id=1} trace>1h', 1],
])('a deletion of %s evaluates archived spans from before its time range', async (where, traces) => {
  const response = await requestJson(node.url, 'POST', '/api/v1/deletions/found', { where, from });
  expect(response).toMatchObject({ status: 200, body: { traces, complete: true } });
});

test('a deletion does not select an archived span from before its time range through a late log record', async () => {
  const timeNs = toNs(startMs + recentOffsetMs + 1);
  await sendLogs(node.url, [
    { trace: 'rated', span: 'rated 0', timeNs, eventName: 'rating', values: { score: 'low' } },
  ]);
  const { traces } = await getJson<SearchPage>(`${node.url}/api/v1/traces`, { q: 'score=low', from });
  expect(traces, 'without the archive, the record matches through a placeholder').toHaveLength(1);
  const response = await requestJson(node.url, 'POST', '/api/v1/deletions/found', { where: 'score=low', from });
  expect(response).toMatchObject({ status: 200, body: { traces: 0, complete: true } });
});

test.each(['node', 'gateway'])('a search of the log on a %s ranks traces by their spans in the log', async (target) => {
  const url = `${target === 'node' ? node.url : cells.url}/api/v1/traces`;
  const traceIds: string[] = [];
  let after: string | null = null;
  do {
    const page: SearchPage = await getJson(url, {
      q: 'service:batch',
      archive: 'false',
      limit: '1',
      ...(after !== null && { after }),
    });
    traceIds.push(...page.traces.map(({ traceId }) => traceId));
    after = page.next;
  } while (after !== null && traceIds.length < 10);
  expect(traceIds).toEqual(['first', 'second', 'late root'].map(deriveTraceId));
});

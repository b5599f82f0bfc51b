/**
 * A trace has a root span in the log, and an earlier, failed root span in an archive file that is missing and so cannot
 * be indexed. A query for traces without errors must not match the trace, because that file could contain an error.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { hourMs } from '../../src/common/units.ts';
import { TestNode } from '../api/test-node.ts';
import { FederatedCells } from '../gateway/federation/federated-cells.ts';
import { requestJson } from '../gateway/proxied-cells.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { getJson, sendSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { trimLog } from '../support/trim-log.ts';

const directory = createTestDirectory('unindexed-archive-files', afterAll);
const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null };
const startMs = Date.now();
/** The second root starts so long after the file was written that a plain lookup ignores the file. */
const laterMs = startMs + 3 * hourMs;
const range = { from: new Date(laterMs - 1).toISOString(), to: new Date(laterMs + hourMs).toISOString() };
const excludingQuery = '{user.id=1} !{error}';
let node: TestNode;
let cells: FederatedCells;

beforeAll(async () => {
  node = await TestNode.start({ archive });
  const createRoot = (id: string, ms: number) => ({ trace: 't', id, startNs: toNs(ms), endNs: toNs(ms + 1) });
  await sendSpans(node.url, [{ ...createRoot('failed', startMs), fields: { status: { code: 2 } } }]);
  const fetchStatus = () => getJson<{ archive: { spans: number; archivedTo: number } }>(`${node.url}/api/v1/cluster`);
  await eventually('the span to be archived', async () => (await fetchStatus()).archive.spans === 1);
  const { archivedTo } = (await fetchStatus()).archive;
  await node.stopAndKeepData();
  await trimLog(node.dataDir, archivedTo);
  for (const name of ['filters', 'spans']) rmSync(join(archive.location, name), { recursive: true });
  rmSync(join(node.dataDir, 'archive'), { recursive: true, force: true });
  node = await TestNode.start({ archive }, node.dataDir);
  await sendSpans(node.url, [{ ...createRoot('retried', laterMs), values: { 'user.id': '1' } }]);
  cells = await FederatedCells.fromNodes([node]);
}, 200_000);
afterAll(async () => cells.stop());

test('a deletion by negated condition skips a trace that may have spans in the missing file', async () => {
  const { body } = await requestJson(node.url, 'POST', '/api/v1/deletions/found', { where: excludingQuery, ...range });
  expect(body).toMatchObject({ traces: 0, complete: false });
});

test.each(['node', 'gateway'])('a negated search on a %s omits that trace', async (target) => {
  const search = (q: string) =>
    getJson(`${target === 'node' ? node.url : cells.url}/api/v1/traces`, { q, archive: 'true', ...range });
  expect(await search('user.id=1')).toMatchObject({ traces: [{ spans: 1 }] });
  expect(await search(excludingQuery)).toMatchObject({ traces: [], skippedFiles: [{ problem: 'missing' }] });
});

/**
 * Deletion of traces that are no longer in the Raft log. Each archive file is either searched or reported as a gap in
 * the deletion's coverage, and expired traces can be deleted by ID.
 */
import { readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { findArchiveGaps } from '../../../src/service/deletion/location-gaps.ts';
import type { DeletionResult } from '../../../src/common/api-types.ts';
import { decodeDeletions } from '../../../src/store/log/deletion-list.ts';
import { startArchivedNode, writeFakeDuckDb } from '../../support/archived-node.ts';
import { deepTest, sampleCases } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { eventually } from '../../support/quorate-client.ts';
import { trimLog } from '../../support/trim-log.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';
import { TestNode } from '../test-node.ts';
import { previewDeletion, listBlockingReasons, postJson } from './deletion-client.ts';

const [recentId, keyword] = ['1'.repeat(32), 'Ada-Lovelace'];
const where = `text:${keyword}`;

async function storeRecentTrace({ url }: TestNode): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(createKeywordExport(recentId, keyword));
  expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
}

async function deleteById(node: TestNode, traceId: string): Promise<DeletionResult> {
  const response = await postJson(node, '/api/v1/deletions', { traceId });
  expect(response.status).toBe(200);
  return (await response.json()) as DeletionResult;
}

function findParquetFile(location: string): string {
  const names = readdirSync(location, { recursive: true, encoding: 'utf8' });
  return join(location, names.find((name) => name.endsWith('.parquet')) ?? '');
}

/** Starts a node with one trace that exists only in an archive file, and one in its log. */
async function startArchived(): Promise<{ node: TestNode; archivedId: string; file: string; duckdb: string }> {
  const directory = createTestDirectory('archive-coverage');
  const [location, duckdb] = [join(directory, 'archive'), join(directory, 'duckdb')];
  const { node, traceIds } = await startArchivedNode({ location, duckdb });
  onTestFinished(async () => node.stop());
  const file = findParquetFile(location);
  writeFakeDuckDb(duckdb, traceIds);
  await storeRecentTrace(node);
  return { node, archivedId: traceIds[0] ?? '', file, duckdb };
}

function flipBit(path: string): void {
  const bytes = readFileSync(path);
  bytes.writeUInt8(bytes.readUInt8(100) ^ 1, 100);
  writeFileSync(path, bytes);
}

test.each(
  sampleCases(3, [
    ['corrupt', flipBit],
    ['truncated', (path: string) => truncateSync(path, 200)],
    ['missing', (path: string) => rmSync(path)],
  ]),
)('a %s archive file is reported, and does not block the deletion of other traces', async (_, damage) => {
  const { node, archivedId, file } = await startArchived();
  damage(file);
  const gap = { reason: 'archive-unreadable', names: [file.slice(file.indexOf('spans/'))] };
  const preview = await previewDeletion(node, { where });
  expect(preview).toMatchObject({ traceIds: [recentId], complete: false });
  expect(preview.gaps[0]).toMatchObject(gap);

  const byCondition = await postJson(node, '/api/v1/deletions', { where, confirm: 1 });
  expect(await byCondition.json()).toMatchObject({ traces: 1, complete: false });
  expect((await fetch(`${node.url}/api/v1/traces/${recentId}`)).status).toBe(404);

  const byId = await deleteById(node, archivedId);
  expect([byId.traces, listBlockingReasons(byId)]).toEqual([1, [gap.reason]]);
});

deepTest(
  'a file that is known to be corrupt is reported until it is restored, even though the log has its spans',
  async () => {
    const location = join(createTestDirectory('archive-coverage'), 'archive');
    const node = await TestNode.start({ archive: { location, everyMs: 1_000, keep: [], duckdb: null } });
    onTestFinished(async () => node.stop());
    const waitFor = (field: 'files' | 'faultyFiles'): Promise<unknown> =>
      eventually(`a positive count of ${field}`, async () => {
        const response = await fetch(`${node.url}/api/v1/cluster`);
        return ((await response.json()) as { archive: Record<typeof field, number> }).archive[field] > 0;
      });
    await storeRecentTrace(node);
    await waitFor('files');
    const file = findParquetFile(location);
    flipBit(file);
    // The node detects the corruption when it tries to rewrite the file.
    await deleteById(node, recentId);
    await waitFor('faultyFiles');
    expect(listBlockingReasons(await deleteById(node, recentId))).toEqual(['archive-unreadable']);
    flipBit(file);
    expect(listBlockingReasons(await deleteById(node, recentId))).toEqual([]);
  },
);

// `place` is the node's `--archive` location. `holdsBack` is true while retention waits for spans to be archived.
test.each([
  [{}, []],
  [{ place: null, holdsBack: false, files: 0 }, []],
  [{ place: null, holdsBack: false }, ['archive-stopped']],
  [{ awaitsTakeOver: true }, ['archive-not-adopted']],
  [{ unadoptedFiles: 1 }, ['archive-not-adopted']],
])('an archive with the status %j has the gaps %j', (status, reasons) => {
  const active = { place: '/archive', holdsBack: true, files: 3, awaitsTakeOver: false, unadoptedFiles: 0 };
  expect(listBlockingReasons({ gaps: findArchiveGaps({ ...active, ...status }) })).toEqual(reasons);
});

deepTest('without DuckDB, a deletion by condition fails and a deletion by ID works', async () => {
  const { node, archivedId, duckdb } = await startArchived();
  expect(await previewDeletion(node, { where })).toMatchObject({ traceIds: [recentId], complete: true });
  rmSync(duckdb);
  const rejection = await postJson(node, '/api/v1/deletions', { where, confirm: 1 });
  expect([rejection.ok, await rejection.text()]).toEqual([false, expect.stringMatching(/duckdb/i)]);
  expect(await deleteById(node, archivedId)).toMatchObject({ traces: 1, spans: 2, complete: true });
});

test('an expired trace is reported as unsearchable, and deleting it by ID propagates the deletion to backups', async () => {
  let node = await TestNode.start();
  onTestFinished(async () => node.stop());
  await storeRecentTrace(node);
  const { commitIndex } = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { commitIndex: number };
  await node.stopAndKeepData();
  await trimLog(node.dataDir, commitIndex);
  node = await TestNode.start({}, node.dataDir);
  expect(await previewDeletion(node, { where })).toMatchObject({
    ...{ traceIds: [], complete: true },
    gaps: [{ reason: 'expired' }, { reason: 'backups' }],
  });
  // A repeated request succeeds too, and gets the next deletion number.
  for (const deletion of [1, 2])
    expect(await deleteById(node, recentId)).toMatchObject({ deletion, traces: 1, spans: 0, complete: true });
  const list = await (await fetch(`${node.url}/api/v1/deletions/traces`)).bytes();
  const { parts } = decodeDeletions(list, 'the list of deletions');
  expect(parts.map(({ traceIds }) => Buffer.from(traceIds).toString('hex'))).toContain(recentId);
});

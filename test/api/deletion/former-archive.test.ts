/** Deletions on a node that previously had an archive. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ArchiveStatus } from '../../../src/archive/archive-status.ts';
import type { DeletionResult } from '../../../src/common/api-types.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { eventually } from '../../support/quorate-client.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';
import { TestNode } from '../test-node.ts';
import { previewDeletion, listBlockingReasons, postJson } from './deletion-client.ts';

const [traceId, keyword] = ['1'.repeat(32), 'Ada-Lovelace-4711'];

test('after archiving is stopped, deletions succeed and report that the archive still holds the traces', async () => {
  const directory = createTestDirectory('former-archive');
  const data = join(directory, 'n1');
  mkdirSync(data);
  const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null };
  let node = await TestNode.start({ archive }, data);
  onTestFinished(async () => node.stop());
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers,
    body: new Uint8Array(createKeywordExport(traceId, keyword)),
  });
  const getArchiveStatus = async (): Promise<ArchiveStatus> =>
    ((await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { archive: ArchiveStatus }).archive;
  await eventually('a file in the archive', async () => (await getArchiveStatus()).files > 0);
  await node.stopAndKeepData();

  // Removing `--archive` is not enough: an admin must also stop the archive.
  node = await TestNode.start({}, data);
  const rejection = await postJson(node, '/api/v1/deletions', { traceId });
  expect([rejection.status, await rejection.text()]).toEqual([
    409,
    expect.stringContaining('cannot search the archive'),
  ]);
  const { archivedTo } = await getArchiveStatus();
  expect((await postJson(node, '/api/v1/cluster/archive', { what: 'stop', archivedTo })).status).toBe(200);
  const deletion = (await (await postJson(node, '/api/v1/deletions', { traceId })).json()) as DeletionResult;
  // `left` is the number of archive files that have not been purged.
  expect(deletion).toMatchObject({ traces: 1, archive: { left: 1, sinceMs: null }, complete: false });
  expect(listBlockingReasons(deletion)).toEqual(['archive-stopped']);
  expect(listBlockingReasons(await previewDeletion(node, { where: 'user.id=4711' }))).toEqual(['archive-stopped']);
});

test('at startup, deletes the temporary span files left by terminated archive workers', async () => {
  let node = await TestNode.start();
  onTestFinished(async () => node.stop());
  await node.stopAndKeepData();
  for (const subdirectory of ['archive-drafts', 'archive/searches']) {
    mkdirSync(join(node.dataDir, subdirectory), { recursive: true });
    writeFileSync(join(node.dataDir, subdirectory, 'quorate-draft-1'), keyword);
  }
  node = await TestNode.start({}, node.dataDir);
  expect(await findStoredKeywords(node.dataDir, [keyword], { openDatabases: false })).toEqual([]);
});

/** Deletions on a node that once had an archive. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ArchiveStatus } from '../../../src/archive/archive-status.ts';
import type { DeletionResult } from '../../../src/common/api-types.ts';
import { directoryForTest } from '../../support/for-test.ts';
import { eventually } from '../../support/quorate-client.ts';
import { wordsStored } from '../../support/stored-bytes.ts';
import { exportWithWord } from '../../support/word-in-span.ts';
import { OneNode } from '../one-node.ts';
import { findTraces, listBlockingReasons } from './deletion-client.ts';

const [traceId, word] = ['1'.repeat(32), 'Ada-Lovelace-4711'];

const post = ({ url }: OneNode, path: string, body: unknown): Promise<Response> =>
  fetch(url + path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });

test('after the archive was given up, traces can still be deleted, and the state says that it has them', async () => {
  const directory = directoryForTest('former-archive');
  const data = join(directory, 'n1');
  mkdirSync(data);
  const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null };
  let node = await OneNode.start({ archive }, data);
  onTestFinished(async () => node.stop());
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers,
    body: new Uint8Array(exportWithWord(traceId, word)),
  });
  const status = async (): Promise<ArchiveStatus> =>
    ((await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { archive: ArchiveStatus }).archive;
  await eventually('a file in the archive', async () => (await status()).files > 0);
  await node.end();

  node = await OneNode.start({}, data);
  const refusal = await post(node, '/api/v1/deletions', { traceId });
  expect([refusal.status, await refusal.text()]).toEqual([409, expect.stringContaining('cannot read the archive')]);
  expect(
    (await post(node, '/api/v1/cluster/archive', { what: 'stop', archivedTo: (await status()).archivedTo })).status,
  ).toBe(200);
  const deletion = (await (await post(node, '/api/v1/deletions', { traceId })).json()) as DeletionResult;
  expect(deletion).toMatchObject({ traces: 1, archive: { left: 1, sinceMs: null }, complete: false });
  expect(listBlockingReasons(deletion)).toEqual(['archive-stopped']);
  expect(listBlockingReasons(await findTraces(node, { where: 'user.id=4711' }))).toEqual(['archive-stopped']);
});

test('a node that starts deletes the spans that its processes for the archive left when they were killed', async () => {
  let node = await OneNode.start();
  onTestFinished(async () => node.stop());
  await node.end();
  for (const folder of ['archive-drafts', 'archive/searches']) {
    mkdirSync(join(node.data, folder), { recursive: true });
    writeFileSync(join(node.data, folder, 'quorate-draft-1'), word);
  }
  node = await OneNode.start({}, node.data);
  expect(await wordsStored(node.data, [word], { opens: false })).toEqual([]);
});

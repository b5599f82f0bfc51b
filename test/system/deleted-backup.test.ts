/**
 * A deleted trace is purged from the archive and the backup, and restoring an older backup does not resurrect it
 * (docs/deletion.md).
 */
import { cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { createKeywordExport } from '../support/keyword-export.ts';

const [secret, harmless] = ['Ada-Lovelace-4711', 'Charles-Babbage-12'];
const [deleted, kept] = ['1'.repeat(32), '2'.repeat(32)];

async function quorate(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args);
  expect(`${code} ${stderr}`).toBe('0 ');
  return stdout;
}

test('a deleted trace is purged from the archive and the backup, and stays deleted after a restore', async () => {
  const location = join(createTestDirectory('deleted-archive'), 'archive');
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '3s' };
  const cluster = await startTestCluster({ nodes: 1, settings });
  const [node] = cluster.nodes;
  const [client] = cluster.clients;
  if (node === undefined || client === undefined) throw new Error('the cluster has no nodes');
  const { url } = client;
  const [backup, oldBackup, deletionList] = ['backup', 'old', 'list'].map((name) => join(cluster.directory, name)) as [
    string,
    string,
    string,
  ];

  for (const body of [createKeywordExport(deleted, secret), createKeywordExport(kept, harmless)])
    expect(await client.export(body)).toMatchObject({ outcome: 'ok' });
  await quorate('backup', '--url', url, '--to', backup);
  cpSync(backup, oldBackup, { recursive: true });
  // The directory is created with the first file.
  const areBothArchived = async (): Promise<boolean> =>
    existsSync(location) && (await findStoredKeywords(location, [secret, harmless])).length === 2;
  await eventually('both are archived', areBothArchived);

  await quorate('trace', 'delete', deleted, '--url', url);
  const isArchivePurged = async (): Promise<boolean> =>
    /archive .*purged at/.test(await quorate('deletions', '1', '--url', url));
  await eventually('the archive to be purged', isArchivePurged);
  expect(await findStoredKeywords(location, [secret, harmless])).toEqual([harmless]);
  expect(await quorate('backup', '--url', url, '--to', backup)).toContain('Purged deleted traces from 1 file.');
  expect(await findStoredKeywords(backup, [secret, harmless])).toEqual([harmless]);
  await quorate('backup', 'verify', backup);
  await quorate('deletions', '--export', deletionList, '--url', url);

  await node.kill('SIGKILL');
  for (const sourceFlags of [
    ['--from', backup],
    ['--from', oldBackup, '--deletions', deletionList],
  ]) {
    rmSync(node.data, { recursive: true });
    await quorate('restore', '--data', node.data, ...sourceFlags);
    await node.start();
    expect([await client.fetchSpanIds(deleted), await client.fetchSpanIds(kept)]).toMatchObject([[], [kept.slice(16)]]);
    const isNodePurged = async (): Promise<boolean> => /n1 +purged/.test(await quorate('deletions', '1', '--url', url));
    await eventually('the restored node to be purged', isNodePurged);
    expect(await node.stop()).toBe('exit code 0');
    expect(await findStoredKeywords(node.data, [secret, harmless])).toEqual([harmless]);
  }
});

test('a deleted trace is purged from all nodes, the archive and the backup while leaders are killed under load', async () => {
  const location = join(createTestDirectory('deleted-under-load'), 'archive');
  const cluster = await startTestCluster({ settings: { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '3s' } });
  const client = cluster.client('n1');
  const { url } = client;
  const backup = join(cluster.directory, 'backup');
  const waitOptions = { timeoutMs: 180_000, intervalMs: 200 };
  const traffic = new TrafficGenerator(cluster, 42);
  traffic.start();
  const body = Buffer.concat([createKeywordExport(deleted, secret), createKeywordExport(kept, harmless)]);
  await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
  await eventually('a backup', async () => (await runCli(['backup', '--url', url, '--to', backup])).code === 0);
  const files = join(location, 'spans');
  const isArchived = async (): Promise<boolean> =>
    existsSync(files) && (await findStoredKeywords(files, [secret])).length > 0;
  await eventually('the trace to be archived', isArchived, waitOptions);
  expect(await findStoredKeywords(backup, [secret])).toEqual([secret]);

  await eventually('a deletion', async () => {
    await runCli(['trace', 'delete', deleted, '--url', url]);
    return (await client.fetchSpanIds(deleted).catch(() => null))?.length === 0;
  });
  for (const acks of [5, 100]) {
    await traffic.waitForAcks(acks);
    const leader = cluster.node((await cluster.leader()).id);
    await leader.kill('SIGKILL');
    await leader.start();
  }
  await traffic.finish();
  await eventually('a backup', async () => (await runCli(['backup', '--url', url, '--to', backup])).code === 0);
  // The output lists where each deleted trace still exists.
  await eventually(
    'all copies to be purged',
    async () => /nowhere/.test((await runCli(['deletions', '--url', url])).stdout),
    waitOptions,
  );
  for (const node of cluster.nodes) expect(await node.stop()).toBe('exit code 0');
  for (const copy of [location, backup, ...cluster.nodes.map(({ data }) => data)])
    expect([copy, await findStoredKeywords(copy, [secret, harmless])]).toEqual([copy, [harmless]]);
});

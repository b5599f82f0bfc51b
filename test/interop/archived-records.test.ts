/** Log records in an archive on a real S3 server survive a take-over, and `quorate verify` checks their files. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { runCli } from '../cli/run-quorate.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, getJson } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { trimLog } from '../support/trim-log.ts';
import { startS3 } from './s3-server.ts';

test('a restored cluster takes over, reads, deletes and verifies the records in a bucket', async ({ skip }) => {
  const directory = createTestDirectory('bucket-records');
  const { endpoint, client, environment } = await startS3(join(directory, 'minio'), skip);
  const bucket = `${endpoint}/traces`;
  expect((await client.fetch(bucket, { method: 'PUT' })).status).toBe(200);
  const settings = { ...environment, QUORATE_ARCHIVE: 's3://traces/quorate', QUORATE_ARCHIVE_EVERY: '1s' };
  const node = (await startTestCluster({ nodes: 1, settings })).node('n1');
  const url = node.http;
  const quorate = async (...args: string[]): Promise<void> => {
    const { code, stdout, stderr } = await runCli(args, environment);
    expect(code, stdout + stderr).toBe(0);
  };
  const waitForRecords = (count: number): Promise<ArchiveStatus> =>
    eventually(
      `${count} archived records`,
      async () => {
        const { archive } = await getJson<{ archive: ArchiveStatus }>(`${url}/api/v1/cluster`);
        return archive.logRecords === count && archive;
      },
      { intervalMs: 200 },
    );
  const countRecords = async (trace: string): Promise<number> =>
    (await (await fetch(`${url}/api/v1/traces/${deriveTraceId(trace)}/logs`)).text()).match(/"tick"/g)?.length ?? 0;
  const listFiles = async (): Promise<string[]> => {
    const list = await (await client.fetch(`${bucket}?list-type=2&prefix=quorate%2Flogs%2F`)).text();
    return list.match(/(?<=<Key>)[^<]*\.parquet/g) ?? [];
  };

  await sendLogs(
    url,
    ['kept', 'kept', 'kept', 'deleted'].map((trace) => ({ trace, span: 's', eventName: 'tick' })),
  );
  const { archivedTo } = await waitForRecords(4);
  await node.stop();
  await trimLog(node.data, archivedTo);
  await node.start();
  await quorate('backup', '--url', url, '--to', join(directory, 'backup'));
  await node.stop();
  rmSync(node.data, { recursive: true });
  await quorate('restore', '--data', node.data, '--from', join(directory, 'backup'));
  await node.start();
  await quorate('archive', 'take-over', '--yes', '--url', url);
  expect([await countRecords('kept'), await countRecords('deleted')]).toEqual([3, 1]);

  const [originalFile] = await listFiles();
  await quorate('trace', 'delete', deriveTraceId('deleted'), '--url', url);
  await waitForRecords(3);
  await expect.poll(listFiles, { interval: 200 }).not.toContain(originalFile);
  expect([await countRecords('kept'), await countRecords('deleted')]).toEqual([3, 0]);

  await quorate('verify', '--url', url);
  const [file] = await listFiles();
  await client.fetch(`${bucket}/${file}`, { method: 'PUT', body: 'damaged' });
  expect(await runCli(['verify', '--url', url])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('truncated'),
  });
});

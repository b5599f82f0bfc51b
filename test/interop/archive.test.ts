/** The archive on a real S3 server. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { type CliResult, runCli as runQuorate } from '../cli/run-quorate.ts';
import { startArchivedNode } from '../support/archived-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { installDuckDbCli } from './duckdb.ts';
import { startS3 } from './s3-server.ts';

const directory = createTestDirectory('archive-peers', afterAll);
const spans = 1_500;

async function startNodeWithSpans(): Promise<TestNode> {
  const node = await TestNode.start({ trustsTenantHeader: true });
  onTestFinished(async () => node.stop());
  const workload = new OtlpWorkload({ seed: 3, batches: 1, spansPerBatch: spans, startMs: Date.now() - 60_000 });
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(workload.body(0));
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
  return node;
}

test('writes the archive to an S3 server, and explains configuration errors', async ({ skip }) => {
  const { endpoint, client, environment } = await startS3(join(directory, 'minio'), skip);
  const { url } = await startNodeWithSpans();
  const write = (overrides: Readonly<Record<string, string>> = {}): Promise<CliResult> =>
    runQuorate(['archive', 'write', '--url', url, '--to', 's3://traces/quorate'], { ...environment, ...overrides });
  expect(await write()).toMatchObject({ code: 1, stderr: expect.stringContaining('bucket traces does not exist') });
  expect((await client.fetch(`${endpoint}/traces`, { method: 'PUT' })).status).toBe(200);
  expect(await write({ AWS_SECRET_ACCESS_KEY: 'wrong' })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('AWS_SECRET_ACCESS_KEY does not match AWS_ACCESS_KEY_ID'),
  });
  expect(await write()).toMatchObject({ code: 0, stdout: expect.stringContaining('Added 1,500 spans') });
  expect(await write()).toMatchObject({ code: 0, stdout: expect.stringContaining('has no new spans') });
  const list = await (await client.fetch(`${endpoint}/traces?list-type=2&prefix=quorate%2Fspans%2F`)).text();
  expect(list.match(/<Key>[^<]*\.parquet<\/Key>/g)).toHaveLength(1);
});

test('a node finds archived traces on an S3 server, by ID and with DuckDB', async ({ skip }) => {
  const duckdb = await installDuckDbCli(skip);
  const { endpoint, client, environment } = await startS3(join(directory, 'minio-reads'), skip);
  expect((await client.fetch(`${endpoint}/traces`, { method: 'PUT' })).status).toBe(200);
  for (const [name, value] of Object.entries(environment)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { node, traceIds } = await startArchivedNode({ location: 's3://traces/quorate', duckdb }, { traces: 3 });
  onTestFinished(async () => node.stop());
  const [traceId = ''] = traceIds;
  const lookup = await fetch(`${node.url}/api/v1/traces/${traceId}`);
  expect([lookup.status, lookup.headers.get('quorate-gaps'), await lookup.text()]).toEqual([
    200,
    null,
    expect.stringContaining('step 1') as string,
  ]);
  const search = async (q: string): Promise<readonly { readonly traceId: string }[]> => {
    const response = await fetch(`${node.url}/api/v1/traces?${new URLSearchParams({ archive: 'true', q }).toString()}`);
    const text = await response.text();
    expect([response.status, text]).toEqual([200, expect.anything()]);
    return (JSON.parse(text) as { readonly traces: readonly { readonly traceId: string }[] }).traces;
  };
  expect((await search('service:small n=1')).map((trace) => trace.traceId).toSorted()).toEqual(traceIds.toSorted());
  expect(await search('service:small n=7')).toEqual([]);
});

test('a deletion removes old object versions, and reports those that Object Lock retains', async ({ skip }) => {
  const { endpoint, client, environment } = await startS3(join(directory, 'minio-versions'), skip);
  const bucket = `${endpoint}/traces`;
  const withLock = { 'x-amz-bucket-object-lock-enabled': 'true' };
  expect((await client.fetch(bucket, { method: 'PUT', headers: withLock })).status).toBe(200);
  for (const [name, value] of Object.entries(environment)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { node, traceIds } = await startArchivedNode({ location: 's3://traces/quorate', duckdb: null }, { traces: 3 });
  onTestFinished(async () => node.stop());
  const listVersions = async (): Promise<string[]> => {
    const list = await (await client.fetch(`${bucket}?versions&prefix=quorate%2Fspans%2F`)).text();
    const matches = list.matchAll(/<Version>.*?<Key>([^<]*)<.*?<VersionId>([^<]*)</gs);
    return Array.from(matches, ([, key, id]) => `${key}?versionId=${id}`);
  };
  const before = await listVersions();
  const setLegalHold = async (status: 'ON' | 'OFF'): Promise<void> => {
    const body = `<LegalHold><Status>${status}</Status></LegalHold>`;
    const headers = { 'content-md5': createHash('md5').update(body).digest('base64') };
    for (const version of before)
      expect((await client.fetch(`${bucket}/${version}&legal-hold`, { method: 'PUT', body, headers })).status).toBe(
        200,
      );
  };
  const waitForStatus = (pattern: RegExp): Promise<boolean> =>
    eventually(
      String(pattern),
      async () => pattern.test((await runQuorate(['deletions', '1', '--url', node.url])).stdout),
      {
        timeoutMs: 120_000,
      },
    );
  await setLegalHold('ON');
  expect(await runQuorate(['trace', 'delete', traceIds[0] ?? '', '--url', node.url])).toMatchObject({ code: 0 });
  // If an archive period ended after the first trace, that trace has a file of its own, which is removed instead.
  await waitForStatus(
    /archive +(?:purge in progress|1 file left to rewrite).*failed to delete 1 old object version.*Object Lock/,
  );
  await setLegalHold('OFF');
  await waitForStatus(/archive +1 file, purged at/);
  const after = await listVersions();
  expect(before.filter((version) => !after.includes(version))).toHaveLength(1);
  for (const traceId of traceIds.slice(1))
    expect((await fetch(`${node.url}/api/v1/traces/${traceId}`)).status).toBe(200);
});

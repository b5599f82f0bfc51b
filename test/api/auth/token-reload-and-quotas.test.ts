/** A node with `--auth`: reloading the token file, and enforcing per-client ingest quotas. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { encodeReference } from '../../otlp/reference.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { SdkSender, senderKinds } from '../../support/sdk-sender.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { TestNode } from '../test-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-auth-'));
const path = join(directory, 'auth.json');
const [old, next] = [createTokenEntry('old', ['read']), createTokenEntry('next', ['read'])];
const limited = createTokenEntry('limited', ['write'], { bytesPerSecond: '1MB' });
const bomber = createTokenEntry('bomber', ['write'], { bytesPerSecond: '1MB' });
let node: TestNode;

beforeAll(async () => {
  writeAuthFile(path, { tokens: [old, limited], anonymous: ['metrics'] });
  node = await TestNode.start({ auth: path });
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

const fetchStatus = async (name: string): Promise<number> =>
  (await fetch(`${node.url}/api/v1/cluster`, { headers: { authorization: `Bearer ${deriveTestToken(name)}` } })).status;
const fetchStatuses = (): Promise<number[]> => Promise.all(['old', 'next'].map(fetchStatus));

test('rotates a token without an interval in which neither token is valid', async () => {
  expect(await fetchStatuses()).toEqual([200, 401]);
  for (const [tokens, expected] of [
    [
      [old, next, limited],
      [200, 200],
    ],
    [
      [next, limited],
      [401, 200],
    ],
  ] as const) {
    writeAuthFile(path, { tokens, anonymous: ['metrics'] });
    await node.node.reloadFiles();
    expect(await fetchStatuses()).toEqual(expected);
  }
});

test.each([
  ['a partially written file', () => writeFileSync(path, '{"tokens": [{"name": "ol')],
  ['an empty file', () => writeFileSync(path, '')],
  ['a file with an invalid entry', () => writeAuthFile(path, { tokens: [next, { ...old, roles: ['reed'] }] })],
  ['a missing file', () => rmSync(path)],
])('keeps the previous tokens after reloading %s', async (_, breakFile) => {
  breakFile();
  await node.node.reloadFiles();
  expect(await fetchStatuses()).toEqual([401, 200]);
  expect(await node.readMetric('quorate_auth_file_refused')).toBe(1);
});

test('applies the file again once it is valid', async () => {
  writeAuthFile(path, { tokens: [old, limited, bomber], anonymous: ['metrics'] });
  await node.node.reloadFiles();
  expect(await fetchStatuses()).toEqual([200, 401]);
  expect(await node.readMetric('quorate_auth_file_refused')).toBe(0);
});

test.each(senderKinds)(
  'an SDK sends the token from its environment, as described in docs/security.md: %s',
  async (kind) => {
    const exportAs = async (name: string): Promise<string> => {
      vi.stubEnv('OTEL_EXPORTER_OTLP_HEADERS', `authorization=Bearer%20${deriveTestToken(name)}`);
      const sender = new SdkSender({ kind, http: node.url, grpc: node.grpcAddress });
      vi.unstubAllEnvs();
      const outcome = await sender.exportBatch();
      await sender.stop();
      return outcome;
    };
    expect([await exportAs('limited'), await exportAs('old')]).toEqual(['success', 'failure']);
  },
);

test('returns a retry delay to a client that exceeds its quota, over HTTP and gRPC', async () => {
  const attributes = [{ key: 'filling', value: { stringValue: 'x'.repeat(900_000) } }];
  const span = { traceId: Buffer.alloc(16, 1), spanId: Buffer.alloc(8, 1), attributes };
  const body = Buffer.from(
    encodeReference('TracesData', { resourceSpans: [{ scopeSpans: [{ spans: [span, span, span] }] }] }),
  );
  const headers = { authorization: `Bearer ${deriveTestToken('limited')}` };
  const post = (): Promise<Response> =>
    fetch(`${node.url}/v1/traces`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/x-protobuf' },
      body,
    });
  const receivedBytesSeries = 'quorate_client_received_bytes_total{name="limited"}';
  const before = await node.readMetric(receivedBytesSeries);
  expect((await post()).status).toBe(200);
  const rejected = await post();
  expect([rejected.status, rejected.headers.get('quorate-busy')]).toEqual([503, 'client']);
  expect(Number(rejected.headers.get('retry-after'))).toBeGreaterThan(0);
  const client = new GrpcClient(node.grpcAddress);
  const response = await client.export(body, { headers });
  expect(response).toMatchObject({
    code: 14,
    message: expect.stringContaining('limited exceeded its rate limit of 1000000'),
  });
  expect(response.details.includes('google.rpc.RetryInfo')).toBe(true);
  client.close();
  expect(await node.readMetric('quorate_client_limited_total{name="limited"}')).toBe(2);
  expect((await node.readMetric(receivedBytesSeries)) - before).toBe(body.length);
});

test("charges rejected decompression bombs to the client's quota", async () => {
  const headers = {
    authorization: `Bearer ${deriveTestToken('bomber')}`,
    'content-type': 'application/x-protobuf',
    'content-encoding': 'gzip',
  };
  const body = gzipSync(Buffer.alloc(65 << 20));
  const statuses: number[] = [];
  for (let n = 0; n < 4; n += 1)
    statuses.push((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status);
  expect(statuses).toEqual([413, 503, 503, 503]);
});

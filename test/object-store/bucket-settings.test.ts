/** Tests the addressing, encryption, checksum and proxy settings that various object stores require. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { loadAwsConfig } from '../../src/object-store/aws-config.ts';
import { type BucketSettings, resolveBucketSettings } from '../../src/object-store/bucket-settings.ts';
import { parseArchiveLocation } from '../../src/config/archive-flags.ts';
import { assertParsed } from '../../src/config/settings.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createErrorResponse, MockBucket, type MockRequest } from './mock-bucket.ts';

async function resolve(variables: NodeJS.ProcessEnv, config = '', bucket = 'traces'): Promise<BucketSettings> {
  const path = join(createTestDirectory('aws'), 'config');
  writeFileSync(path, config);
  return resolveBucketSettings(
    bucket,
    await loadAwsConfig({ AWS_CONFIG_FILE: path, AWS_SHARED_CREDENTIALS_FILE: '/dev/null', ...variables }),
  );
}

const custom = { AWS_ENDPOINT_URL: 'https://s3.example.com:9000/' };

test.for<[NodeJS.ProcessEnv, string, string]>([
  [{}, '', 'https://traces.s3.us-east-1.amazonaws.com/'],
  [{ AWS_REGION: 'cn-north-1' }, '', 'https://traces.s3.cn-north-1.amazonaws.com.cn/'],
  [{ AWS_REGION: 'eusc-de-east-1' }, '', 'https://traces.s3.eusc-de-east-1.amazonaws.eu/'],
  [
    { AWS_USE_FIPS_ENDPOINT: 'true' },
    '[default]\nuse_dualstack_endpoint = true',
    'https://traces.s3-fips.dualstack.us-east-1.amazonaws.com/',
  ],
  [{ AWS_S3_ADDRESSING_STYLE: 'path' }, '[default]\nregion = eu-west-1', 'https://s3.eu-west-1.amazonaws.com/traces/'],
  [custom, '', 'https://s3.example.com:9000/traces/'],
  [{ AWS_ENDPOINT_URL: 'https://example.com/storage/s3\n' }, '', 'https://example.com/storage/s3/traces/'],
  [{ ...custom, AWS_S3_ADDRESSING_STYLE: 'virtual' }, '', 'https://traces.s3.example.com:9000/'],
  [custom, '[default]\ns3 =\n  addressing_style = virtual', 'https://traces.s3.example.com:9000/'],
  [
    {},
    '[default]\nservices = local\n[services local]\ns3 =\n  endpoint_url = http://s3.example.com',
    'http://s3.example.com/traces/',
  ],
])('%j with the profile %j resolves to %s', async ([variables, config, base]) => {
  expect((await resolve(variables, config)).baseUrl).toBe(base);
});

test('uses path-style addressing on AWS if the bucket name contains a dot', async () => {
  expect((await resolve({}, '', 'my.traces')).baseUrl).toBe('https://s3.us-east-1.amazonaws.com/my.traces/');
});

test.for<[NodeJS.ProcessEnv, RegExp]>([
  [{ AWS_S3_ADDRESSING_STYLE: 'dns' }, /AWS_S3_ADDRESSING_STYLE.*auto, path, virtual/],
  [{ AWS_S3_ADDRESSING_STYLE: 'virtual', AWS_ENDPOINT_URL: 'http://127.0.0.1:9000' }, /requires a host name/],
  [{ AWS_ENDPOINT_URL: 's3.example.com' }, /must be a URL/],
  [{ AWS_REGION: 'EU (Ireland)' }, /AWS_REGION/],
  [{ AWS_SERVER_SIDE_ENCRYPTION: 'kms' }, /AES256, aws:kms/],
  [{ AWS_SERVER_SIDE_ENCRYPTION: 'AES256', AWS_SSE_KMS_KEY_ID: 'key' }, /requires AWS_SERVER_SIDE_ENCRYPTION=aws:kms/],
  [{ AWS_REQUEST_CHECKSUM_CALCULATION: 'never' }, /when_required/],
])('%j is rejected', async ([variables, message]) => {
  await expect(resolve(variables)).rejects.toThrow(message);
});

const content = Buffer.from('spans');

/** Uploads one object, and returns the bucket. */
async function upload(
  variables: NodeJS.ProcessEnv,
  override: MockBucket['override'],
  bucket = new MockBucket(),
): Promise<MockBucket> {
  onTestFinished(() => bucket.close());
  bucket.override = override;
  await (await bucket.listen(createTestDirectory('upload'), variables)).putBytes('key', content);
  expect(bucket.get('key')).toEqual(content);
  return bucket;
}

const rejectChecksums = ({ headers }: MockRequest) =>
  Object.keys(headers).some((name) => name.startsWith('x-amz-checksum'))
    ? {
        status: 400,
        body: '<Error><Code>InvalidArgument</Code><Message>Unsupported header x-amz-checksum-sha256</Message></Error>',
      }
    : null;
const requireHeader =
  (name: string, value: string) =>
  ({ method, headers }: MockRequest) =>
    method === 'PUT' && headers[name] !== value ? createErrorResponse(403, 'AccessDenied') : null;

test.for([
  ['AWS_REQUEST_CHECKSUM_CALCULATION', 'WHEN_REQUIRED', rejectChecksums],
  ['AWS_SERVER_SIDE_ENCRYPTION', 'AES256', requireHeader('x-amz-server-side-encryption', 'AES256')],
  ['AWS_SSE_KMS_KEY_ID', 'alias/traces', requireHeader('x-amz-server-side-encryption', 'aws:kms')],
  ['AWS_SSE_KMS_KEY_ID', 'alias/traces', requireHeader('x-amz-server-side-encryption-aws-kms-key-id', 'alias/traces')],
] as const)(
  'a store that requires %s=%s accepts the upload with that setting, and the error suggests it otherwise',
  async ([name, value, policy]) => {
    await expect(upload({}, policy)).rejects.toThrow(name);
    await upload({ [name]: value }, policy);
  },
);

test('without checksum headers, an upload has the Content-MD5 that Object Lock requires', async () => {
  const md5 = createHash('md5').update(content).digest('base64');
  expect(
    (await upload({ AWS_REQUEST_CHECKSUM_CALCULATION: 'when_required' }, requireHeader('content-md5', md5))).versions,
  ).toHaveLength(1);
});

test.for([
  [true, 0],
  [false, content.length],
] as const)(
  'with an opaque ETag and checksum=%s, %i bytes are downloaded to verify an upload',
  async ([hasChecksum, bytes]) => {
    const checksum = hasChecksum
      ? { 'x-amz-checksum-sha256': createHash('sha256').update(content).digest('base64') }
      : {};
    const headResponse = {
      status: 200,
      headers: { etag: 'opaque', 'content-length': String(content.length), ...checksum },
    };
    expect((await upload({}, ({ method }) => (method === 'HEAD' ? headResponse : null))).bytesServed).toBe(bytes);
  },
);

test('a virtual-hosted bucket is reached through the proxy, unless NO_PROXY names it', async () => {
  let bucket = new MockBucket();
  const targets = new Set<string | undefined>();
  const proxy = createServer((incoming, response) => {
    const { host, pathname, search } = new URL(incoming.url ?? '');
    const { method, headers } = incoming;
    targets.add(host);
    const upstream = request({ host: '127.0.0.1', port: bucket.port, path: pathname + search, method, headers });
    upstream.on('response', (reply) => reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)));
    incoming.pipe(upstream.on('error', () => response.destroy()));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const { port } = proxy.address() as AddressInfo;
  const viaProxy = { HTTP_PROXY: `127.0.0.1:${port}`, NO_PROXY: 'example.com' };
  await upload(
    { ...viaProxy, AWS_ENDPOINT_URL: `http://s3.localhost:${port}`, AWS_S3_ADDRESSING_STYLE: 'virtual' },
    () => null,
    bucket,
  );
  bucket = new MockBucket();
  await upload({ ...viaProxy, NO_PROXY: '127.0.0.1' }, () => null, bucket);
  expect([...targets]).toEqual([`traces.s3.localhost:${port}`]);
});

test.for(['s3://traces/quorate/', 's3://traces//quorate', 's3://traces/quorate//'])(
  '%s has no empty path segment in its keys',
  async (location) => {
    const bucket = new MockBucket();
    onTestFinished(() => bucket.close());
    await (await bucket.listen(createTestDirectory('prefix'), {}, location)).putBytes('key', content);
    expect(bucket.versions.map(({ key }) => key)).toEqual(['quorate/key']);
  },
);

test('rejects credentials in --archive without echoing them', () => {
  const text = 's3://KEY:hunter2+/x@eu-west-1/traces';
  expect(() => assertParsed(parseArchiveLocation(text), '--archive', text)).toThrow(
    /^--archive: "s3:\/\/\*\*\*@eu-west-1\/traces" must not contain credentials/,
  );
});

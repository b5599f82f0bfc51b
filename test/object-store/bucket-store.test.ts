/** Tests retries and error messages when an object store rejects requests, fails transiently or corrupts uploads. */
import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { BucketStore } from '../../src/object-store/bucket-store.ts';
import { createTestDirectory } from '../support/fixtures.ts';

interface ScriptedResponse {
  readonly status: number;
  readonly body?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const files = new Map<string, Buffer>();
/** Sent in order, before the server resumes its normal behavior. */
let scriptedResponses: ScriptedResponse[] = [];
let requests: string[] = [];
/** Applied to each upload before the server stores it. */
let transformUpload = (bytes: Buffer): Buffer => bytes;

const server = createServer((request, response) => {
  void readBody(request).then((body) => {
    const { method = '', url = '' } = request;
    requests.push(`${method} ${url}`);
    const scripted = scriptedResponses.shift();
    if (scripted !== undefined) {
      response.writeHead(scripted.status, scripted.headers).end(scripted.body);
      return;
    }
    if (method === 'PUT') files.set(url, transformUpload(body));
    const file = files.get(url);
    const etag = createHash('md5')
      .update(file ?? '')
      .digest('hex');
    const length = method === 'PUT' ? 0 : (file?.length ?? 0);
    response.writeHead(file === undefined ? 404 : 200, { etag: `"${etag}"`, 'content-length': length });
    response.end(method === 'GET' ? file : undefined);
  });
});

async function readBody(request: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for await (const chunk of request) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks);
}

const scratch = createTestDirectory('bucket', afterAll);
let store: BucketStore;
beforeAll(async () => {
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  store = new BucketStore('s3://traces/quorate', scratch, {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_ACCESS_KEY_ID: 'key',
    AWS_SECRET_ACCESS_KEY: 'secret',
    AWS_REGION: 'eu-west-1',
  });
});
afterAll(() => server.close());
beforeEach(() => {
  [scriptedResponses, requests] = [[], []];
  transformUpload = (bytes) => bytes;
});

const key = 'spans/keep=always/date=2026-12-17/a.parquet';

test('retries after transient server errors', async () => {
  scriptedResponses = [{ status: 503 }, { status: 500 }];
  await store.putBytes(key, Buffer.from('spans'));
  expect(requests).toEqual([
    ...Array.from({ length: 3 }, () => 'PUT /traces/quorate/spans/keep%3Dalways/date%3D2026-12-17/a.parquet'),
    'HEAD /traces/quorate/spans/keep%3Dalways/date%3D2026-12-17/a.parquet',
  ]);
  expect(Buffer.from((await store.read(key, 1, 3)) ?? []).toString()).toBe('pa');
});

test.for([
  ['truncates', (bytes: Buffer) => bytes.subarray(1)],
  ['modifies', (bytes: Buffer) => Buffer.from(bytes).fill('x', 2, 3)],
] as const)('detects a server that %s an upload', async ([, change]) => {
  transformUpload = change;
  await expect(store.putBytes(key, Buffer.from('spans'))).rejects.toThrow('does not match the uploaded data');
});

test.for([
  ['RequestTimeTooSkewed', '', 'clock differs too much'],
  ['AuthorizationHeaderMalformed', '<Region>eu-north-1</Region>', 'not in region eu-west-1: set AWS_REGION=eu-north-1'],
  ['NoSuchBucket', '', 'bucket traces does not exist: create it'],
  ['InvalidAccessKeyId', '', 'does not recognize the access key: check AWS_ACCESS_KEY_ID'],
  ['AccessDenied', '', 'allow the credentials to list, read, write and delete objects in traces'],
  ['Strange', '<Message>It rains.</Message>', 'the store returned 403 (Strange: It rains)'],
] as const)('explains the error %s', async ([code, extraXml, message]) => {
  scriptedResponses = [{ status: 403, body: `<Error><Code>${code}</Code>${extraXml}</Error>` }];
  await expect(store.read(key, 0, 1)).rejects.toThrow(message);
  expect(requests).toHaveLength(1);
});

const createVersionListing = (
  extraXml: string,
  ...entries: readonly (readonly [key: string, id: string])[]
): ScriptedResponse => ({
  status: 200,
  body: `<ListVersionsResult>${extraXml}${entries.map(([name, id]) => `<Version><Key>quorate/${name}</Key><VersionId>${id}</VersionId></Version>`).join('')}</ListVersionsResult>`,
});
const isOld = async (name: string): Promise<boolean> => name.startsWith('old');

test('deletes old versions from every page of the listing, even if one version is locked', async () => {
  const extraXml =
    '<IsTruncated>true</IsTruncated><NextKeyMarker>quorate/new</NextKeyMarker><NextVersionIdMarker>2</NextVersionIdMarker>';
  scriptedResponses = [
    createVersionListing(extraXml, ['old-a', '1'], ['new', '2']),
    createVersionListing('', ['old-b', 'x+y']),
    { status: 403 },
    { status: 204 },
  ];
  await expect(store.removeVersions(isOld, 'new')).rejects.toThrow('failed to delete 1 old object version');
  expect(requests).toEqual([
    'GET /traces/?versions=&prefix=quorate%2F',
    'GET /traces/?versions=&prefix=quorate%2F&key-marker=quorate%2Fnew&version-id-marker=2',
    'DELETE /traces/quorate/old-a?versionId=1',
    'DELETE /traces/quorate/old-b?versionId=x%2By',
  ]);
});

test.for([403, 501])(
  'a version listing that is rejected with status %i is an error only if objects have versions',
  async (status) => {
    scriptedResponses = [{ status }, { status: 200 }];
    await store.removeVersions(isOld, 'new');
    scriptedResponses = [{ status }, { status: 200, headers: { 'x-amz-version-id': '7' } }];
    await expect(store.removeVersions(isOld, 'new')).rejects.toThrow('allow s3:ListBucketVersions');
  },
);

test.for([
  ['no archive file remains', null, '7'],
  ['versioning is suspended', 'new', 'null'],
] as const)('a forbidden version listing is an error if %s', async ([, recentKey, versionId]) => {
  scriptedResponses = [{ status: 403 }, { status: 200, headers: { 'x-amz-version-id': versionId } }];
  await expect(store.removeVersions(isOld, recentKey)).rejects.toThrow('allow s3:ListBucketVersions');
});

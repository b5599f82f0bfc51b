/** A bucket whose server refuses, stumbles or loses bytes: what is tried again, and what the operator reads. */
import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { BucketStore } from '../../../../src/archive/process/object-store/bucket-store.ts';
import { directoryForTest } from '../../../support/for-test.ts';

interface Answer {
  readonly status: number;
  readonly body?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const files = new Map<string, Buffer>();
/** Given in this order, before the server does what it should. */
let answers: Answer[] = [];
let requests: string[] = [];
/** What the server makes of the bytes that it gets. */
let storing = (bytes: Buffer): Buffer => bytes;

const server = createServer((request, response) => {
  void bodyOf(request).then((body) => {
    const { method = '', url = '' } = request;
    requests.push(`${method} ${url}`);
    const answer = answers.shift();
    if (answer !== undefined) {
      response.writeHead(answer.status, answer.headers).end(answer.body);
      return;
    }
    if (method === 'PUT') files.set(url, storing(body));
    const file = files.get(url);
    const etag = createHash('md5')
      .update(file ?? '')
      .digest('hex');
    const length = method === 'PUT' ? 0 : (file?.length ?? 0);
    response.writeHead(file === undefined ? 404 : 200, { etag: `"${etag}"`, 'content-length': length });
    response.end(method === 'GET' ? file : undefined);
  });
});

async function bodyOf(request: IncomingMessage): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for await (const piece of request) pieces.push(piece as Buffer);
  return Buffer.concat(pieces);
}

const scratch = directoryForTest('bucket', afterAll);
let place: BucketStore;
beforeAll(async () => {
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  place = new BucketStore('s3://traces/quorate', scratch, {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_ACCESS_KEY_ID: 'key',
    AWS_SECRET_ACCESS_KEY: 'secret',
    AWS_REGION: 'eu-west-1',
  });
});
afterAll(() => server.close());
beforeEach(() => {
  [answers, requests] = [[], []];
  storing = (bytes) => bytes;
});

const key = 'spans/keep=always/date=2026-12-17/a.parquet';

test('a server that stumbles is asked again', async () => {
  answers = [{ status: 503 }, { status: 500 }];
  await place.putBytes(key, Buffer.from('spans'));
  expect(requests).toEqual([
    ...Array.from({ length: 3 }, () => 'PUT /traces/quorate/spans/keep%3Dalways/date%3D2026-12-17/a.parquet'),
    'HEAD /traces/quorate/spans/keep%3Dalways/date%3D2026-12-17/a.parquet',
  ]);
  expect(Buffer.from((await place.read(key, 1, 3)) ?? []).toString()).toBe('pa');
});

test.for([
  ['cuts', (bytes: Buffer) => bytes.subarray(1)],
  ['changes', (bytes: Buffer) => Buffer.from(bytes).fill('x', 2, 3)],
] as const)('a server that %s what it gets is noticed', async ([, change]) => {
  storing = change;
  await expect(place.putBytes(key, Buffer.from('spans'))).rejects.toThrow('with other bytes than it was sent');
});

test.for([
  ['RequestTimeTooSkewed', '', 'the clock of this machine differs from that of the store'],
  [
    'AuthorizationHeaderMalformed',
    '<Region>eu-north-1</Region>',
    'not in the region eu-west-1: set AWS_REGION=eu-north-1',
  ],
  ['NoSuchBucket', '', 'the bucket traces does not exist: create it'],
  ['InvalidAccessKeyId', '', 'does not know the key in AWS_ACCESS_KEY_ID'],
  ['AccessDenied', '', 'allow the credentials to list, read, write and delete in traces'],
  ['Strange', '<Message>It rains.</Message>', 'the store returned 403 (Strange: It rains)'],
] as const)('%s is explained', async ([code, more, message]) => {
  answers = [{ status: 403, body: `<Error><Code>${code}</Code>${more}</Error>` }];
  await expect(place.read(key, 0, 1)).rejects.toThrow(message);
  expect(requests).toHaveLength(1);
});

const versions = (more: string, ...all: readonly (readonly [key: string, id: string])[]): Answer => ({
  status: 200,
  body: `<ListVersionsResult>${more}${all.map(([name, id]) => `<Version><Key>quorate/${name}</Key><VersionId>${id}</VersionId></Version>`).join('')}</ListVersionsResult>`,
});
const isOld = async (name: string): Promise<boolean> => name.startsWith('old');

test('old versions are deleted from all pages of the list, and one that is locked does not keep the others', async () => {
  const more =
    '<IsTruncated>true</IsTruncated><NextKeyMarker>quorate/new</NextKeyMarker><NextVersionIdMarker>2</NextVersionIdMarker>';
  answers = [
    versions(more, ['old-a', '1'], ['new', '2']),
    versions('', ['old-b', 'x+y']),
    { status: 403 },
    { status: 204 },
  ];
  await expect(place.removeVersions(isOld, 'new')).rejects.toThrow('refuses to delete 1 old version of a file');
  expect(requests).toEqual([
    'GET /traces/?versions=&prefix=quorate%2F',
    'GET /traces/?versions=&prefix=quorate%2F&key-marker=quorate%2Fnew&version-id-marker=2',
    'DELETE /traces/quorate/old-a?versionId=1',
    'DELETE /traces/quorate/old-b?versionId=x%2By',
  ]);
});

test.for([403, 501])(
  'a list of versions that is refused with %i matters only if files have versions',
  async (status) => {
    answers = [{ status }, { status: 200 }];
    await place.removeVersions(isOld, 'new');
    answers = [{ status }, { status: 200, headers: { 'x-amz-version-id': '7' } }];
    await expect(place.removeVersions(isOld, 'new')).rejects.toThrow('Allow s3:ListBucketVersions');
  },
);

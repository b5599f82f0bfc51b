/** Expiry and deletion remove the old versions of a file from a versioned bucket, or report that they could not. */
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { toFilterKey, toParquetKey } from '../../src/archive/file-name.ts';
import type { BucketStore } from '../../src/object-store/bucket-store.ts';
import { removeFiles } from '../../src/archive/process/remove-files.ts';
import { VerifyingReader } from '../../src/archive/process/verifying-reader.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createErrorResponse, MockBucket, type MockRequest, type MockResponse } from './mock-bucket.ts';

const scratch = createTestDirectory('old-versions', afterAll);

/** Creates a bucket with the files `a`, `a-c1` and `b`, and two versions of each object. */
async function createFilledBucket(format: 's3' | 'gcs' = 's3'): Promise<{ bucket: MockBucket; store: BucketStore }> {
  const bucket = new MockBucket(format);
  onTestFinished(() => bucket.close());
  for (const name of ['a', 'a', 'a-c1', 'a-c1', 'b', 'b'])
    for (const key of [toParquetKey(name), toFilterKey(name)]) bucket.put(key, Buffer.from('spans'));
  return { bucket, store: await bucket.listen(scratch) };
}

const expire = (store: BucketStore, ...names: string[]): Promise<string | null> =>
  removeFiles(
    new VerifyingReader(store),
    names.map((name) => ({ name }) as ArchivedFile),
    null,
  );
const listDistinctKeys = ({ versions }: MockBucket): string[] =>
  [...new Set(versions.map(({ key }) => key))].toSorted();
const belongsToFileA = async (key: string): Promise<boolean> => key === toParquetKey('a') || key === toFilterKey('a');

test.for(['s3', 'gcs'] as const)(
  'expiry deletes all versions of its files, and none of other files (%s)',
  async (format) => {
    const { bucket, store } = await createFilledBucket(format);
    expect(await expire(store, 'a', 'b')).toBeNull();
    const remaining = bucket.versions.filter(({ bytes }) => bytes !== null || format === 's3');
    expect(remaining.map(({ key }) => key).toSorted()).toEqual(
      [toFilterKey, toFilterKey, toParquetKey, toParquetKey].map((toKey) => toKey('a-c1')),
    );
  },
);

test.for(['s3', 'gcs'] as const)('a sweep deletes versions from every page of the listing (%s)', async (format) => {
  const { bucket, store } = await createFilledBucket(format);
  await store.removeVersions(belongsToFileA, null);
  expect(listDistinctKeys(bucket)).toEqual([
    toFilterKey('a-c1'),
    toFilterKey('b'),
    toParquetKey('a-c1'),
    toParquetKey('b'),
  ]);
});

const onListing =
  (body: string) =>
  ({ query }: MockRequest): MockResponse | null =>
    query.has('versions') ? { status: 200, body } : null;
const onVersionDelete =
  (status: number) =>
  ({ method, query }: MockRequest): MockResponse | null =>
    method === 'DELETE' && query.size > 0 ? createErrorResponse(status, 'Rejected') : null;
const listing = (content: string): string => `<ListVersionsResult>${content}</ListVersionsResult>`;
const version = (id: string): string => `<Version><Key>${toParquetKey('a')}</Key>${id}</Version>`;

const failures: readonly (readonly [string, MockBucket['override'], string])[] = [
  ['deleting versions is denied', onVersionDelete(403), 's3:DeleteObjectVersion'],
  ['deleting a version returns 400', onVersionDelete(400), 'failed to delete'],
  ['deleting a version returns 404, but it is still listed', onVersionDelete(404), 'failed to delete'],
  ['a version ID is empty', onListing(listing(version('<VersionId></VersionId>'))), 'without a version ID'],
  ['a version has no ID', onListing(listing(version(''))), 'without a version ID'],
  ['a truncated listing has no marker', onListing(listing('<IsTruncated>true</IsTruncated>')), 'continuation marker'],
  [
    'the marker does not advance',
    onListing(listing('<IsTruncated>true</IsTruncated><NextMarker>x</NextMarker>')),
    'same listing page',
  ],
  ['the listing is cut off', onListing('<ListVersionsResult><Version><Key>'), 'incomplete'],
  ['the listing is empty', onListing(''), 'incomplete'],
];

test.for(failures)('a deletion fails, and expiry continues with a warning, if %s', async ([, override, message]) => {
  const { bucket, store } = await createFilledBucket();
  const deletedVersionIds: string[] = [];
  bucket.override = (request) => {
    if (request.method === 'DELETE') deletedVersionIds.push(...request.query.values());
    return override(request);
  };
  await expect(store.removeVersions(belongsToFileA, null)).rejects.toThrow(message);
  expect(await expire(store, 'a', 'b')).toContain(message);
  expect(['a', 'b'].map((name) => bucket.get(toParquetKey(name)))).toEqual([null, null]);
  expect(deletedVersionIds).not.toContain('');
});

test('expiry warns if listing versions is denied, but not if the store has no versioning', async () => {
  const { bucket, store } = await createFilledBucket();
  bucket.override = ({ query }) => (query.has('versions') ? createErrorResponse(403, 'AccessDenied') : null);
  expect(await expire(store, 'a')).toContain('s3:ListBucketVersions');
  bucket.override = ({ query }) => (query.has('versions') ? createErrorResponse(501, 'NotImplemented') : null);
  expect(await expire(store, 'b')).toBeNull();
});

test('a locked version keeps its delete marker, so the file does not reappear', async () => {
  const { bucket, store } = await createFilledBucket();
  const locked = bucket.versions[0]?.id;
  bucket.override = ({ query }) =>
    query.get('versionId') === locked ? createErrorResponse(403, 'AccessDenied') : null;
  expect(await expire(store, 'a')).toContain('Object Lock');
  expect(bucket.get(toParquetKey('a'))).toBeNull();
  expect(listDistinctKeys(bucket)).not.toContain(toFilterKey('a'));
});

test('reports a file that cannot be deleted, and still deletes the others', async () => {
  const { bucket, store } = await createFilledBucket();
  bucket.override = ({ key }) => (key === toParquetKey('a') ? createErrorResponse(403, 'AccessDenied') : null);
  await expect(expire(store, 'a', 'b')).rejects.toThrow(toParquetKey('a'));
  expect(listDistinctKeys(bucket)).not.toContain(toParquetKey('b'));
});

test('a truncated listing of objects follows either kind of marker, and fails without one', async () => {
  const { bucket, store } = await createFilledBucket();
  const page = (key: string, pagination: string): MockResponse => ({
    status: 200,
    body: `<ListBucketResult>${pagination}<Contents><Key>${key}</Key><Size>1</Size></Contents></ListBucketResult>`,
  });
  const truncated = '<IsTruncated>true</IsTruncated>';
  bucket.override = ({ query }) => {
    if (query.get('continuation-token') === 't') return page('3', '');
    if (query.get('marker') === 'm') return page('2', `${truncated}<NextContinuationToken>t</NextContinuationToken>`);
    return page('1', `${truncated}<NextMarker>m</NextMarker>`);
  };
  const listKeys = async (): Promise<string[]> => {
    const keys: string[] = [];
    for await (const { key } of store.list('spans/')) keys.push(key);
    return keys;
  };
  expect(await listKeys()).toEqual(['1', '2', '3']);
  bucket.override = () => page('1', truncated);
  await expect(listKeys()).rejects.toThrow('continuation marker');
});

/** Tests conditional writes in the dialects of Amazon S3, Ceph RGW and Cloud Storage. */
import { hash } from 'node:crypto';
import { describe, expect, onTestFinished, test } from 'vitest';
import { assertConditionalWrites } from '../../src/backup/bucket-checks.ts';
import { signGoogleRequest } from '../../src/object-store/google-signature.ts';
import { backupMarkerKey } from '../../src/object-store/object-store.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createErrorResponse, MockBucket, type MockStore } from './mock-bucket.ts';

/** Signatures encode these characters. */
const prefix = "a b/(it's)*!/";
const [first, second, third] = [Buffer.from('first'), Buffer.from('second'), Buffer.from('third')];

async function openBucket(kind: MockStore) {
  const bucket = new MockBucket(kind);
  onTestFinished(() => bucket.close());
  const variables = { AWS_SERVER_SIDE_ENCRYPTION: 'AES256' };
  return { bucket, store: await bucket.listen(createTestDirectory('conditions'), variables, `s3://traces/${prefix}`) };
}

describe.for(['s3', 'ceph', 'gcs'] as const)('%s', (kind) => {
  test('a write succeeds only if the object is unchanged', async () => {
    const { bucket, store } = await openBucket(kind);
    await assertConditionalWrites(store);
    const created = await store.putIf('file', first, null);
    expect(await store.readRevision('file')).toMatchObject({ etag: created?.etag });
    expect(await store.putIf('file', third, null)).toBeNull();
    expect(await store.putIf('file', second, created?.etag ?? '')).not.toBeNull();
    expect(await store.putIf('file', third, created?.etag ?? '')).toBeNull();
    expect(bucket.get(`${prefix}file`)).toEqual(second);
  });

  test('probes leave no old versions behind', async () => {
    const { bucket, store } = await openBucket(kind);
    for (let count = 0; count < 3; count += 1) await assertConditionalWrites(store);
    expect(bucket.versions.map(({ key }) => key)).toEqual([prefix + backupMarkerKey]);
  });
});

test('the probe succeeds if another process replaces the marker at the same time', async () => {
  const { bucket, store } = await openBucket('gcs');
  let conflicts = 0;
  bucket.override = ({ key, headers, body }) => {
    if (conflicts === 2 || headers['x-goog-if-generation-match'] !== bucket.versions.at(-1)?.id || body.length === 0)
      return null;
    conflicts += 1;
    bucket.put(key, body);
    return null;
  };
  await assertConditionalWrites(store);
  expect(conflicts).toBe(2);
});

test('the probe succeeds if generations count from 1', async () => {
  const { bucket, store } = await openBucket('gcs');
  bucket.versions.push({ key: prefix + backupMarkerKey, id: '1', bytes: first });
  await assertConditionalWrites(store);
  expect(bucket.get(prefix + backupMarkerKey)).toEqual(first);
});

test('a store that rejects every ETag is reported as such, not as a second writer', async () => {
  const { bucket, store } = await openBucket('s3');
  bucket.override = ({ headers }) => ('if-match' in headers ? createErrorResponse(412, 'PreconditionFailed') : null);
  await expect(assertConditionalWrites(store)).rejects.toThrow('rejects valid conditional writes');
});

test('the unquoted form is not used with a store that ignores it', async () => {
  const { bucket, store } = await openBucket('ceph');
  bucket.override = ({ headers }) => {
    if (headers['if-match']?.startsWith('"') === false) headers['if-match'] = undefined;
    return null;
  };
  await expect(assertConditionalWrites(store)).rejects.toThrow('ignores conditional writes');
});

test('a versioned bucket of Ceph 16, which applies conditions as if the object did not exist, is rejected', async () => {
  const { bucket, store } = await openBucket('ceph');
  bucket.override = ({ headers }) => {
    headers['if-none-match'] = undefined;
    return 'if-match' in headers ? createErrorResponse(412, 'PreconditionFailed') : null;
  };
  await expect(assertConditionalWrites(store)).rejects.toThrow('bucket without versioning');
});

test("Google's signature equals that of `curl --aws-sigv4 goog:goog:auto:storage`", () => {
  const { headers } = signGoogleRequest(
    {
      method: 'PUT',
      url: 'https://storage.googleapis.com/traces/a%20b/manifest',
      headers: { 'x-goog-if-generation-match': '0', 'x-goog-content-sha256': hash('sha256', '') },
    },
    { accessKeyId: 'key', secretAccessKey: 'secret' },
    'auto',
    Date.parse('2027-01-03T13:15:45Z'),
  );
  expect(headers.get('authorization')).toBe(
    'GOOG4-HMAC-SHA256 Credential=key/20270103/auto/storage/goog4_request, SignedHeaders=host;x-goog-content-sha256;x-goog-date;x-goog-if-generation-match, Signature=209e7504cbea7438034e4725e6e6fc1d08d97574a29a71cb6d27aecd3e4d33f7',
  );
});

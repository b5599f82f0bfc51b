/** Tests that a deleted object in a versioned bucket can be told apart from one that never existed. */
import { expect, onTestFinished, test } from 'vitest';
import { createTestDirectory } from '../support/fixtures.ts';
import { createErrorResponse, MockBucket } from './mock-bucket.ts';

async function openBucket(format: 's3' | 'gcs') {
  const bucket = new MockBucket(format);
  onTestFinished(() => bucket.close());
  return { bucket, store: await bucket.listen(createTestDirectory('markers')) };
}

test.for(['s3', 'gcs'] as const)('only a deleted object with an older version has a marker (%s)', async (format) => {
  const { bucket, store } = await openBucket(format);
  const bytes = Buffer.from('spans');
  for (const version of [bytes, null, bytes]) bucket.put('present', version);
  bucket.put('expired', null);
  for (const version of [bytes, null, bytes, null]) bucket.put('hidden', version);
  const versionId = format === 's3' ? bucket.versions.at(-1)?.id : null;
  expect(await store.findDeleteMarker('hidden')).toEqual({ versionId });
  for (const key of ['present', 'expired', 'hid']) expect(await store.findDeleteMarker(key)).toBeNull();
});

test('credentials that cannot list versions find the marker in the response to a read', async () => {
  const { bucket, store } = await openBucket('s3');
  const headers = { 'x-amz-delete-marker': 'true', 'x-amz-version-id': '7' };
  bucket.override = ({ key }) => {
    if (key === '') return createErrorResponse(403, 'AccessDenied');
    return key === 'hidden' ? { ...createErrorResponse(404, 'NoSuchKey'), headers } : null;
  };
  expect(await store.findDeleteMarker('hidden')).toEqual({ versionId: '7' });
  expect(await store.findDeleteMarker('other')).toBeNull();
});

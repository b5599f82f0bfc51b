/** A backup works on stores whose conditional writes differ from those of Amazon S3. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { createBucketEnvironment, MockBucket } from '../object-store/mock-bucket.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendKeywordTrace } from '../support/keyword-traces.ts';
import { BackupWriter } from '../../src/backup/backup-writer.ts';
import { openBackupStore } from '../../src/cli/backup/open-backup.ts';
import { runBackup } from '../cli/backup/backup-fixtures.ts';

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(() => node.stop());

test.for(['ceph', 'gcs'] as const)('a second process continues a backup on %s', async (kind) => {
  const bucket = new MockBucket(kind);
  await bucket.listen(createTestDirectory('scratch'));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    bucket.close();
  });
  for (const [name, value] of Object.entries(createBucketEnvironment(`http://127.0.0.1:${bucket.port}`)))
    vi.stubEnv(name, value);
  const location = 's3://traces/backup';
  const lastIndexes: number[] = [];
  for (const keyword of ['first', 'second']) {
    await sendKeywordTrace(node.url, `${kind}-${keyword}`);
    await runBackup(new BackupWriter(await openBackupStore(location)), node.url);
    const backup = new BackupWriter(await openBackupStore(location));
    await backup.load();
    lastIndexes.push(backup.catalog.range?.last ?? NaN);
  }
  expect(lastIndexes[1]).toBeGreaterThan(lastIndexes[0] ?? NaN);
  expect(bucket.versions.filter(({ key }) => key.endsWith('.manifest'))).toHaveLength(1);
});

/** Backup runs against one node, with a directory or a mock bucket (rules BK1 to BK4). */
import { readdirSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { getGlobalDispatcher, MockAgent, setGlobalDispatcher } from 'undici';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { claimStore } from '../../../src/archive/process/store-ownership.ts';
import { pruneBackup } from '../../../src/backup/backup-prune.ts';
import { BackupRun, type BackupRunOptions } from '../../../src/cli/backup/backup-run.ts';
import { BackupChangedError, BackupGapError } from '../../../src/backup/backup-store.ts';
import { removeObsoleteObjects } from '../../../src/backup/backup-sweeper.ts';
import { BackupWriter } from '../../../src/backup/backup-writer.ts';
import { BucketBackupStore } from '../../../src/backup/bucket-backup-store.ts';
import { DeletionFetcher, fetchBackups } from '../../../src/cli/backup/cluster-state.ts';
import { DirectoryLock } from '../../../src/backup/directory-lock.ts';
import { createBackupKey } from '../../../src/backup/manifest.ts';
import { openBackupStore } from '../../../src/cli/backup/open-backup.ts';
import { readFilter, TraceFilterBuilder } from '../../../src/backup/trace-filter.ts';
import { dayMs } from '../../../src/common/units.ts';
import { decodeDeletionUpdate } from '../../../src/store/log/deletion-list.ts';
import { TestNode } from '../../api/test-node.ts';
import { createBucketEnvironment, createErrorResponse, MockBucket } from '../../object-store/mock-bucket.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deleteKeywordTrace, sendKeywordTrace } from '../../support/keyword-traces.ts';
import { runCli } from '../run-quorate.ts';
import { ClusterAdmin } from '../../../src/replication/cluster-admin.ts';
import { TakeOverService } from '../../../src/archive/take-over/take-over-service.ts';
import { createBucketPlace, createDirectoryPlace, listFiles, places, runBackup } from './backup-fixtures.ts';

let node: TestNode;
let keywordCount = 0;
beforeAll(async () => {
  node = await TestNode.start({ trustsTenantHeader: true });
});
afterAll(() => node.stop());

const backUp = (backup: BackupWriter, options: Partial<BackupRunOptions> = {}): Promise<BackupRun> =>
  runBackup(backup, node.url, options);

/** Adds a file with a new trace, and returns the trace's keyword. */
async function addFile(backup: BackupWriter, headers = {}): Promise<string> {
  const keyword = `keyword-${(keywordCount += 1)}-end`;
  await sendKeywordTrace(node.url, keyword, headers);
  await backUp(backup);
  return keyword;
}

describe.each(places)('a backup in a %s', (_, create) => {
  test('continues a purge that exceeds its budget, and keeps the same trace ID in another tenant', async () => {
    const { open, findKeywords } = await create();
    const [backup, tenant] = [open(), { 'x-scope-orgid': 'shop' }];
    const [kept, deleted] = [await addFile(backup), await addFile(backup, tenant)];
    for (const keyword of [kept, deleted]) await deleteKeywordTrace(node.url, keyword, tenant);
    const pending = [];
    for (let run = 0; run < 3; run += 1) pending.push((await backUp(backup, { purgeBudgetMs: 0 })).pendingDeletions);
    // Each run gets through one of the two files with the trace ID, and may stop before the files that follow it.
    expect([pending[0], pending[2]]).toEqual([2, 0]);
    expect(await findKeywords(kept, deleted)).toEqual([kept]);
  });

  test('prunes old files, but not recent or unarchived ones, or the newest', async () => {
    const { open, findKeywords } = await create();
    const backup = open();
    const keywords = [await addFile(backup), await addFile(backup), await addFile(backup)];
    const files = await listFiles({ open });
    const prune = (nowMs: number, archivedThrough = Infinity): Promise<number> =>
      backup.update(
        async () => (await pruneBackup(backup, { nowMs, keepMs: dayMs, archivedThrough, fetchBase: null })).fileCount,
      );
    expect(await prune(Date.now())).toBe(0);
    expect(await prune(Date.now() + 2 * dayMs, files[0]?.last)).toBe(1);
    expect(await prune(Date.now() + 3 * dayMs)).toBe(1);
    expect(await findKeywords(...keywords)).toEqual(keywords.slice(2));
    await expect(Promise.all(files.slice(0, 1).map((file) => buffer(file.read())))).rejects.toThrow(BackupChangedError);
  });

  test('stays readable while a purge rewrites a file', async () => {
    const { open } = await create();
    await deleteKeywordTrace(node.url, await addFile(open()));
    const files = await listFiles({ open });
    expect((await backUp(open())).rewrittenFileCount).toBe(1);
    for (const file of files) expect((await buffer(file.read())).length).toBeGreaterThan(0);
  });

  test('downloads each deletion once, and stores the whole list', async () => {
    const { open, findKeywords } = await create();
    const [backup, deletionFetcher] = [open(), new DeletionFetcher()];
    const [first, second] = [await addFile(backup), await addFile(backup)];
    await deleteKeywordTrace(node.url, first);
    await backUp(backup, { deletionFetcher });
    await deleteKeywordTrace(node.url, second);
    const [originalFetch, partCounts] = [fetch, [] as number[]];
    const spy = vi.spyOn(globalThis, 'fetch').mockImplementation(async (...request) => {
      const response = await originalFetch(...request);
      if (response.url.includes('/deletions/'))
        partCounts.push(decodeDeletionUpdate(await response.clone().bytes(), 'the response').parts.length);
      return response;
    });
    await backUp(backup, { deletionFetcher }).finally(() => spy.mockRestore());
    expect(partCounts).toEqual([1, 0]);
    expect(await findKeywords(first, second)).toEqual([]);
    const { list } = await new DeletionFetcher().fetch(node.url, '');
    expect((await backup.readDeletions())?.parts.length).toBe(list?.parts.length);
  });

  test('is not started again if it has disappeared', async () => {
    await expect(backUp((await create()).open(), { mustExist: true })).rejects.toThrow(BackupGapError);
  });
});

test.each(['', 'site/', 'site/backup/', 'site/backup/archive/'])('rejects an archive in "%s"', async (prefix) => {
  const { bucket, open } = await createBucketPlace();
  bucket.put(`${prefix}quorate-archive.json`, Buffer.from('{}'));
  await expect(backUp(open())).rejects.toThrow('overlaps an archive');
  expect(bucket.versions).toHaveLength(1);
});

test('a new archive rejects the prefix of a backup', async () => {
  const { store, open } = await createBucketPlace();
  await addFile(open());
  await expect(claimStore(store, { cluster: 'a', writer: 'command', isNew: true })).rejects.toThrow(
    'contains a backup',
  );
});

test.each(['if-match', 'if-none-match'])('rejects a store that ignores %s', async (name) => {
  const { bucket, open } = await createBucketPlace();
  bucket.override = ({ headers }) => {
    headers[name] = undefined;
    return null;
  };
  await expect(backUp(open())).rejects.toThrow('ignores conditional writes');
});

test('a commit succeeds if its retry conflicts with its own first attempt', async () => {
  const { bucket, open, findKeywords } = await createBucketPlace();
  bucket.override = ({ method, key, body }) => {
    if (method !== 'PUT' || !key.endsWith('.manifest')) return null;
    bucket.put(key, body);
    return createErrorResponse(412, 'PreconditionFailed');
  };
  expect(await findKeywords(await addFile(open()))).toHaveLength(1);
});

test('a lost manifest is a gap, and nothing else is removed', async () => {
  const { bucket, open, findKey } = await createBucketPlace();
  await addFile(open());
  bucket.put(findKey('.manifest'), null);
  await expect(backUp(open())).rejects.toThrow(BackupGapError);
  expect(bucket.get(findKey('.filter'))).not.toBeNull();
});

test.each([
  ['missing', '.filter', null],
  ['corrupt', '.filter', Buffer.from('damaged')],
  ['missing', '.deletions', null],
  ['corrupt', '.deletions', Buffer.from('damaged')],
])('a %s %s object does not prevent a purge', async (_, suffix, content) => {
  const { bucket, open, findKey, findKeywords } = await createBucketPlace();
  await deleteKeywordTrace(node.url, 'earlier');
  const keyword = await addFile(open());
  bucket.put(findKey(suffix), content);
  await deleteKeywordTrace(node.url, keyword);
  await backUp(open());
  expect(await findKeywords(keyword)).toEqual([]);
});

test("a run removes unlisted files, but not a later writer's uploads or unrelated objects", async () => {
  const { bucket, open } = await createBucketPlace();
  await addFile(open());
  const keys = [
    createBackupKey('bucket', 1, 1, 'a.log'),
    createBackupKey('bucket', 1, 99, 'a.log'),
    'files/notes.log',
  ].map((key) => `site/backup/${key}`);
  for (const key of keys) bucket.put(key, Buffer.from('spans'));
  await backUp(open());
  expect(bucket.versions.map(({ key }) => key).filter((key) => keys.includes(key))).toEqual(keys.slice(1));
});

test('the requests of a run do not grow with the backup', async () => {
  const { bucket, open } = await createBucketPlace();
  await addFile(open());
  const counts = new Set<number>();
  for (let run = 0; run < 3; run += 1) {
    let count = 0;
    bucket.override = () => {
      count += 1;
      return null;
    };
    await addFile(open());
    counts.add(count);
  }
  expect(counts.size).toBe(1);
});

test('a paused writer cannot add a file to a directory after its lock was broken', async () => {
  const directory = createTestDirectory('lock');
  const lock = new DirectoryLock(directory);
  const write = lock.writeFile([Buffer.from('spans')], async () => {
    utimesSync(join(directory, 'partial'), 0, 0);
    onTestFinished(new DirectoryLock(directory).release);
    return 'file';
  });
  await expect(write).rejects.toThrow('another `quorate backup`');
  lock.release();
  expect(readdirSync(directory)).toEqual(['partial']);
});

test('the filter of a file without spans is valid, but only for that file', () => {
  const filter = new TraceFilterBuilder().finish('a.log');
  expect([...readFilter(filter, 'a.log')]).toEqual([]);
  expect(() => readFilter(filter, 'b.log')).toThrow('checksum');
});

test('bucket requests bypass the global dispatcher, which trusts only --ca-file', async () => {
  const { bucket } = await createBucketPlace();
  const [originalDispatcher, rejectingAgent] = [getGlobalDispatcher(), new MockAgent()];
  onTestFinished(() => {
    setGlobalDispatcher(originalDispatcher);
    vi.unstubAllEnvs();
  });
  rejectingAgent.disableNetConnect();
  setGlobalDispatcher(rejectingAgent);
  vi.stubEnv('AWS_ENDPOINT_URL_S3', `http://127.0.0.1:${bucket.port}`);
  for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) vi.stubEnv(name, 'key');
  for (const name of ['AWS_CONFIG_FILE', 'AWS_SHARED_CREDENTIALS_FILE']) vi.stubEnv(name, '/dev/null');
  await expect((await openBackupStore('s3://traces')).readManifest()).resolves.toBeNull();
});

test('a new backup whose first run fails after an upload has no files, and can be retried', async () => {
  const { bucket, open } = await createBucketPlace();
  const backup = open();
  bucket.override = ({ key, headers }) =>
    key.endsWith('.manifest') && 'if-match' in headers ? createErrorResponse(403, 'AccessDenied') : null;
  const run = new BackupRun(backup, { url: node.url, keepMs: null, onProgress: () => undefined });
  await expect(run.run()).rejects.toThrow('s3://traces');
  bucket.override = () => null;
  expect((await backUp(backup, { mustExist: run.hasFiles })).isCopied).toBe(true);
});

test('the shorter log of a restored cluster is reported as a gap, and its deletions still apply', async () => {
  const { open, findKeywords } = await createDirectoryPlace();
  const [backup, data] = [open(), createTestDirectory('restored')];
  const keyword = await addFile(backup);
  const until = String(backup.catalog.range?.last);
  for (let count = 0; count < 40; count += 1) await sendKeywordTrace(node.url, 'later');
  await backUp(backup);
  expect(await runCli(['restore', '--from', backup.location, '--data', data, '--until', until])).toMatchObject({
    code: 0,
  });
  const restored = await TestNode.start({ trustsTenantHeader: true }, data);
  onTestFinished(() => restored.stop());
  await deleteKeywordTrace(restored.url, keyword);
  await expect(backUp(backup, { url: restored.url })).rejects.toThrow(BackupGapError);
  expect(await findKeywords(keyword)).toEqual([]);
  expect(await fetchBackups(restored.url)).toContainEqual(
    expect.objectContaining({ destination: backup.location, isDiscontinued: true, needsSearch: true }),
  );
});

test('a restore starts again if a file is pruned while it writes the log', async () => {
  const { bucket, open, findKey } = await createBucketPlace();
  const backup = open();
  for (let count = 0; count < 2; count += 1) await addFile(backup);
  const [unprunedVersions, oldestKey] = [[...bucket.versions], findKey('.log')];
  await backup.update(async () => {
    const { openPage } = backup.catalog;
    await backup.removeFiles(openPage, (await backup.readPage(openPage)).slice(0, 1));
    await backup.commit();
    await removeObsoleteObjects(backup);
  });
  const prunedVersions = bucket.versions;
  bucket.versions = unprunedVersions;
  let readCount = 0;
  bucket.override = ({ key }) => {
    // The first read only searches for the base.
    if (key === oldestKey && (readCount += 1) === 2) bucket.versions = prunedVersions;
    return null;
  };
  const args = ['restore', '--from', backup.location, '--data', createTestDirectory('restored')];
  expect(await runCli(args, createBucketEnvironment(`http://127.0.0.1:${bucket.port}`))).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(`Restored entries ${backup.catalog.range?.first} to`),
    stderr: expect.stringContaining('starting again'),
  });
});

test('every upload requests SSE-KMS if it is configured', async () => {
  const bucket = new MockBucket();
  const store = await bucket.listen(createTestDirectory('scratch'), { AWS_SSE_KMS_KEY_ID: 'alias/traces' });
  onTestFinished(() => bucket.close());
  const algorithms = new Set<unknown>();
  bucket.override = ({ method, headers }) => {
    if (method === 'PUT') algorithms.add(headers['x-amz-server-side-encryption']);
    return null;
  };
  await addFile(new BackupWriter(new BucketBackupStore(store)));
  expect([...algorithms]).toEqual(['aws:kms']);
});

test('each download has its own read barrier, because a load balancer can send it to a lagging node', async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  const calls = Object.entries({
    barrier: vi.spyOn(ClusterAdmin.prototype, 'linearize'),
    deletions: vi.spyOn(ClusterAdmin.prototype, 'copyDeletions'),
    log: vi.spyOn(ClusterAdmin.prototype, 'copyLog'),
    journal: vi.spyOn(TakeOverService.prototype, 'copyJournal'),
  });
  await backUp((await createDirectoryPlace()).open());
  const names = calls
    .flatMap(([name, { mock }]) => mock.invocationCallOrder.map((order) => ({ name, order })))
    .toSorted((a, b) => a.order - b.order)
    .map(({ name }) => name);
  expect(names).toEqual(['deletions', 'log', 'deletions', 'journal'].flatMap((name) => ['barrier', name]));
});

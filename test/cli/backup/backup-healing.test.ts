/** A backup continues after a gap or a damaged file, and a restore reports what it lacks (rules BK4, BK7 and BK8). */
import { buffer } from 'node:stream/consumers';
import { describe, expect, test, vi } from 'vitest';
import { BackupGapError } from '../../../src/backup/backup-store.ts';
import { manifestKey } from '../../../src/backup/manifest.ts';
import { LogDownload } from '../../../src/cli/client/log-download.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';
import {
  deleteKeywordTrace,
  findKeywordTraces,
  sendKeywordTrace,
  toKeywordTraceId,
} from '../../support/keyword-traces.ts';
import {
  type BackupPlace,
  createBucketPlace,
  createDirectoryPlace,
  ExpiringNode,
  findLogKey,
  listFiles,
  places,
  restore,
  runBackup,
} from './backup-fixtures.ts';

const keywords = ['Ada-Lovelace', 'Charles-Babbage', 'Grace-Hopper', 'Alan-Turing'] as const;
const [ada, charles, grace, alan] = keywords;

/** Adds one file for each trace. */
async function backUpEach(place: BackupPlace, node: ExpiringNode, words: readonly string[]): Promise<void> {
  for (const word of words) {
    await sendKeywordTrace(node.url, word);
    await runBackup(place.open(), node.url);
  }
}

/** Adds another span to the keyword's trace. */
async function continueTrace({ url }: ExpiringNode, keyword: string): Promise<void> {
  const body = new Uint8Array(createKeywordExport(toKeywordTraceId(keyword), 'later'));
  const headers = { 'content-type': 'application/x-protobuf' };
  expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
}

const readPartialHeader = async (url: string, keyword: string): Promise<string | null> =>
  (await fetch(`${url}/api/v1/traces/${toKeywordTraceId(keyword)}`)).headers.get('quorate-gaps');

describe.each(places)('a backup in a %s', (_, create) => {
  test('reports a gap once, continues after it, and applies the deletions that expired in it', async () => {
    const [place, node] = [await create(), await ExpiringNode.start()];
    await backUpEach(place, node, [ada, alan]);
    const beforeGap = String((await listFiles(place)).at(-1)?.last);
    await sendKeywordTrace(node.url, charles);
    await deleteKeywordTrace(node.url, ada);
    await node.expireAll();
    await sendKeywordTrace(node.url, grace);
    await expect(runBackup(place.open(), node.url)).rejects.toThrow(
      /entries \d+ to \d+, .* expired before they were copied/,
    );
    await runBackup(place.open(), node.url);
    expect(await place.findKeywords(...keywords)).toEqual([grace, alan]);
    expect((await node.fetchStatus()).backups).toMatchObject([{ gaps: 1, purgedDeletion: 1 }]);

    const latest = await restore(place);
    expect(latest.stdout).not.toContain('may be lost');
    await sendKeywordTrace(latest.url, ada);
    expect(await findKeywordTraces(latest.url, keywords)).toEqual([grace]);
    expect(await findKeywordTraces((await restore(place, '--until', beforeGap)).url, keywords)).toEqual([alan]);
    const inGap = String(Number(beforeGap) + 1);
    expect(await restore(place, '--until', inGap)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('lacks entries'),
    });

    const verify = () => place.quorate('backup', 'verify', place.location);
    expect(await verify()).toMatchObject({ code: 1, stdout: expect.stringContaining('incomplete') });
    await runBackup(place.open(), node.url, { acceptLoss: true });
    expect(await verify()).toMatchObject({ code: 0, stdout: expect.not.stringContaining('intact') });
  });

  test('copies a missing or truncated file again while the cluster has its entries', async () => {
    const [place, node] = [await create(), await ExpiringNode.start()];
    await backUpEach(place, node, keywords);
    place.put(await findLogKey(place, 0), null);
    place.put(await findLogKey(place, 2), Buffer.from('truncated'));
    place.put(await findLogKey(place, 3), null);
    expect(await place.quorate('backup', 'verify', place.location)).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('3 of 4 files'),
    });
    expect((await runBackup(place.open(), node.url)).repairedFileCount).toBe(3);
    expect(await findKeywordTraces((await restore(place)).url, keywords)).toEqual(keywords);
  });

  test('keeps reporting a file that it cannot copy again, until the loss is accepted', async () => {
    const [place, node] = [await create(), await ExpiringNode.start()];
    await backUpEach(place, node, [ada, charles, grace]);
    await node.expireAll();
    await runBackup(place.open(), node.url);
    place.put(await findLogKey(place, 1), Buffer.from('truncated'));
    await sendKeywordTrace(node.url, alan);
    for (let run = 0; run < 2; run += 1)
      await expect(runBackup(place.open(), node.url)).rejects.toThrow(BackupGapError);
    expect(await place.findKeywords(alan)).toEqual([alan]);
    await runBackup(place.open(), node.url, { acceptLoss: true });
    await runBackup(place.open(), node.url);
    expect((await node.fetchStatus()).backups).toMatchObject([{ gaps: 1 }]);
  });

  test('restores the spans after a damaged file only with --accept-loss, with its deletions and partial traces', async () => {
    const [place, node] = [await create(), await ExpiringNode.start()];
    await backUpEach(place, node, [ada]);
    await deleteKeywordTrace(node.url, alan);
    await backUpEach(place, node, [charles]);
    await continueTrace(node, charles);
    await backUpEach(place, node, [grace]);
    const firstFileEnd = (await listFiles(place))[0]?.last;
    place.put(await findLogKey(place, 1), Buffer.from('truncated'));
    expect(await restore(place)).toMatchObject({ code: 1, stderr: expect.stringContaining(`--until ${firstFileEnd}`) });
    const { url, stdout } = await restore(place, '--accept-loss');
    expect(stdout).toMatch(/^may be lost: the spans stored up to/m);
    await sendKeywordTrace(url, alan);
    expect(await findKeywordTraces(url, keywords)).toEqual([charles, grace]);
    expect([await readPartialHeader(url, charles), await readPartialHeader(url, grace)]).toEqual(['expired', null]);
  });

  test('prunes only what the cluster no longer has, unless it is told otherwise', async () => {
    const [place, node] = [await create(), await ExpiringNode.start()];
    await backUpEach(place, node, [ada]);
    await node.expireAll();
    await backUpEach(place, node, [charles, grace]);
    const prune = (prunesUnexpired: boolean) => runBackup(place.open(), node.url, { keepMs: 0, prunesUnexpired });
    await sendKeywordTrace(node.url, alan);
    expect(await prune(false)).toMatchObject({ prunedFileCount: 1, isKeepOverridden: true });
    expect(await place.findKeywords(...keywords)).toEqual([charles, grace, alan]);
    expect(await prune(true)).toMatchObject({ isKeepOverridden: false });
    expect(await place.findKeywords(ada, charles, grace)).toEqual([]);
    expect((await restore(place)).stdout).toMatch(/^may be lost: .* the backup starts after them/m);
  });
});

test.each([
  ['has the expired spans', true],
  ['started after they had expired', false],
])('a partly expired trace stays marked after a restore if the backup %s', async (_, hasExpiredSpans) => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  if (hasExpiredSpans) {
    await backUpEach(place, node, [alan]);
    await node.expireAll();
    // The markers of this run are too recent to be refreshed after the next trim.
    await runBackup(place.open(), node.url);
  }
  await sendKeywordTrace(node.url, ada);
  if (hasExpiredSpans) await runBackup(place.open(), node.url);
  await node.expireAll();
  await continueTrace(node, ada);
  await backUpEach(place, node, [grace]);
  const { url, stdout } = await restore(place);
  expect(stdout).not.toContain('may be lost');
  expect([await readPartialHeader(url, ada), await readPartialHeader(url, grace)]).toEqual(['expired', null]);
});

test("another cluster's log is refused after a gap, and nothing is pruned or reported", async () => {
  const [place, node, other] = [await createDirectoryPlace(), await ExpiringNode.start(), await ExpiringNode.start()];
  await backUpEach(place, node, [ada, charles]);
  for (let count = 0; count < 20; count += 1) await sendKeywordTrace(other.url, grace);
  await other.expireAll();
  const keys = place.listKeys();
  await expect(runBackup(place.open(), other.url, { keepMs: 0, prunesUnexpired: true })).rejects.toThrow(
    'another cluster',
  );
  expect([place.listKeys(), (await other.fetchStatus()).backups]).toEqual([keys, []]);
});

test('a file that an operator puts back from before a purge is purged again', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await backUpEach(place, node, [ada]);
  const key = await findLogKey(place, 0);
  const unpurged = place.get(key);
  await deleteKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  place.put(key, unpurged);
  await runBackup(place.open(), node.url);
  expect(await place.findKeywords(ada)).toEqual([]);
});

test('a file that a directory without a manifest lacks is copied again', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await backUpEach(place, node, [ada, charles, grace]);
  for (const key of [await findLogKey(place, 1), manifestKey]) place.put(key, null);
  await runBackup(place.open(), node.url);
  expect(await findKeywordTraces((await restore(place)).url, keywords)).toEqual([ada, charles, grace]);
});

test('a first run starts again if retention overtakes it', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await sendKeywordTrace(node.url, ada);
  const shortDownload = await buffer(new LogDownload(node.url, null).chunks);
  await sendKeywordTrace(node.url, charles);
  await node.expireAll();
  await sendKeywordTrace(node.url, grace);
  const originalFetch = fetch;
  const spy = vi.spyOn(globalThis, 'fetch').mockImplementation(async (...request) => {
    const response = await originalFetch(...request);
    if (!response.url.includes('/log?')) return response;
    spy.mockRestore();
    await response.body?.cancel();
    return new Response(new Uint8Array(shortDownload), { headers: response.headers });
  });
  await runBackup(place.open(), node.url);
  expect(await place.findKeywords(...keywords)).toEqual([grace]);
  expect((await node.fetchStatus()).backups).toMatchObject([{ gaps: 0 }]);
});

test('a restore to a time after the last run says that the backup ends earlier', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await backUpEach(place, node, [ada]);
  expect((await restore(place, '--until', new Date().toISOString())).stdout).toMatch(
    /^may be lost: .* ends before --until/m,
  );
});

test.each([
  ['bucket', 'directory', createBucketPlace, createDirectoryPlace],
  ['directory', 'bucket', createDirectoryPlace, createBucketPlace],
])(
  'a backup that was copied from a %s to a %s restores, but is not continued',
  async (_, __, createSource, createCopy) => {
    const [source, copy, node] = [await createSource(), await createCopy(), await ExpiringNode.start()];
    await backUpEach(source, node, [ada, charles]);
    await deleteKeywordTrace(node.url, ada);
    await runBackup(source.open(), node.url);
    for (const key of source.listKeys()) copy.put(key, source.get(key));
    expect(await findKeywordTraces((await restore(copy)).url, keywords)).toEqual([charles]);
    await expect(runBackup(copy.open(), node.url)).rejects.toThrow('is a copy of a backup');
  },
);

test('a prefix whose objects are hidden by delete markers is neither "not found" nor overwritten', async () => {
  const [place, node] = [await createBucketPlace(), await ExpiringNode.start()];
  await backUpEach(place, node, [ada]);
  for (const key of place.listKeys()) place.put(key, null);
  expect(await restore(place)).toMatchObject({ code: 1, stderr: expect.stringContaining('delete marker') });
  await expect(runBackup(place.open(), node.url)).rejects.toThrow('delete marker');
  expect(await place.findKeywords(ada)).toEqual([ada]);
});

test('a locked version neither hides a missing file, nor makes a run list the whole backup', async () => {
  const [place, node] = [await createBucketPlace(), await ExpiringNode.start()];
  await backUpEach(place, node, [ada, charles]);
  await node.expireAll();
  const prefixes: unknown[] = [];
  place.bucket.override = ({ method, key, query }) => {
    prefixes.push(query.get('prefix'));
    return method === 'DELETE' && key.endsWith('.log') && query.has('versionId') ? { status: 403 } : null;
  };
  await deleteKeywordTrace(node.url, ada);
  await expect(runBackup(place.open(), node.url)).rejects.toThrow('the deletion is incomplete');
  place.put(await findLogKey(place, 1), null);
  await expect(runBackup(place.open(), node.url)).rejects.toThrow(BackupGapError);
  expect(prefixes).not.toContain('site/backup/files/');
  expect((await node.fetchStatus()).backups).toMatchObject([{ purgedDeletion: 0, gaps: 1 }]);
  place.bucket.override = () => null;
  await runBackup(place.open(), node.url, { acceptLoss: true });
  expect(await place.findKeywords(ada)).toEqual([]);
  expect((await node.fetchStatus()).backups).toMatchObject([{ purgedDeletion: 1 }]);
});

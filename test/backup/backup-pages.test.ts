/** Backups with more files than fit into a page of the manifest, in the current format and in that of 1.0.0. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type BackupLayout, manifestKey } from '../../src/backup/manifest.ts';
import { getPurgedParts, listUnpurgedRanges, setPurgedParts } from '../../src/backup/purge-progress.ts';
import { limits } from '../../src/common/limits.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { asNodeId } from '../../src/raft/types.ts';
import { restoreBackup } from '../../src/recovery/restore-backup.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { deleteKeywordTrace, sendKeywordTrace } from '../support/keyword-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { restoreLimits } from '../support/time-limits.ts';
import {
  createBucketPlace,
  createDirectoryPlace,
  ExpiringNode,
  findLogKey,
  listFiles,
  runBackup,
} from '../cli/backup/backup-fixtures.ts';
import { writeSyntheticBackup } from './synthetic-backup.ts';

const [ada, charles] = ['Ada-Lovelace', 'Charles-Babbage'];
const filesPerPage = 20;
beforeAll(() => void Object.assign(limits, { backupFilesPerPage: filesPerPage }));
afterAll(restoreLimits);

/** The node continues the backup, but has none of its entries except the last. */
async function setUp(layout: BackupLayout, isLegacy: boolean, fileCount: number) {
  const place = await (layout === 'bucket' ? createBucketPlace() : createDirectoryPlace());
  writeSyntheticBackup({ fileCount, layout, isLegacy, put: place.put });
  const [files, dataDir] = [(await listFiles(place)).slice(-1), createTestDirectory('restored')];
  await restoreBackup({ platform: await openRealPlatform({ dataDir }), files, node: asNodeId('n1'), until: null });
  const node = await ExpiringNode.start({}, dataDir);
  // Below its current format level, the cluster does not record the reports of backups.
  await expect.poll(() => node.fetchStatus()).toMatchObject({ formatLevel: supportedFormatLevels.newest });
  return { place, node };
}

test.each<[layout: BackupLayout, isLegacy: boolean]>([
  ['directory', false],
  ['directory', true],
  ['bucket', false],
  ['bucket', true],
])('a %s is purged and pruned across the end of a page (written by 1.0.0: %s)', async (layout, isLegacy) => {
  const { place, node } = await setUp(layout, isLegacy, 2 * filesPerPage - 1);
  for (const keyword of [ada, charles]) {
    await sendKeywordTrace(node.url, keyword);
    await runBackup(place.open(), node.url);
  }
  expect(place.get(manifestKey).length).toBeLessThan(3_000);
  const files = await listFiles(place);
  expect(files).toHaveLength(2 * filesPerPage + 1);
  expect(files.slice(1).map(({ first }) => first)).toEqual(files.slice(0, -1).map(({ last }) => last + 1));

  await deleteKeywordTrace(node.url, ada);
  expect(await runBackup(place.open(), node.url)).toMatchObject({ rewrittenFileCount: 1, pendingDeletions: 0 });
  expect(await place.findKeywords(ada, charles)).toEqual([charles]);

  // The node has the entries from the last synthetic file on.
  const run = await runBackup(place.open(), node.url, { keepMs: 1 });
  expect(run).toMatchObject({ prunedFileCount: 2 * filesPerPage - 2, isKeepOverridden: true });
  const logKeys = place.listKeys().filter((key) => key.endsWith('.log'));
  expect(logKeys).toHaveLength((await listFiles(place)).length);
  expect(place.listKeys().filter((key) => key.endsWith('.page'))).toHaveLength(1);
});

test('runs check the pages in rotation, and keep checking a damaged one', async () => {
  const { place, node } = await setUp('directory', false, 2 * filesPerPage + 1);
  place.put(await findLogKey(place, filesPerPage + 7), null);
  await runBackup(place.open(), node.url);
  for (let run = 0; run < 2; run += 1) await expect(runBackup(place.open(), node.url)).rejects.toThrow('it is missing');
});

test.for(['directory', 'bucket'] as const)(
  'a lost page of a %s is rebuilt from the names of its files',
  async (layout) => {
    const { place, node } = await setUp(layout, false, filesPerPage + 1);
    const describeFiles = async () =>
      (await listFiles(place)).slice(0, filesPerPage).map(({ name, endTimeMs }) => [name, endTimeMs]);
    const findPages = (): string[] => place.listKeys().filter((key) => key.endsWith('.page'));
    const expected = await describeFiles();
    place.put(findPages()[0] ?? '', null);
    await runBackup(place.open(), node.url);
    expect(findPages()).toHaveLength(1);
    expect(await describeFiles()).toEqual(expected);
  },
);

test('a directory of 1.0.0 that lacks a file reports the gap once, and takes the file back', async () => {
  const { place, node } = await setUp('directory', true, 3);
  const key = await findLogKey(place, 1);
  const bytes = place.get(key);
  place.put(key, null);
  await expect(runBackup(place.open(), node.url)).rejects.toThrow('entries 2 to 2');
  await runBackup(place.open(), node.url);
  expect((await node.fetchStatus()).backups).toMatchObject([{ gaps: 1 }]);
  place.put(key, bytes);
  await runBackup(place.open(), node.url);
  expect((await node.fetchStatus()).backups).toMatchObject([{ gaps: 0 }]);
  expect((await listFiles(place)).slice(0, 3).map(({ first }) => first)).toEqual([1, 2, 3]);
});

test('the ranges of a purge agree with one number for each entry', () => {
  const [random, expected] = [new SeededRandom(1), Array.from({ length: 21 }, () => 0)];
  let ranges: Parameters<typeof setPurgedParts>[0] = [];
  for (let step = 0; step < 300; step += 1) {
    const [first = 1, last = 1] = [1 + random.below(20), 1 + random.below(20)].toSorted((a, b) => a - b);
    const parts = random.below(3);
    ranges = setPurgedParts(ranges, { first, last }, parts);
    expected.fill(parts, first, last + 1);
    expect(expected.map((_, index) => getPurgedParts(ranges, index)).slice(1)).toEqual(expected.slice(1));
    const unpurgedCount = listUnpurgedRanges(ranges, { first: 1, last: 20 }, 2).reduce(
      (sum, range) => sum + range.last - range.first + 1,
      0,
    );
    expect(unpurgedCount).toBe(expected.slice(1).filter((value) => value < 2).length);
  }
});

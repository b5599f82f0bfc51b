/**
 * In AP mode, a node stores blocks in its local log until they are replicated. If it crashes after deleting a block but
 * before compacting LevelDB, the block's bytes must still leave the disk after the restart.
 */
import { expect, test } from 'vitest';
import { LocalLog } from '../../../src/replication/ap/local-log.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { openRealPlatform } from '../../../src/platform/real/platform.ts';
import { buildBlock } from '../../archive/process/block-fixtures.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';

const secret = 'Ada-Lovelace-4711';

async function openLocalLog(dataDir: string, { compacts }: { compacts: boolean }): Promise<LocalLog> {
  const platform = await openRealPlatform({ dataDir });
  const openKeyValue = platform.disk.openKeyValue.bind(platform.disk);
  if (!compacts)
    platform.disk.openKeyValue = async (...args) =>
      Object.assign(await openKeyValue(...args), { compact: async () => undefined });
  return LocalLog.open({
    ...{ platform, logger: silentLogger, origin: 'ab'.repeat(8), startCounter: 1, recordedEnd: null },
    isLowOnSpace: () => false,
    fatal: (error) => expect.fail(error.message),
  });
}

test('compacts a block that was deleted before a restart', async () => {
  const dataDir = createTestDirectory('local-log-compaction');
  const crashing = await openLocalLog(dataDir, { compacts: false });
  const blockIndex = await crashing.append(buildBlock(createKeywordExport('1'.repeat(32), secret)));
  await crashing.trimTo(blockIndex);
  const isDeleted = (log: LocalLog) => (): boolean => {
    log.poll();
    return log.isPurgedThrough(blockIndex);
  };
  await expect.poll(isDeleted(crashing)).toBe(true);
  await crashing.close();

  const restarted = await openLocalLog(dataDir, { compacts: true });
  await expect.poll(isDeleted(restarted)).toBe(true);
  expect(await findStoredKeywords(dataDir, [secret], { openDatabases: false })).toEqual([secret]);
  await expect.poll(() => restarted.compactTrimmedEntries()).toBe(true);
  await restarted.close();
  expect(await findStoredKeywords(dataDir, [secret])).toEqual([]);
});

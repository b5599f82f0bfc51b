/** In mode ap, a crash can come between the deletion of a copied block from the own log and its compaction. */
import { expect, test } from 'vitest';
import { LocalLog } from '../../../src/replication/ap/local-log.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { openRealPlatform } from '../../../src/platform/real/platform.ts';
import { buildBlock } from '../../archive/process/block-fixtures.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';

const word = 'Ada-Lovelace-4711';

async function openOwnLog(dataDir: string, { compacts }: { compacts: boolean }): Promise<LocalLog> {
  const platform = await openRealPlatform({ dataDir });
  const openKeyValue = platform.disk.openKeyValue.bind(platform.disk);
  if (!compacts)
    platform.disk.openKeyValue = async (...args) =>
      Object.assign(await openKeyValue(...args), { compact: async () => undefined });
  return LocalLog.open({
    ...{ platform, logger: silentLogger, origin: 'ab'.repeat(8), start: 1, recordedEnd: null },
    isLowOnSpace: () => false,
    fatal: (error) => expect.fail(error.message),
  });
}

test('a block that was deleted but not compacted before a restart leaves the files', async () => {
  const dataDir = createTestDirectory('own-log-compaction');
  const crashing = await openOwnLog(dataDir, { compacts: false });
  const number = await crashing.append(buildBlock(createKeywordExport('1'.repeat(32), word)));
  await crashing.trimTo(number);
  const isDeleted = (log: LocalLog) => (): boolean => {
    log.poll();
    return log.isPurgedTo(number);
  };
  await expect.poll(isDeleted(crashing)).toBe(true);
  await crashing.close();

  const restarted = await openOwnLog(dataDir, { compacts: true });
  await expect.poll(isDeleted(restarted)).toBe(true);
  expect(await findStoredKeywords(dataDir, [word], { openDatabases: false })).toEqual([word]);
  await expect.poll(() => restarted.compactTrimmed()).toBe(true);
  await restarted.close();
  expect(await findStoredKeywords(dataDir, [word])).toEqual([]);
});

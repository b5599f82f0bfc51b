/**
 * The block IDs that the local log of AP mode reports across restarts (rules H4, S3 in docs/protocol.md). An ID
 * consists of the origin, which identifies the incarnation of the data directory, a counter for the process start, and
 * the block's number.
 */
import { expect, test } from 'vitest';
import { LocalLog } from '../../../src/replication/ap/local-log.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { openRealPlatform } from '../../../src/platform/real/platform.ts';
import { buildBlock } from '../../archive/process/block-fixtures.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';

const [originA, originB, originC] = ['aa', 'bb', 'cc'].map((byte) => byte.repeat(8)) as [string, string, string];

test('reports the newest block of each origin', async () => {
  const dataDir = createTestDirectory('local-log');
  /** Opens the log, appends blocks and closes it. Returns the newest IDs as `origin.start.number`. */
  const run = async (origin: string, startCounter: number, blockCount: number): Promise<string[]> => {
    const log = await LocalLog.open({
      ...{ platform: await openRealPlatform({ dataDir }), logger: silentLogger, origin, startCounter },
      recordedEnd: null,
      isLowOnSpace: () => false,
      fatal: (error) => expect.fail(error.message),
    });
    for (let count = 0; count < blockCount; count += 1)
      await log.append(buildBlock(createKeywordExport('1'.repeat(32), 'keyword')));
    await log.close();
    return log.newestBlockIds.map((id) => `${id.origin.slice(0, 2)}.${id.start}.${id.number}`).toSorted();
  };
  expect(await run(originA, 1, 0)).toEqual([]);
  expect(await run(originA, 2, 2)).toEqual(['aa.2.2']);
  expect(await run(originA, 3, 0)).toEqual(['aa.2.2']);
  expect(await run(originA, 4, 1)).toEqual(['aa.4.3']);
  expect(await run(originB, 0, 2)).toEqual(['aa.4.3', 'bb.0.5']);
  expect(await run(originC, 0, 1)).toEqual(['aa.4.3', 'bb.0.5', 'cc.0.6']);
  expect(await run(originC, 1, 0)).toEqual(['aa.4.3', 'bb.0.5', 'cc.0.6']);
});

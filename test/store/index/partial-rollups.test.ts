/** Rows of a window of which only a part counts are made from the log, which can be damaged. */
import { expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { RollupSource } from '../../../src/store/index/rollup-source.ts';
import { PartialRollups } from '../../../src/store/index/partial-rollups.ts';

test('an answer does not wait for ever for a block that no other node has', async () => {
  const asked: number[] = [];
  const log = {
    platform: { clock: { monotonicMs: () => 1_000 } },
    entries: {
      // As `LogReader` does: without a time, it waits until the block is repaired.
      readRange: (_: number, __: number, ___: number, deadlineMs = Infinity): Promise<never> => {
        asked.push(deadlineMs);
        return Promise.reject(new QuorateError('unavailable', 'the entry is damaged'));
      },
    },
  } as unknown as RollupSource;
  const rows = new PartialRollups(log);
  const between = (): Promise<unknown> => rows.getRange(asIndex(1), asIndex(2));
  await expect(between()).rejects.toMatchObject({ code: 'unavailable' });
  await expect(between()).rejects.toMatchObject({ code: 'unavailable' });
  expect(asked).toEqual([1_000 + limits.readDeadlineMs, 1_000 + limits.readDeadlineMs]);
});

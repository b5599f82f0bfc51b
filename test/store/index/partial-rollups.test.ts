/** The rollups of part of a window, such as its untrimmed entries, are computed from the log, which may be corrupt. */
import { expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { RollupSource } from '../../../src/store/index/rollup-source.ts';
import { PartialRollupCache } from '../../../src/store/index/partial-rollups.ts';

test('reads with a deadline, so that a corrupt entry that no peer can repair does not stall a query', async () => {
  const deadlines: number[] = [];
  const log = {
    platform: { clock: { monotonicMs: () => 1_000 } },
    entries: {
      // Like `LogReader`, which waits indefinitely for a repair unless it is given a deadline.
      readRange: (_: number, __: number, ___: number, deadlineMs = Infinity): Promise<never> => {
        deadlines.push(deadlineMs);
        return Promise.reject(new QuorateError('unavailable', 'the entry is damaged'));
      },
    },
  } as unknown as RollupSource;
  const partialRollups = new PartialRollupCache(log);
  const readRollups = (): Promise<unknown> => partialRollups.getRange(asIndex(1), asIndex(2));
  await expect(readRollups()).rejects.toMatchObject({ code: 'unavailable' });
  await expect(readRollups()).rejects.toMatchObject({ code: 'unavailable' });
  expect(deadlines).toEqual([1_000 + limits.readDeadlineMs, 1_000 + limits.readDeadlineMs]);
});

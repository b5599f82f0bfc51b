import { expect, test } from 'vitest';
import { computeCompleteFromMs } from '../../../src/query/scan/rollups.ts';
import { emptyTimeRange } from '../../../src/store/blocks/block-summary.ts';

test('after an upgrade, each window of a month can be one that nobody has counted yet', () => {
  const windows = Array.from({ length: 200_000 }, (_, at) => ({
    times: { near: { min: at, max: at + 1 }, far: emptyTimeRange },
  }));
  expect(computeCompleteFromMs(windows)).toBe(240_000);
});

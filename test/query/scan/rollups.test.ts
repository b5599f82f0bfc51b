import { expect, test } from 'vitest';
import { computeCompleteFromMs } from '../../../src/query/scan/rollups.ts';
import { emptyTimeRange } from '../../../src/store/blocks/block-summary.ts';

test('handles a month of windows without rollups, as can occur after an upgrade', () => {
  const windows = Array.from({ length: 200_000 }, (_, index) => ({
    times: { near: { min: index, max: index + 1 }, far: emptyTimeRange },
  }));
  expect(computeCompleteFromMs(windows)).toBe(240_000);
});

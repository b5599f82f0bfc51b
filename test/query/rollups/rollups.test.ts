import { expect, test } from 'vitest';
import { computeCompleteFromMs } from '../../../src/query/rollups/rollups.ts';
import { emptyTimeRange } from '../../../src/store/blocks/block-summary.ts';

test('finds the start of the complete range after 200,000 windows without rollups, as after an upgrade', () => {
  const windows = Array.from({ length: 200_000 }, (_, index) => ({
    times: { near: { min: index, max: index + 1 }, far: emptyTimeRange },
  }));
  // The newest uncounted span starts at 200,000 ms, and the next whole minute at 240,000 ms.
  expect(computeCompleteFromMs(windows)).toBe(240_000);
});

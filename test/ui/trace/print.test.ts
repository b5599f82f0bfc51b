/** Tests the bars of a row in the print layout. */
import { expect, test } from 'vitest';
import { computePrintBars } from '../../../ui/trace/print.tsx';
import { createTrace } from './fixtures.ts';

test('merges adjacent calls into one bar, and clips bars to the visible range', () => {
  const trace = createTrace(
    { id: 1, from: 0, to: 20 },
    { id: 2, from: 20.1, to: 40 },
    { id: 3, from: 60, to: 120 },
    { id: 4, from: 150, to: 160 },
  );
  expect(computePrintBars(trace, [0, 1, 2, 3], { from: 0, to: 100e6 })).toEqual([
    [0, 40],
    [60, 100],
  ]);
});

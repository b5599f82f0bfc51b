/** The bars of a row on paper. */
import { expect, test } from 'vitest';
import { computePrintBars } from '../../../ui/trace/print.tsx';
import { traceOf } from './pages.ts';

test('calls that touch are one bar, and what is out of sight has none', () => {
  const trace = traceOf(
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

/** Tests the vertical axis of bar charts. */
import { expect, test } from 'vitest';
import { buildValueAxis } from '../../ui/charts/value-axis.ts';
import { formatCompact } from '../../ui/format.ts';

test.each([
  [37, 0, ['0', '10', '20', '30', '40']],
  [100, 0, ['0', '50', '100']],
  [0.35, 0, ['0', '0.1', '0.2', '0.3', '0.4']],
  [2, 1, ['0', '1', '2']],
  [0, 0, ['0', '1']],
  [5_200, 1, ['0', '2 k', '4 k', '6 k']],
])('labels a maximum of %d with round values at least %d apart', (maxValue, minStep, expected) => {
  const { max, labels } = buildValueAxis(maxValue, formatCompact, minStep);
  expect(labels.map(({ text }) => text)).toEqual(expected);
  expect(max).toBeGreaterThanOrEqual(maxValue);
  expect([labels[0]?.height, labels.at(-1)?.height]).toEqual([0, 1]);
});

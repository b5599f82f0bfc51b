import { expect, test } from 'vitest';
import { DistinctSketch, hashText } from '../../../src/query/accumulators/distinct-sketch.ts';

function createSketch(first: number, end: number): DistinctSketch {
  const sketch = new DistinctSketch();
  for (let n = first; n < end; n += 1) sketch.add(hashText(`user-${n}`));
  return sketch;
}

test.each([
  [10_000, 0],
  [10_002, 0.03],
  [200_000, 0.03],
])('overlapping sketches of %i values merge into a count within %f', (count, tolerance) => {
  const merged = createSketch(0, count / 2 + 100);
  merged.merge(createSketch(count / 2 - 100, count).state);
  expect(merged.isExact).toBe(tolerance === 0);
  expect(merged.count).toBe(createSketch(0, count).count);
  expect(Math.abs(merged.count / count - 1)).toBeLessThanOrEqual(tolerance);
});

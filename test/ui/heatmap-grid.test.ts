/** Tests the heatmap of traces by time and duration: its cells, and keyboard navigation between them. */
import { describe, expect, test } from 'vitest';
import {
  buildHeatmapGrid,
  computeShadePercent,
  getDurationLabels,
  toRelativeHeight,
  type TraceHistogram,
  findNeighborCell,
  getRowStartNs,
  sumHistogram,
  countIncompleteColumns,
  trimEmptySteps,
} from '../../ui/charts/heatmap-grid.ts';

/** Each step lists one duration bucket (a power-of-two exponent) per span. Spans in the `failed` buckets are errors. */
function createHistogram(steps: readonly (readonly number[])[], failed: readonly number[] = []): TraceHistogram {
  const countByBucket = (spans: readonly number[]): number[] =>
    Array.from(
      { length: Math.max(0, ...spans.map((bucket) => bucket + 1)) },
      (_, bucket) => spans.filter((spanBucket) => spanBucket === bucket).length,
    );
  const errors = steps.map((spans) => spans.filter((bucket) => failed.includes(bucket)));
  return {
    fromMs: 0,
    stepMs: 60_000,
    counts: steps.map(({ length }) => length),
    errors: errors.map(({ length }) => length),
    durations: steps.map(countByBucket),
    errorDurations: errors.map(countByBucket),
    searchedTo: null,
    counted: 'all',
  };
}

test('labels the duration axis with round values', () => {
  const texts = getDurationLabels(buildHeatmapGrid(createHistogram([[24, 44]]))).map(({ text }) => text);
  expect(texts).toEqual(['10 ms', '100 ms', '1 s', '10 s', '1 min', '10 min', '1 h']);
});

test('does not extend the axis down to 1 ns for a zero-length span', () => {
  const grid = buildHeatmapGrid(createHistogram([[0, 24], [26]]));
  expect(getDurationLabels(grid).map(({ text }) => text)).toEqual(['10 ms', '100 ms']);
  expect(grid.cells.filter(({ row }) => row === 0)).toEqual([{ column: 0, row: 0, count: 2, errors: 0 }]);
});

describe('heatmap cells', () => {
  test('count the traces of one step and one power-of-two duration range', () => {
    const grid = buildHeatmapGrid(createHistogram([[20, 20, 23], [], [23]], [23]));
    expect(grid.cells).toEqual([
      { column: 0, row: 3, count: 1, errors: 1 },
      { column: 2, row: 3, count: 1, errors: 1 },
      { column: 0, row: 0, count: 2, errors: 0 },
    ]);
    expect([getRowStartNs(grid, 0), getRowStartNs(grid, 1)]).toEqual([2 ** 19, 2 ** 20]);
    expect(toRelativeHeight(grid, 2 ** 19)).toBe(0);
    expect(toRelativeHeight(grid, getRowStartNs(grid, grid.rowCount))).toBe(1);
  });

  test('merge buckets to limit the number of rows, without losing counts', () => {
    const buckets = Array.from({ length: 41 }, (_, bucket) => bucket);
    const grid = buildHeatmapGrid(createHistogram([buckets]));
    expect(grid.rowCount).toBeLessThanOrEqual(16);
    expect(grid.cells.reduce((sum, { count }) => sum + count, 0)).toBe(41);
    // The top row contains the longest duration.
    const [top] = grid.cells;
    expect(getRowStartNs(grid, top?.row ?? -1)).toBeLessThan(2 ** 40);
    expect(getRowStartNs(grid, (top?.row ?? -1) + 1)).toBeGreaterThanOrEqual(2 ** 40);
  });

  test('leave room for listed traces that are missing from the counts', () => {
    const grid = buildHeatmapGrid(createHistogram([[], []]), [300e6]);
    expect(toRelativeHeight(grid, 300e6)).toBeGreaterThan(0);
    expect(toRelativeHeight(grid, 300e6)).toBeLessThanOrEqual(1);
  });

  test('are absent for an empty histogram', () => {
    expect(buildHeatmapGrid(createHistogram([[], []]))).toMatchObject({ cells: [], columnCount: 2, maxCount: 1 });
  });
});

test('sums only the selected duration range', () => {
  const histogram = createHistogram(
    [
      [20, 21],
      [21, 22, 23],
    ],
    [21],
  );
  expect(sumHistogram(histogram, { over: null, upTo: null })).toEqual([5, 2]);
  expect(sumHistogram(histogram, { over: 2 ** 20, upTo: 2 ** 22 })).toEqual([3, 2]);
});

test('moves to the next non-empty cell with the arrow keys, and stops at the edge', () => {
  const { cells } = buildHeatmapGrid(createHistogram([[20, 25], [], [], [20], [24]]));
  const right = { right: 1, up: 0 };
  const from = { column: 0, row: 0 };
  expect(findNeighborCell(cells, from, right)).toMatchObject({ column: 3, row: 0 });
  expect(findNeighborCell(cells, from, { right: 0, up: 1 })).toMatchObject({ column: 0, row: 5 });
  expect(findNeighborCell(cells, { column: 4, row: 4 }, right)).toBeUndefined();
});

test('trims leading empty steps and future steps, but keeps a minimum width', () => {
  const histogram = createHistogram([[], [], [20], [], []]);
  expect(trimEmptySteps(histogram, 1, 300_000)).toMatchObject({ fromMs: 120_000, counts: [1, 0, 0] });
  expect(trimEmptySteps(histogram, 4, 300_000)).toMatchObject({ fromMs: 60_000, counts: [0, 1, 0, 0] });
  expect(trimEmptySteps(createHistogram([[], []]), 1, 300_000).counts).toEqual([0, 0]);
  expect(trimEmptySteps(histogram, 3, 180_001)).toMatchObject({ fromMs: 60_000, counts: [0, 1, 0] });
  // The browser's clock is wrong.
  expect(trimEmptySteps(histogram, 1, 0)).toMatchObject({ fromMs: 120_000, counts: [1] });
});

test('marks the columns before the fully counted range as incomplete', () => {
  const histogram = createHistogram([[], [20], [20], []]);
  const countBefore = (ms: number): number => countIncompleteColumns({ ...histogram, searchedTo: `${ms}000000` });
  expect(countIncompleteColumns(histogram)).toBe(0);
  expect([0, 1, 60_000, 60_001, 240_000, 999_999].map(countBefore)).toEqual([0, 1, 1, 2, 4, 4]);
});

test('shades the cells of a busy day differently, and keeps a single span visible', () => {
  expect(computeShadePercent(20_000, 20_000) - computeShadePercent(5_000, 20_000)).toBeGreaterThan(30);
  expect(computeShadePercent(1, 20_000)).toBeGreaterThan(10);
});

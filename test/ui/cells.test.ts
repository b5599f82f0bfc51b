/** The chart of traces by time and duration: which cells it has, and where arrow keys go. */
import { describe, expect, test } from 'vitest';
import {
  buildHeatmapGrid,
  getDecadeLabels,
  toRelativeHeight,
  type Histogram,
  findNeighbor,
  getRowStartNs,
  sumHistogram,
  countIncompleteColumns,
  trimEmptySteps,
} from '../../ui/charts/heatmap-grid.ts';

/** `counts`: the exponents of the buckets in each step, one for each span. Those of `failed` count as errors, too. */
function histogramOf(steps: readonly (readonly number[])[], failed: readonly number[] = []): Histogram {
  const bucketed = (spans: readonly number[]): number[] =>
    Array.from(
      { length: Math.max(0, ...spans.map((bucket) => bucket + 1)) },
      (_, bucket) => spans.filter((one) => one === bucket).length,
    );
  const errors = steps.map((spans) => spans.filter((bucket) => failed.includes(bucket)));
  return {
    fromMs: 0,
    stepMs: 60_000,
    counts: steps.map(({ length }) => length),
    errors: errors.map(({ length }) => length),
    durations: steps.map(bucketed),
    errorDurations: errors.map(bucketed),
    searchedTo: null,
    counted: 'all',
  };
}

test('the heights are named by durations that people say', () => {
  const texts = getDecadeLabels(buildHeatmapGrid(histogramOf([[24, 44]]))).map(({ text }) => text);
  expect(texts).toEqual(['10 ms', '100 ms', '1 s', '10 s', '1 min', '10 min', '1 h']);
});

test('a span that took no time makes no rows for all durations from 1 ns on', () => {
  const grid = buildHeatmapGrid(histogramOf([[0, 24], [26]]));
  expect(getDecadeLabels(grid).map(({ text }) => text)).toEqual(['10 ms', '100 ms']);
  expect(grid.cells.filter(({ row }) => row === 0)).toEqual([{ column: 0, row: 0, count: 2, errors: 0 }]);
});

describe('cells', () => {
  test('have the traces of a step that took between two powers of two', () => {
    const grid = buildHeatmapGrid(histogramOf([[20, 20, 23], [], [23]], [23]));
    expect(grid.cells).toEqual([
      { column: 0, row: 3, count: 1, errors: 1 },
      { column: 2, row: 3, count: 1, errors: 1 },
      { column: 0, row: 0, count: 2, errors: 0 },
    ]);
    expect([getRowStartNs(grid, 0), getRowStartNs(grid, 1)]).toEqual([2 ** 19, 2 ** 20]);
    expect(toRelativeHeight(grid, 2 ** 19)).toBe(0);
    expect(toRelativeHeight(grid, getRowStartNs(grid, grid.rows))).toBe(1);
  });

  test('are joined where there would be too many rows, and lose nothing', () => {
    const buckets = Array.from({ length: 41 }, (_, bucket) => bucket);
    const grid = buildHeatmapGrid(histogramOf([buckets]));
    expect(grid.rows).toBeLessThanOrEqual(16);
    expect(grid.cells.reduce((sum, { count }) => sum + count, 0)).toBe(41);
    // The longest duration is in the row that begins below it.
    const [top] = grid.cells;
    expect(getRowStartNs(grid, top?.row ?? -1)).toBeLessThan(2 ** 40);
    expect(getRowStartNs(grid, (top?.row ?? -1) + 1)).toBeGreaterThanOrEqual(2 ** 40);
  });

  test('leave room for traces that a sample does not have', () => {
    const grid = buildHeatmapGrid(histogramOf([[], []]), [300e6]);
    expect(toRelativeHeight(grid, 300e6)).toBeGreaterThan(0);
    expect(toRelativeHeight(grid, 300e6)).toBeLessThanOrEqual(1);
  });

  test('none, if there is nothing', () => {
    expect(buildHeatmapGrid(histogramOf([[], []]))).toMatchObject({ cells: [], columns: 2, maxCount: 1 });
  });
});

test('only the durations that are chosen count', () => {
  const histogram = histogramOf(
    [
      [20, 21],
      [21, 22, 23],
    ],
    [21],
  );
  expect(sumHistogram(histogram, { over: null, upTo: null })).toEqual([5, 2]);
  expect(sumHistogram(histogram, { over: 2 ** 20, upTo: 2 ** 22 })).toEqual([3, 2]);
});

test('arrow keys go to the next cell that is not empty, and stop at the edge', () => {
  const { cells } = buildHeatmapGrid(histogramOf([[20, 25], [], [], [20], [24]]));
  const right = { right: 1, up: 0 };
  const from = { column: 0, row: 0 };
  expect(findNeighbor(cells, from, right)).toMatchObject({ column: 3, row: 0 });
  expect(findNeighbor(cells, from, { right: 0, up: 1 })).toMatchObject({ column: 0, row: 5 });
  expect(findNeighbor(cells, { column: 4, row: 4 }, right)).toBeUndefined();
});

test('a chart can begin where there is something and end now, but stays wide enough', () => {
  const histogram = histogramOf([[], [], [20], [], []]);
  expect(trimEmptySteps(histogram, 1, 300_000)).toMatchObject({ fromMs: 120_000, counts: [1, 0, 0] });
  expect(trimEmptySteps(histogram, 4, 300_000)).toMatchObject({ fromMs: 60_000, counts: [0, 1, 0, 0] });
  expect(trimEmptySteps(histogramOf([[], []]), 1, 300_000).counts).toEqual([0, 0]);
  expect(trimEmptySteps(histogram, 3, 180_001)).toMatchObject({ fromMs: 60_000, counts: [0, 1, 0] });
  // This page's clock is wrong.
  expect(trimEmptySteps(histogram, 1, 0)).toMatchObject({ fromMs: 120_000, counts: [1] });
});

test('columns are hatched up to the time from which on all spans are counted', () => {
  const histogram = histogramOf([[], [20], [20], []]);
  const upTo = (ms: number): number => countIncompleteColumns({ ...histogram, searchedTo: `${ms}000000` });
  expect(countIncompleteColumns(histogram)).toBe(0);
  expect([0, 1, 60_000, 60_001, 240_000, 999_999].map(upTo)).toEqual([0, 1, 1, 2, 4, 4]);
});

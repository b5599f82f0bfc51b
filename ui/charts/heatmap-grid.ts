/**
 * Data model of the duration heatmap. Columns are time steps. Rows are duration buckets on a logarithmic scale: each
 * row's upper bound is twice its lower bound, or a higher power of two if there would otherwise be too many rows.
 */
import { formatDuration, toMs } from '../format.ts';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';

/** Response of `GET /api/v1/traces/histogram` (docs/http.md). */
export interface TraceHistogram extends Omit<ApiResponse<'getSpanHistogram'>, 'expired'> {
  /** Set by `getLongJson`. */
  readonly hasExpired?: boolean;
}

/**
 * Removes leading empty steps, keeping at least `minSteps`. Also removes future steps, unless clock skew has put spans
 * in them.
 */
export function trimEmptySteps(histogram: TraceHistogram, minSteps: number, nowMs: number): TraceHistogram {
  const { fromMs, stepMs, counts, errors, durations, errorDurations } = histogram;
  const endStep = Math.max(counts.findLastIndex((count) => count > 0) + 1, Math.ceil((nowMs - fromMs) / stepMs));
  const firstNonEmptyStep = counts.findIndex((count) => count > 0);
  const firstStep = Math.max(
    0,
    Math.min(firstNonEmptyStep === -1 ? 0 : firstNonEmptyStep, Math.min(endStep, counts.length) - minSteps),
  );
  return {
    ...histogram,
    fromMs: fromMs + firstStep * stepMs,
    counts: counts.slice(firstStep, endStep),
    errors: errors.slice(firstStep, endStep),
    durations: durations.slice(firstStep, endStep),
    errorDurations: errorDurations.slice(firstStep, endStep),
  };
}

/** Returns the number of leading columns whose spans have not all been counted. */
export function countIncompleteColumns({ fromMs, stepMs, counts, searchedTo }: TraceHistogram): number {
  const columnCount = searchedTo === null ? 0 : Math.ceil((toMs(searchedTo) - fromMs) / stepMs);
  return Math.min(counts.length, Math.max(0, columnCount));
}

/**
 * The duration interval (`over`, `upTo`] in ns. A null bound is unlimited. The fields are named after the API
 * parameters.
 */
export interface DurationRange {
  readonly over: number | null;
  readonly upTo: number | null;
}

/** Converts the URL parameters `over` and `upTo`. */
export const parseDurationRange = ({ over, upTo }: Record<keyof DurationRange, string | null>): DurationRange => ({
  over: over === null ? null : Number(over),
  upTo: upTo === null ? null : Number(upTo),
});

/** Returns `over 134 ms` or `134 ms to 268 ms`, or an empty string for an unlimited range. */
export function formatDurationRange({ over, upTo }: DurationRange): string {
  if (over === null) return upTo === null ? '' : `up to ${formatDuration(upTo)}`;
  return upTo === null ? `over ${formatDuration(over)}` : `${formatDuration(over)} to ${formatDuration(upTo)}`;
}

/** Returns the number of spans in the duration range, and how many of them failed. */
export function sumHistogram(
  { durations, errorDurations }: TraceHistogram,
  { over, upTo }: DurationRange,
): [number, number] {
  const sumInRange = (steps: TraceHistogram['durations']): number => {
    let total = 0;
    for (const step of steps)
      for (const [bucket, count] of step.entries())
        if (2 ** (bucket - 1) >= (over ?? 0) && 2 ** bucket <= (upTo ?? Infinity)) total += count;
    return total;
  };
  return [sumInRange(durations), sumInRange(errorDurations)];
}

export interface HeatmapCell {
  readonly column: number;
  /** Row 0 holds the shortest durations. */
  readonly row: number;
  readonly count: number;
  readonly errors: number;
}

export interface HeatmapGrid {
  readonly columnCount: number;
  readonly rowCount: number;
  /** Non-empty cells, ordered by descending duration and then by time. */
  readonly cells: readonly HeatmapCell[];
  readonly maxCount: number;
  /** Row r covers (2^(minExponent + r * bucketsPerRow), 2^(minExponent + (r + 1) * bucketsPerRow)] ns. */
  readonly minExponent: number;
  readonly bucketsPerRow: number;
}

/** Fewer rows would make the cells too tall. */
const minRows = 6;
const maxRows = 16;

/** Builds the grid for a histogram. The duration axis is extended to cover `extraDurationsNs` as well. */
export function buildHeatmapGrid(
  { durations, errorDurations }: Pick<TraceHistogram, 'durations' | 'errorDurations'>,
  extraDurationsNs: readonly number[] = [],
): HeatmapGrid {
  const usedBuckets = durations.flatMap((step) => step.flatMap((count, bucket) => (count > 0 ? [bucket] : [])));
  usedBuckets.push(...extraDurationsNs.map((ns) => Math.ceil(Math.log2(Math.max(1, ns)))));
  const highestBucket = usedBuckets.reduce((max, bucket) => Math.max(max, bucket), 0);
  // Zero durations go into the lowest row and do not extend the grid.
  const lowestBucket = usedBuckets.reduce((min, bucket) => (bucket === 0 ? min : Math.min(min, bucket)), highestBucket);
  const bucketsPerRow = Math.ceil((highestBucket - lowestBucket + 1) / maxRows);
  const minExponent = Math.max(0, lowestBucket - 1);
  const rowCount = Math.max(minRows, Math.ceil((highestBucket - minExponent) / bucketsPerRow));
  const cellsByKey = new Map<string, { column: number; row: number; count: number; errors: number }>();
  for (const [column, step] of durations.entries())
    for (const [bucket, count] of step.entries()) {
      if (count === 0) continue;
      const row = Math.max(0, Math.floor((bucket - 1 - minExponent) / bucketsPerRow));
      const cell = cellsByKey.get(`${row} ${column}`) ?? { column, row, count: 0, errors: 0 };
      cellsByKey.set(`${row} ${column}`, cell);
      cell.count += count;
      cell.errors += errorDurations[column]?.[bucket] ?? 0;
    }
  const cells = [...cellsByKey.values()].sort((a, b) => b.row - a.row || a.column - b.column);
  return {
    columnCount: durations.length,
    rowCount,
    cells,
    maxCount: Math.max(1, ...cells.map(({ count }) => count)),
    minExponent,
    bucketsPerRow,
  };
}

/**
 * Returns a cell's share of the accent color. The floor keeps a single span visible. The scale is a square root,
 * because a logarithm gives all cells of a busy day nearly the same shade.
 */
export const computeShadePercent = (count: number, maxCount: number): number =>
  Math.round(14 + 76 * Math.sqrt((count - 1) / Math.max(1, maxCount - 1)));

/** Returns the exclusive lower bound of a row. */
export const getRowStartNs = ({ minExponent, bucketsPerRow }: HeatmapGrid, row: number): number =>
  2 ** (minExponent + row * bucketsPerRow);

/** Maps a duration to its vertical position: 0 at the bottom, 1 at the top. */
export const toRelativeHeight = ({ minExponent, bucketsPerRow, rowCount }: HeatmapGrid, ns: number): number =>
  (Math.log2(ns) - minExponent) / (bucketsPerRow * rowCount);

const [minuteNs, hourNs] = [60e9, 3_600e9];
/** Label positions in ns: powers of ten up to 10 s, then round numbers of minutes and hours. */
const labelDurationsNs = [
  ...[1, 10, 100].flatMap((count) => [count, count * 1e3, count * 1e6]),
  ...[1e9, 1e10, minuteNs, 10 * minuteNs, hourNs, 10 * hourNs, 100 * hourNs],
];

/** Returns the labels that fall within the grid, such as `10 ms`, with their relative heights. */
export const getDurationLabels = (grid: HeatmapGrid): { readonly text: string; readonly height: number }[] =>
  labelDurationsNs
    .map((ns) => ({ text: formatDuration(ns).replace(/\.0+(?= )/, ''), height: toRelativeHeight(grid, ns) }))
    .filter(({ height }) => height >= 0 && height <= 1);

/**
 * Returns the cell that an arrow key moves to, or undefined at the edge of the grid. The direction is a unit vector:
 * either `right` or `up` is ±1, and the other is 0.
 */
export function findNeighborCell(
  cells: readonly HeatmapCell[],
  origin: Pick<HeatmapCell, 'column' | 'row'>,
  { right, up }: { readonly right: number; readonly up: number },
): HeatmapCell | undefined {
  let nearest: HeatmapCell | undefined;
  let minDistance = Infinity;
  for (const cell of cells) {
    const [columnDelta, rowDelta] = [cell.column - origin.column, cell.row - origin.row];
    const forwardDistance = columnDelta * right + rowDelta * up;
    if (forwardDistance <= 0) continue;
    const distance = forwardDistance + 4 * Math.abs(columnDelta * up + rowDelta * right);
    if (distance >= minDistance) continue;
    nearest = cell;
    minDistance = distance;
  }
  return nearest;
}

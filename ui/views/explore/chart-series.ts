/** Lays out the series of a line or stacked chart, and finds the one under the pointer. */
import type { ChartPoint } from '../../charts/time-chart.tsx';
import type { SignedAxis } from '../../charts/value-axis.ts';
import { type ExploreRow, getPlottedValues } from './explore-rows.ts';
import type { ExploreResult } from './fetch-result.ts';

export interface ChartSeries {
  readonly row: ExploreRow;
  /** In each step, a bar extends from `starts` to `ends`. For a line, both are the value. */
  readonly starts: readonly (number | null)[];
  readonly ends: readonly (number | null)[];
}

/**
 * A stack includes the catch-all rows, so that it adds up to the total. As lines they would flatten the groups, so each
 * is drawn only while it is highlighted.
 */
export function selectChartRows(
  rows: readonly ExploreRow[],
  isStacked: boolean,
  activeId: string | null,
): ExploreRow[] {
  const showsAll = isStacked || !rows.some(({ kind }) => kind === 'group');
  return rows.filter(({ kind, id }) =>
    showsAll ? kind !== 'total' || rows.length === 1 : kind === 'group' || id === activeId,
  );
}

/** Negative values are stacked downward from zero. */
export function layOutSeries(
  { response }: ExploreResult,
  rows: readonly ExploreRow[],
  measure: number,
  isStacked: boolean,
): ChartSeries[] {
  const positiveTotals: number[] = [];
  const negativeTotals: number[] = [];
  return rows.map((row) => {
    const values = getPlottedValues(response, row.current, measure);
    if (!isStacked) return { row, starts: values, ends: values };
    const ends = values.map((value, step) => {
      if (value === null || value === 0) return null;
      const totals = value < 0 ? negativeTotals : positiveTotals;
      totals[step] = (totals[step] ?? 0) + value;
      return totals[step];
    });
    return { row, starts: ends.map((end, step) => (end === null ? null : end - (values[step] ?? 0))), ends };
  });
}

/** Returns null if no series has a value in the step. */
export function findNearestRow(
  series: readonly ChartSeries[],
  { min, max }: SignedAxis,
  { step, height }: ChartPoint,
): ExploreRow | null {
  const value = min + height * (max - min);
  let nearest: ExploreRow | null = null;
  let minDistance = Infinity;
  for (const { row, starts, ends } of series) {
    const [start, end] = [starts[step], ends[step]];
    if (start == null || end == null) continue;
    const distance = Math.max(Math.min(start, end) - value, value - Math.max(start, end));
    if (distance < minDistance) [nearest, minDistance] = [row, distance];
  }
  return nearest;
}

/**
 * The values of a metric, as a table with one row per series and one column per step. Filters and arithmetic compute
 * one column at a time, on demand, so they can see every series while only the response is held in memory in full.
 */
import { limits } from '../../common/limits.ts';
import { compareScalars } from './arithmetic.ts';
import { type CompareOperator, type SeriesFilter, toValueKey } from './ast.ts';
import type { TypedAttribute } from './pipeline.ts';

export type Labels = readonly TypedAttribute[];

export interface TimeSeries {
  readonly labels: Labels;
  readonly samples: readonly { readonly atNs: bigint; readonly value: number }[];
}

/** The samples of all series in one step, indexed by row. */
export interface StepColumn {
  readonly values: Float64Array;
  /** 0 if the series has no sample in this step. NaN cannot express that, because it is a valid value. */
  readonly isPresent: Uint8Array;
}

/** A computation that yields to the event loop regularly. */
export type SeriesJob<Result> = Generator<void, Result, void>;

export interface SeriesTable {
  /** The labels of each series. */
  readonly rows: readonly Labels[];
  readonly timesNs: readonly bigint[];
  /** Returns a new column, which the caller may modify. */
  readonly readStep: (stepIndex: number) => SeriesJob<StepColumn>;
}

export const bucketLabel = '__bucket';
export const quantileLabel = 'p';
export const nameLabel = '__name__';
export const rowsPerYield = 1_024;

export const createColumn = (rowCount: number): StepColumn => ({
  values: new Float64Array(rowCount),
  isPresent: new Uint8Array(rowCount),
});

/** Joins strings so that different lists have different keys, which sort in the order of the lists. */
export const joinKeys = (keys: readonly string[]): string =>
  keys.map((key) => key.replaceAll('\0', '\0\u0001')).join('\0\0');

/** Identifies a series by the names and values of its labels, apart from the ignored ones. */
export const toLabelsKey = (labels: Labels, ignoredNames: readonly string[]): string =>
  joinKeys(labels.flatMap(({ name, value }) => (ignoredNames.includes(name) ? [] : [name, toValueKey(value)])));

/** Filters each step independently, so the resulting series can have gaps. */
export function applySeriesFilters(table: SeriesTable, filters: readonly SeriesFilter[]): SeriesTable {
  let rowsByTitle: number[] | undefined;
  return {
    ...table,
    *readStep(stepIndex) {
      const column = yield* table.readStep(stepIndex);
      for (const filter of filters) {
        yield;
        if (filter.kind === 'compare') retainMatching(column, filter.operator, filter.value);
        else retainRanked(column, filter, (rowsByTitle ??= yield* sortByTitle(table.rows)));
      }
      return column;
    },
  };
}

function retainMatching({ values, isPresent }: StepColumn, operator: CompareOperator, threshold: number): void {
  const matchesZero = compareScalars(0, operator, threshold);
  for (let row = 0; row < values.length; row += 1) {
    const value = values[row] as number;
    if (!(value === 0 ? matchesZero : compareScalars(value, operator, threshold))) isPresent[row] = 0;
  }
}

/** Returns the row numbers in the order by which Tempo breaks ties. */
function* sortByTitle(rows: readonly Labels[]): SeriesJob<number[]> {
  const titles: string[] = [];
  for (const labels of rows) {
    if (titles.length % rowsPerYield === 0) yield;
    titles.push(labels.map(({ name, value }) => `${name}="${String(value)}"`).join(','));
  }
  return [...titles.keys()].sort((a, b) => ((titles[a] as string) < (titles[b] as string) ? -1 : 1));
}

/** Applies `topk` or `bottomk`. NaN ranks last. In a tie, `topk` prefers the first title, and `bottomk` the last. */
function retainRanked(
  column: StepColumn,
  { kind, count }: Exclude<SeriesFilter, { kind: 'compare' }>,
  rowsByTitle: readonly number[],
): void {
  const { values, isPresent } = column;
  const sign = kind === 'topk' ? -1 : 1;
  const cutoff = findCutoff(column, sign, count);
  if (cutoff === null) return;
  const { value: cutoffValue } = cutoff;
  const isNaNCutoff = Number.isNaN(cutoffValue);
  let remainingTies = cutoff.tieCount;
  for (let i = 0; i < rowsByTitle.length; i += 1) {
    const row = rowsByTitle[sign < 0 ? i : rowsByTitle.length - 1 - i] as number;
    if (isPresent[row] === 0) continue;
    const value = sign * (values[row] as number);
    if (isNaNCutoff ? !Number.isNaN(value) : value < cutoffValue) continue;
    if (remainingTies > 0 && (isNaNCutoff || value === cutoffValue)) remainingTies -= 1;
    else isPresent[row] = 0;
  }
}

/**
 * Returns the highest of the `count` lowest values of `sign * value`, and how many of those equal it. Returns null if
 * there are no more than `count` samples.
 */
function findCutoff(
  { values, isPresent }: StepColumn,
  sign: number,
  count: number,
): { readonly value: number; readonly tieCount: number } | null {
  // With many series, most samples are zero, so counting those saves most of the sorting.
  const nonZeros: number[] = [];
  let zeroCount = 0;
  for (let row = 0; row < values.length; row += 1) {
    if (isPresent[row] === 0) continue;
    if (values[row] === 0) zeroCount += 1;
    else nonZeros.push(sign * (values[row] as number));
  }
  if (nonZeros.length + zeroCount <= count) return null;
  // Typed arrays sort NaN last.
  const sorted = new Float64Array(nonZeros).sort();
  const remainingCount = count - (sorted.findLastIndex((value) => value < 0) + 1);
  if (remainingCount > 0 && remainingCount <= zeroCount) return { value: 0, tieCount: remainingCount };
  const nonZeroCount = remainingCount > 0 ? count - zeroCount : count;
  const value = sorted[nonZeroCount - 1] as number;
  return { value, tieCount: nonZeroCount - sorted.findIndex((other) => Object.is(other, value)) };
}

/** Returns the series that have samples, in the order of their rows, or null if they exceed the limits of a response. */
export function* collectSeries(table: SeriesTable): SeriesJob<TimeSeries[] | null> {
  const { rows, timesNs } = table;
  const fits = rows.length <= limits.statisticsSeriesMax && rows.length * timesNs.length <= limits.statisticsPointsMax;
  const selectedRows = fits ? [...rows.keys()] : yield* selectNonemptyRows(table);
  if (selectedRows === null) return null;
  const selected = selectedRows.map((row) => ({ row, samples: [] as TimeSeries['samples'][number][] }));
  for (const [stepIndex, atNs] of timesNs.entries()) {
    yield;
    const { values, isPresent } = yield* table.readStep(stepIndex);
    // With many series, most samples are zero, so they share one object.
    const zero = { atNs, value: 0 };
    for (const { row, samples } of selected) {
      const value = values[row] as number;
      if (isPresent[row] === 1) samples.push(Object.is(value, 0) ? zero : { atNs, value });
    }
  }
  const series = selected.map(({ row, samples }) => ({ labels: rows[row] as Labels, samples }));
  return series.filter(({ samples }) => samples.length > 0);
}

/** Returns null if there are too many. The buckets or quantiles of one `by()` group count as one series. */
function* selectNonemptyRows(table: SeriesTable): SeriesJob<number[] | null> {
  const { rows, timesNs } = table;
  const sampleCounts = new Uint32Array(rows.length);
  for (const stepIndex of timesNs.keys()) {
    yield;
    const { isPresent } = yield* table.readStep(stepIndex);
    for (let row = 0; row < rows.length; row += 1)
      sampleCounts[row] = (sampleCounts[row] as number) + (isPresent[row] as number);
  }
  const selectedRows: number[] = [];
  const sampleCountsByGroup = new Map<string, number>();
  for (const [row, labels] of rows.entries()) {
    if (row % rowsPerYield === 0) yield;
    if (sampleCounts[row] === 0) continue;
    const key = toLabelsKey(labels, [bucketLabel, quantileLabel]);
    sampleCountsByGroup.set(key, Math.max(sampleCountsByGroup.get(key) ?? 0, sampleCounts[row] as number));
    if (sampleCountsByGroup.size > limits.statisticsSeriesMax) return null;
    selectedRows.push(row);
  }
  const pointCount = sampleCountsByGroup.values().reduce((sum, count) => sum + count, 0);
  return pointCount > limits.statisticsPointsMax ? null : selectedRows;
}

/** Arithmetic on metrics, such as an error ratio: `({ status = error } | rate()) / ({} | rate())`. */
import { applyArithmetic } from './arithmetic.ts';
import type { TypedAttribute } from './pipeline.ts';
import { applySeriesFilter, type TimeSeries } from './series.ts';
import { type ArithmeticOperator, type Calculation, toValueKey } from './ast.ts';

const nameLabel = '__name__';

type SeriesOperand = readonly TimeSeries[] | bigint | number;

/**
 * Joins series that have equal labels. A series without labels pairs with every series of the other side, and a number
 * with every sample. Samples that are missing on either side, or that divide by zero, are dropped.
 */
export function calculateSeries(
  { operator, seriesFilters }: Pick<Calculation, 'operator' | 'seriesFilters'>,
  left: SeriesOperand,
  right: SeriesOperand,
): TimeSeries[] {
  let series =
    typeof left === 'object' && typeof right === 'object'
      ? joinSeries(left, operator, right)
      : typeof left === 'object'
        ? mapSamples(left, (value) => applyArithmetic(value, operator, right as number))
        : mapSamples(right as readonly TimeSeries[], (value) => applyArithmetic(left, operator, value));
  for (const filter of seriesFilters) series = applySeriesFilter(series, filter);
  return series.filter(({ samples }) => samples.length > 0);
}

const mapSamples = (
  series: readonly TimeSeries[],
  transform: (value: number) => bigint | number | undefined,
): TimeSeries[] =>
  series.map(({ labels, samples }) => ({
    labels,
    samples: samples
      .map(({ atNs, value }) => ({ atNs, value: Number(transform(value)) }))
      .filter(({ value }) => Number.isFinite(value)),
  }));

function joinSeries(
  left: readonly TimeSeries[],
  operator: ArithmeticOperator,
  right: readonly TimeSeries[],
): TimeSeries[] {
  const [leftByLabels, rightByLabels] = [indexByLabels(left), indexByLabels(right)];
  const series: TimeSeries[] = [];
  for (const key of (rightByLabels.has('') ? leftByLabels : rightByLabels).keys()) {
    const leftSeries = leftByLabels.get(key) ?? leftByLabels.get('');
    const rightSeries = rightByLabels.get(key) ?? rightByLabels.get('');
    if (leftSeries === undefined || rightSeries === undefined) continue;
    const rightValuesByTime = new Map(rightSeries.samples.map(({ atNs, value }) => [atNs, value]));
    const samples = leftSeries.samples.flatMap(({ atNs, value }) => {
      const result = Number(applyArithmetic(value, operator, rightValuesByTime.get(atNs) ?? Number.NaN));
      return Number.isFinite(result) ? [{ atNs, value: result }] : [];
    });
    if (samples.length > 0)
      series.push({ labels: mergeLabels(leftSeries.labels, operator, rightSeries.labels), samples });
  }
  return series;
}

const indexByLabels = (series: readonly TimeSeries[]): ReadonlyMap<string, TimeSeries> =>
  new Map(
    series.map((item) => [
      item.labels
        .filter(({ name }) => name !== nameLabel)
        .map(({ name, value }) => `${name} ${toValueKey(value)}`)
        .join('\0'),
      item,
    ]),
  );

/** The name label of the result describes the calculation. */
function mergeLabels(
  left: readonly TypedAttribute[],
  operator: string,
  right: readonly TypedAttribute[],
): readonly TypedAttribute[] {
  const findName = (labels: readonly TypedAttribute[]): TypedAttribute | undefined =>
    labels.find(({ name }) => name === nameLabel);
  const [leftName, rightName] = [findName(left), findName(right)];
  const name =
    leftName === undefined || rightName === undefined
      ? []
      : [{ ...leftName, value: `(${String(leftName.value)} ${operator} ${String(rightName.value)})` }];
  const leftNames = new Set(left.map((label) => label.name));
  const labels = [...left, ...right.filter((label) => !leftNames.has(label.name))];
  return [...name, ...labels.filter((label) => label.name !== nameLabel)];
}

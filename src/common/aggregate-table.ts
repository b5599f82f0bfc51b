/** Presents the result of an aggregation as a table or as CSV, with notes on its accuracy. */
import {
  type AggregateResponse,
  type AggregateRow,
  getStepStartMs,
  type MeasureSummary,
  type MeasureValue,
} from './aggregate-response.ts';
import { type CsvCell, formatCsv } from './csv.ts';
import { formatPlainNumber } from './decimal.ts';
import { othersLabel, toKeyLabel, totalLabel } from './key-labels.ts';
import { isAmount } from './measures.ts';
import { formatCount, formatCountAccuracy, formatDuration, pluralize } from './format.ts';

export const aggregateFormats = ['table', 'csv', 'json'] as const;

type TimeFormatter = (ms: number) => string;

/** Returns a header, and a row for each group or, if the result has series, for each group and step. */
function listRows<Cell>(
  response: AggregateResponse,
  formatTime: TimeFormatter,
  formatValue: (value: MeasureValue, measure: MeasureSummary) => Cell,
  includesTotal: boolean,
): (string | Cell)[][] {
  const { by, measures, groups, others, total, stepMs } = response;
  const toRows = (labels: readonly string[], { values, series = [] }: AggregateRow): (string | Cell)[][] => {
    if (stepMs === null) return [[...labels, ...measures.map((measure, i) => formatValue(values[i] ?? null, measure))]];
    return (series[0] ?? []).map((_, step) => [
      formatTime(getStepStartMs(response, step)),
      ...labels,
      ...measures.map((measure, i) => formatValue(series[i]?.[step] ?? null, measure)),
    ]);
  };
  return [
    [...(stepMs === null ? [] : ['time']), ...[...by, ...measures].map(({ name }) => name)],
    ...groups.flatMap((group) => toRows(group.key.map(toKeyLabel), group)),
    ...(others === null ? [] : toRows(toRowLabels(othersLabel, by), others)),
    ...(by.length === 0 || includesTotal ? toRows(toRowLabels(totalLabel, by), total) : []),
  ];
}

/** Returns the cells of the keys for a row that is not a group. */
export const toRowLabels = (label: string, keys: readonly unknown[]): string[] =>
  keys.map((_, position) => (position === 0 ? label : ''));

/** The first row is the header. */
export const formatAggregateRows = (response: AggregateResponse, formatTime: TimeFormatter): string[][] =>
  listRows(response, formatTime, formatTableValue, response.stepMs === null);

function formatTableValue(value: MeasureValue, { name, unit, isApproximate }: MeasureSummary): string {
  if (value === null) return '-';
  if (unit === 'nanoseconds') return formatDuration(BigInt(Math.round(Number(value))));
  if (typeof value === 'string') return value;
  if (unit === 'ratio') return value > 0 && value < 0.001 ? '<0.1%' : `${(100 * value).toFixed(1)}%`;
  if (!isApproximate && isAmount(name)) return formatPlainNumber(value);
  return String(Number(Math.abs(value) >= 1 ? value.toFixed(3) : value.toPrecision(3)));
}

/** Values are not rounded. A grouped result has no total, so that its columns can be summed. */
export const formatAggregateCsv = (response: AggregateResponse, formatTime: TimeFormatter): string =>
  formatCsv(listRows(response, formatTime, toCsvCell, false));

const toCsvCell = (value: MeasureValue): CsvCell =>
  typeof value === 'string' && /^-?\d+$/.test(value) ? BigInt(value) : value;

export const overlapWarning = 'The groups overlap: a span with several values for a key counts in the group of each.';

/** Returns a warning if a span is in several rows, which then do not add up to the total. Otherwise returns null. */
export const describeGroupOverlap = ({ groups, others, total }: AggregateResponse): string | null =>
  groups.reduce((sum, { spans }) => sum + spans, others?.spans ?? 0) > total.spans ? overlapWarning : null;

/** Returns what a reader must know to interpret the values: omitted groups, missing attributes, estimates and gaps. */
export function listAggregateNotes(response: AggregateResponse, formatTime: TimeFormatter): string[] {
  const { groups, groupCount, measures, total, counted, warnings, notSearched } = response;
  const approximateNames = measures.filter(({ isApproximate }) => isApproximate).map(({ name }) => name);
  const overlap = describeGroupOverlap(response);
  return [
    ...(overlap === null || warnings.includes(overlap) ? [] : [overlap]),
    ...(groups.length < groupCount ? [`Showing ${groups.length} of ${pluralize(groupCount, 'group')}.`] : []),
    ...measures
      .filter(({ missing }) => missing > 0)
      .map(({ name, missing }) => `${name}: no value in ${formatCount(missing)} of ${pluralize(total.spans, 'span')}.`),
    ...(approximateNames.length > 0 ? [`Approximate: ${approximateNames.join(', ')}.`] : []),
    ...(counted === 'all' ? [] : [`Resent spans may be counted twice: ${formatCountAccuracy(counted)} match.`]),
    ...warnings,
    ...notSearched.map(({ fromMs, toMs }) => `Incomplete from ${formatTime(fromMs)} to ${formatTime(toMs)}.`),
  ];
}

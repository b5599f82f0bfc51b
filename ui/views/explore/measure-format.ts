/** Names measures, and formats their values. */
import type { MeasureSummary, MeasureValue } from '../../../src/common/aggregate-response.ts';
import { formatPlainNumber } from '../../../src/common/decimal.ts';
import { isAmount, type MeasureUnit, parseMeasure, type SpanMeasure } from '../../../src/common/measures.ts';
import { formatDuration } from '../../format.ts';
import { formatPercent } from '../services/rates.ts';

export function tryParseMeasure(text: string): SpanMeasure | null {
  try {
    return parseMeasure(text);
  } catch {
    return null;
  }
}

const kindLabels = {
  count: 'Spans',
  errors: 'Errors',
  rate: 'Spans per second',
  error_rate: 'Error rate',
  traces: 'Traces',
  cost: 'Model cost (USD)',
  distinct: 'Distinct',
  sum: 'Sum of',
  avg: 'Average',
  min: 'Minimum',
  max: 'Maximum',
} as const;

/** Returns `Error rate`, `p99 duration` or `Sum of payment.cents`. */
export function describeMeasure(name: string): string {
  const measure = tryParseMeasure(name);
  if (measure === null) return name;
  const label = measure.kind === 'percentile' ? `p${measure.percent}` : kindLabels[measure.kind];
  return 'operand' in measure ? `${label} ${measure.operand}` : label;
}

/** Whether the groups' values add up to the total, so that they can be stacked. */
export const isAdditive = (name: string): boolean => /^(?:count|errors|rate|sum|cost)\b/.test(name);

/** Whether the value grows with the length of the time range. */
export const isCumulative = (name: string): boolean => /^(?:count|errors|traces|distinct|sum|cost)\b/.test(name);

/** Integers keep all of their digits, including those beyond 2^53. */
function formatNumber(value: number | string): string {
  const rounded =
    typeof value === 'string' ? value : Number(Math.abs(value) < 1 ? value.toPrecision(3) : value.toFixed(2));
  return String(rounded).replace(/\d+/, (digits) => digits.replaceAll(/\B(?=(?:\d{3})+$)/g, ','));
}

/** Shows all digits of an exact amount, and marks an approximate value. */
export function formatMarkedValue(value: MeasureValue, { name, unit, isApproximate }: MeasureSummary): string {
  if (value === null || isApproximate) return `${value === null ? '' : '~'}${formatMeasureValue(value, unit)}`;
  const hasAllDigits = typeof value === 'number' && unit === 'number' && isAmount(name);
  return formatMeasureValue(hasAllDigits ? formatPlainNumber(value) : value, unit);
}

export function formatMeasureValue(value: MeasureValue, unit: MeasureUnit): string {
  if (value === null) return '–';
  if (unit === 'nanoseconds') return formatDuration(Number(value));
  if (unit === 'ratio') return formatPercent(Number(value), 1);
  return `${formatNumber(value)}${unit === 'per-second' ? '/s' : ''}`;
}

/** Returns a short label for an axis. */
export function formatMeasureTick(value: number, unit: MeasureUnit): string {
  if (unit === 'nanoseconds') return formatDuration(value);
  if (unit === 'ratio') return `${formatNumber(100 * value)}%`;
  const exponent = Math.floor(Math.log10(Math.max(1, Math.abs(value))) / 3);
  const suffix = ['', ' k', ' M', ' G', ' T'][exponent];
  return suffix === undefined ? value.toPrecision(2) : `${Number((value / 1_000 ** exponent).toPrecision(3))}${suffix}`;
}

/** Returns `+12%`, or percentage points for a ratio. Empty if a relative change is undefined. */
export function formatChange(value: MeasureValue, previous: MeasureValue, unit: MeasureUnit): string {
  if (value === null || previous === null) return '';
  const base = unit === 'ratio' ? 1 : Math.abs(Number(previous));
  if (base === 0) return '';
  const change = (100 * (Number(value) - Number(previous))) / base;
  const size = Number(Math.abs(change).toFixed(Math.abs(change) < 10 ? 1 : 0));
  return `${size === 0 ? '±' : change > 0 ? '+' : '−'}${formatNumber(size)}${unit === 'ratio' ? ' pp' : '%'}`;
}

/** Formats numbers and durations for display. Shared by the CLI, the MCP server and the web UI. */
import type { CountAccuracy } from './api-types.ts';

/** Example: `12,345` */
export const formatCount = (count: number): string => String(count).replaceAll(/\B(?=(?:\d{3})+$)/g, ',');

/** Examples: `1 file`, `1,204 files` */
export const pluralize = (count: number, noun: string): string =>
  `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;

/** Examples: `1.23 ms`, `4 h 54 min`. The duration is negative if a span ends before it starts. */
export function formatDuration(ns: bigint): string {
  const value = Number(ns);
  if (Math.abs(value) >= 59.95e9)
    return `${value < 0 ? '-' : ''}${formatLongDuration(Math.round(Math.abs(value) / 1e9))}`;
  const units = [
    [1e9, 's'],
    [1e6, 'ms'],
    [1e3, 'µs'],
  ] as const;
  const [unitSize, unit] = units.find(([threshold]) => Math.abs(value) >= threshold) ?? [1, 'ns'];
  const scaled = value / unitSize;
  const digits = unit === 'ns' || Math.abs(scaled) >= 100 ? 0 : Math.abs(scaled) >= 10 ? 1 : 2;
  return `${scaled.toFixed(digits)} ${unit}`;
}

/** Formats a duration of at least one minute. Examples: `3 min 20 s`, `4 h 54 min`, `2 d 3 h`. */
export function formatLongDuration(seconds: number): string {
  if (seconds < 3_600) return formatTwoUnits(seconds, 60, 'min', 's');
  const minutes = Math.round(seconds / 60);
  return minutes < 1_440
    ? formatTwoUnits(minutes, 60, 'h', 'min')
    : formatTwoUnits(Math.round(minutes / 60), 24, 'd', 'h');
}

/** Minimum number of calls that make a meaningful baseline. */
export const minBaselineCalls = 20;

/**
 * Formats the percentile rank of a duration, rounded down so that it is never overstated. Example:
 * `slower than 98% of 4,987 similar calls in that hour`
 */
export function formatPercentileRank(shorterCount: number, totalCount: number): string {
  const perMille = Math.floor((1_000 * shorterCount) / Math.max(1, totalCount));
  const percent = perMille >= 990 ? perMille / 10 : Math.floor(perMille / 10);
  return `slower than ${percent}% of ${formatCount(totalCount)} similar calls in that hour`;
}

function formatTwoUnits(value: number, unitSize: number, largeUnit: string, smallUnit: string): string {
  const remainder = value % unitSize;
  return `${Math.floor(value / unitSize)} ${largeUnit}${remainder === 0 ? '' : ` ${remainder} ${smallUnit}`}`;
}

/** Describes the accuracy of a count. Returns an empty string if the count is exact. */
export function formatCountAccuracy(accuracy: CountAccuracy): string {
  return accuracy === 'all' ? '' : `between ${accuracy.atLeast} and ${accuracy.atMost} spans`;
}

/** Examples: `$1,204`, `$3.12`, `$0.0042` */
export function formatDollars(dollars: number): string {
  if (dollars >= 99.995) return `$${formatCount(Math.round(dollars))}`;
  // Cap the precision: `toFixed` throws above 100 digits, and far fewer are useful.
  const digits = dollars > 0 ? Math.min(20, Math.max(2, 1 - Math.floor(Math.log10(dollars)))) : 0;
  return `$${dollars.toFixed(digits)}`;
}

/** Formats a size in decimal units, such as `512 bytes` or `1.5 MB`. */
export function formatBytes(bytes: number): string {
  const units = ['bytes', 'KB', 'MB', 'GB', 'TB'];
  const unitIndex = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  const value = bytes / 1_000 ** unitIndex;
  return `${value.toFixed(unitIndex === 0 || value >= 10 ? 0 : 1)} ${units[unitIndex]}`;
}

/** For example, "copying data from n2: 40% of 3.0 GB, about 35 s left". */
export function formatTransferProgress(progress: {
  readonly donor: string;
  readonly copiedBytes: number;
  readonly totalBytes: number;
  readonly remainingMs: number | null;
}): string {
  const { donor, copiedBytes, totalBytes, remainingMs } = progress;
  const percent = Math.floor((100 * copiedBytes) / Math.max(1, totalBytes));
  const seconds = Math.ceil((remainingMs ?? 0) / 1_000);
  const remaining =
    remainingMs === null ? '' : `, about ${seconds < 60 ? `${seconds} s` : formatLongDuration(seconds)} left`;
  return `copying data from ${donor}: ${percent}% of ${formatBytes(totalBytes)}${remaining}`;
}

/** Example: `2026-12-23T14:02:00.120Z` */
export const formatIsoTime = (ms: number): string => new Date(ms).toISOString();

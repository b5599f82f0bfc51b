/** Formats numbers, durations and times for display. */
import { formatLongDuration } from '../src/common/format.ts';
import { toWallMs } from '../src/common/time-zone.ts';
import { nsPerMs } from '../src/common/units.ts';

/** Returns `100,000`. Avoids `toLocaleString`, whose first call takes about 100 ms. */
export const formatCount = (count: number): string => `${Math.round(count)}`.replaceAll(/\B(?=(?:\d{3})+$)/g, ',');

/** Returns `1 span`, `2 spans` or `100,000 spans`. */
export const pluralize = (count: number, singular: string, plural = `${singular}s`): string =>
  `${formatCount(count)} ${count === 1 ? singular : plural}`;

export const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** Formats three significant digits and a unit: `86 ns`, `5.24 ms`, `812 ms`, `9.20 s`, `3 min 20 s`. */
export function formatDuration(ns: number): string {
  if (ns < 0) return `-${formatDuration(-ns)}`;
  if (ns < 999.5) return `${Math.round(ns)} ns`;
  if (ns < 999.5e3) return `${formatThreeDigits(ns / 1e3)} µs`;
  if (ns < 999.5e6) return `${formatThreeDigits(ns / 1e6)} ms`;
  if (ns < 59.95e9) return `${formatThreeDigits(ns / 1e9)} s`;
  return formatLongDuration(Math.round(ns / 1e9));
}

/** Formats a step, a window or a delay in whole seconds or larger units: `10 s`, `5 min`. */
export const formatInterval = (ms: number): string =>
  ms < 59_500 ? `${Math.round(ms / 1_000)} s` : formatLongDuration(Math.round(ms / 1_000));

/** Returns `com.example.AbstractSi…oryBean.create`. Long names usually differ at the start or at the end. */
export function truncateMiddle(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  const half = Math.floor((maxLength - 1) / 2);
  return `${text.slice(0, half).toWellFormed()}…${text.slice(-half).toWellFormed()}`;
}

const durationUnits = [
  { ns: 1e9, name: 's' },
  { ns: 1e6, name: 'ms' },
  { ns: 1e3, name: 'µs' },
  { ns: 1, name: 'ns' },
] as const;

/** Formats an axis tick with just enough digits to distinguish it from a tick `stepNs` away. */
export function formatTick(ns: number, stepNs: number): string {
  if (ns === 0) return '0';
  if (ns >= 60e9 && stepNs >= 1e9) return formatDuration(ns);
  const unit = durationUnits.find((candidate) => ns >= candidate.ns) ?? durationUnits[3];
  const digits = Math.max(0, Math.ceil(-Math.log10(stepNs / unit.ns) - 1e-9));
  return `${(ns / unit.ns).toFixed(digits)} ${unit.name}`;
}

function formatThreeDigits(value: number): string {
  if (value < 9.995) return value.toFixed(2);
  return value < 99.95 ? value.toFixed(1) : value.toFixed(0);
}

/** An IANA name such as `Europe/Berlin` or `UTC`, or an offset such as `+05:30`. */
export type TimeZone = string;

/** Returns `14:21:07.312`, preceded by `2026-12-21` if `date` is set. */
export function formatTime(ms: number, zone: TimeZone, { date = false, fraction = true } = {}): string {
  const zonedDate = new Date(Number.isNaN(new Date(ms).getTime()) ? ms : toWallMs(zone, ms));
  if (Number.isNaN(zonedDate.getTime())) return 'unknown time';
  const [day = '', time = ''] = zonedDate.toISOString().split('T');
  const timeOfDay = time.slice(0, fraction ? 12 : 8);
  return date ? `${day} ${timeOfDay}` : timeOfDay;
}

/** Returns `14:21`, with the date if the time is more than a day ago. */
export const formatClock = (ms: number, zone: TimeZone, nowMs = Date.now()): string =>
  formatTime(ms, zone, { date: nowMs - ms > 86_400_000, fraction: false }).replace(/:\d\d$/, '');

/** Converts a timestamp or duration in ms to the decimal nanosecond string that the API expects. */
export const toNs = (ms: number): string => `${Math.round(ms)}000000`;
export const toMs = (ns: string): number => Number(BigInt(ns) / nsPerMs);

/**
 * Parses a timestamp from another tool's link into ns since the epoch. Accepts an ISO date, or a number whose unit (s,
 * ms, µs or ns) is inferred from its length. Returns null for anything else.
 */
export function parseTimestampNs(time: string): string | null {
  if (/^\d{17,20}$/.test(time)) return time;
  // These digit counts hold for the years 2001 to 2286.
  if (/^(?:\d{10}|\d{13}|\d{16})$/.test(time)) return time.padEnd(19, '0');
  const ms = /^\d{4}-\d\d-\d\d/.test(time) ? Date.parse(time) : Number.NaN;
  return ms > 0 ? toNs(ms) : null;
}

/** Returns `12.3 MB`. */
export const formatBytes = (bytes: number): string => formatWithUnit(bytes, ['B', 'KB', 'MB', 'GB', 'TB']);

/** Formats a large count, such as tokens: `950`, `12.3 k`, `4.71 M`. */
export const formatCompact = (count: number): string => formatWithUnit(count, ['', 'k', 'M', 'G']).trimEnd();

function formatWithUnit(value: number, unitNames: readonly string[]): string {
  let scaledValue = value;
  let unitIndex = 0;
  while (scaledValue >= 999.5 && unitIndex < unitNames.length - 1) {
    scaledValue /= 1_000;
    unitIndex += 1;
  }
  return `${unitIndex === 0 ? scaledValue : formatThreeDigits(scaledValue)} ${unitNames[unitIndex]}`;
}

export { formatDollars } from '../src/common/format.ts';

/** Formats an axis tick without rounding it to cents, which would give neighboring ticks the same label. */
export function formatAxisDollars(dollars: number): string {
  // Ticks are multiples of a step, and have floating-point error.
  const text = String(Number(dollars.toPrecision(6)));
  return /\.\d$/.test(text) ? `$${text}0` : `$${text}`;
}

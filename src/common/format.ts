/** Formats numbers and durations for display. Shared by the CLI, the MCP server and the web UI. */
import type { Counted } from './http-answers.ts';

/** `12,345` */
export const formatCount = (count: number): string => String(count).replaceAll(/\B(?=(?:\d{3})+$)/g, ',');

/** `1.23 ms`, `4 h 54 min`. The duration is negative when a span ends before it starts. */
export function formatDuration(ns: bigint): string {
  const value = Number(ns);
  if (Math.abs(value) >= 59.95e9) return `${value < 0 ? '-' : ''}${longDuration(Math.round(Math.abs(value) / 1e9))}`;
  const units = [
    [1e9, 's'],
    [1e6, 'ms'],
    [1e3, 'µs'],
  ] as const;
  const [size, unit] = units.find(([least]) => Math.abs(value) >= least) ?? [1, 'ns'];
  const scaled = value / size;
  const digits = unit === 'ns' || Math.abs(scaled) >= 100 ? 0 : Math.abs(scaled) >= 10 ? 1 : 2;
  return `${scaled.toFixed(digits)} ${unit}`;
}

/** `3 min 20 s`, `4 h 54 min`, `2 d 3 h`. For a minute and longer. */
export function longDuration(seconds: number): string {
  if (seconds < 3_600) return twoUnits(seconds, 60, 'min', 's');
  const minutes = Math.round(seconds / 60);
  return minutes < 1_440 ? twoUnits(minutes, 60, 'h', 'min') : twoUnits(Math.round(minutes / 60), 24, 'd', 'h');
}

/** Fewer calls do not say what is usual. */
export const usualCallsMin = 20;

/** How slow a call is for its kind: `slower than 98 % of 4,987 such calls in that hour`. Never too much. */
export function slowerText(shorter: number, calls: number): string {
  const perMille = Math.floor((1_000 * shorter) / Math.max(1, calls));
  const percent = perMille >= 990 ? perMille / 10 : Math.floor(perMille / 10);
  return `slower than ${percent} % of ${formatCount(calls)} such calls in that hour`;
}

function twoUnits(value: number, size: number, large: string, small: string): string {
  const rest = value % size;
  return `${Math.floor(value / size)} ${large}${rest === 0 ? '' : ` ${rest} ${small}`}`;
}

/** How an answer was counted, for people; empty: it has every span once. */
export function countedText(counted: Counted): string {
  if (counted === 'all') return '';
  if ('atLeast' in counted) return `between ${counted.atLeast} and ${counted.atMost} spans`;
  return counted.share === 1 ? '' : `estimated from ${Math.max(0.1, 100 * counted.share).toFixed(1)} % of the spans`;
}

/** `$1,204`, `$3.12`, `$0.0042` */
export function dollarText(dollars: number): string {
  if (dollars >= 99.995) return `$${formatCount(Math.round(dollars))}`;
  // `toFixed` takes no more than 100, and nobody reads them.
  const digits = dollars > 0 ? Math.min(20, Math.max(2, 1 - Math.floor(Math.log10(dollars)))) : 0;
  return `$${dollars.toFixed(digits)}`;
}

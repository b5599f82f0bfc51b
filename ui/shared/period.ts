/**
 * The time period of the statistics views: `last=6h` in the URL, or `from` and `to` in ns. Defaults to the last hour.
 */
import { withParameters, currentLocation, type UiLocation, formatUrl } from '../router.ts';
import type { QueryParameters } from '../api.ts';
import { formatClock, parseTimestampNs, toMs, toNs } from '../format.ts';
import { getNodeUrl } from '../proxy-path.ts';
import { settings } from '../settings.ts';
import { copyToClipboard } from '../shell/clipboard.ts';
import { dayMs, hourMs, minuteMs } from '../../src/common/units.ts';
import { getServerTimeMs } from '../server-clock.ts';

export const periodPresets = {
  '15m': { ms: 15 * minuteMs, label: '15 minutes' },
  '1h': { ms: hourMs, label: 'hour' },
  '6h': { ms: 6 * hourMs, label: '6 hours' },
  '1d': { ms: dayMs, label: 'day' },
  '7d': { ms: 7 * dayMs, label: '7 days' },
} as const;
export type PeriodPreset = keyof typeof periodPresets;
export const defaultPreset: PeriodPreset = '1h';
/** The presets as buttons, labeled as in the query syntax (`last:6h`). */
export const periodOptions = Object.entries(periodPresets).map(([preset, { label }]) => ({
  value: preset as PeriodPreset,
  label: preset,
  title: `Last ${label}`,
}));

const unitMs = { s: 1_000, m: minuteMs, h: hourMs, d: dayMs, w: 7 * dayMs } as const;

/** Parses a duration such as `6h`, `1.5h` or `1h30m`. Returns null if it is invalid. */
export function parseDurationMs(durationText: string): number | null {
  const parts = [...durationText.matchAll(/(\d{1,6}(?:\.\d+)?)([smhdw])/g)];
  if (parts.length === 0 || parts.map(([text]) => text).join('') !== durationText) return null;
  const partsMs = parts.map(([, count, unit]) => Number(count) * unitMs[unit as keyof typeof unitMs]);
  return Math.round(partsMs.reduce((sum, ms) => sum + ms));
}

/**
 * Returns a relative start time, rounded to a whole minute so that counts and trace lists cover the same spans. The
 * node resolves it against its own clock. Periods with hourly steps are rounded to a whole hour
 * (src/query/scan/time-steps.ts).
 */
export function toAlignedRelativeTime(durationText: string): string {
  return `now-${durationText}/${(parseDurationMs(durationText) ?? 0) >= unitMs.d ? 'h' : 'm'}`;
}

export interface ViewPeriod {
  /** The preset, from the `last` URL parameter. Null if the period has an absolute start and end. */
  readonly last: PeriodPreset | null;
  /** Uniquely identifies the period. */
  readonly key: string;
  /** For example, `in the last hour`. */
  readonly label: string;
  readonly durationMs: number;
  /** Null if the period ends now. */
  readonly endMs: number | null;
  /** Returns the `from` and `to` request parameters. */
  readonly getParameters: () => QueryParameters;
}

export function getPeriod({ parameters }: UiLocation): ViewPeriod {
  const { last = defaultPreset } = parameters;
  const [fromNs, endNs] = [parameters['from'], parameters['to']].map((time) => parseTimestampNs(time ?? ''));
  if (typeof fromNs === 'string' && typeof endNs === 'string') {
    const { zone } = settings.value;
    const formatNs = (ns: string): string => formatClock(toMs(ns), zone);
    return {
      last: null,
      key: `${fromNs} ${endNs}`,
      label: `from ${formatNs(fromNs)} to ${formatNs(endNs)}`,
      durationMs: Math.max(1, toMs(endNs) - toMs(fromNs)),
      endMs: toMs(endNs),
      getParameters: () => ({ from: fromNs, to: endNs }),
    };
  }
  const preset = Object.hasOwn(periodPresets, last) ? (last as PeriodPreset) : defaultPreset;
  return {
    last: preset,
    key: preset,
    label: `in the last ${periodPresets[preset].label}`,
    durationMs: periodPresets[preset].ms,
    endMs: null,
    getParameters: () => ({ from: toAlignedRelativeTime(preset) }),
  };
}

/** The part of a period that has data. A new cluster has less history than the period covers. */
export interface EffectivePeriod {
  readonly durationMs: number;
  /** `since 14:20`, `from 14:20 to 15:00`, or the label of the period. */
  readonly label: string;
}

/** If the first span arrives within this fraction of the period, the whole period is considered to have data. */
const negligibleFraction = 1 / 20;
const minPeriodMs = 10_000;

/** Shortens the period to start at the first span, unless the difference is negligible. */
export function getEffectivePeriod(
  { durationMs, label, endMs }: ViewPeriod,
  firstSpanMs: number | null,
  nowMs: number = getServerTimeMs(),
): EffectivePeriod {
  const periodEndMs = endMs ?? nowMs;
  if (firstSpanMs === null || firstSpanMs - (periodEndMs - durationMs) < negligibleFraction * durationMs)
    return { durationMs, label };
  const startLabel = formatClock(firstSpanMs, settings.value.zone, nowMs);
  return {
    durationMs: Math.max(minPeriodMs, periodEndMs - firstSpanMs),
    label:
      endMs === null
        ? `since ${startLabel}`
        : `from ${startLabel} to ${formatClock(endMs, settings.value.zone, nowMs)}`,
  };
}

/** Returns the URL parameters that carry the period over to another view. */
export function getPeriodParameters(): Readonly<Record<string, string>> {
  const { last, from, to } = currentLocation.value.parameters;
  return Object.fromEntries(
    Object.entries({ last, from, to }).filter((entry): entry is [string, string] => entry[1] !== undefined),
  );
}

/** Returns a link to the traces that match `query` in the current period. */
export function buildTracesLink(query: string): string {
  const { last } = getPeriod(currentLocation.value);
  const { from = '', to = '' } = currentLocation.value.parameters;
  const parameters = last === null ? { q: query, from, to } : { q: `${query} last:${last}` };
  return formatUrl({ path: '/ui/', parameters });
}

/** Copies a link with an absolute time range, so that it shows the same data later. */
export function copyPeriodLink(fromMs: number, endMs: number): void {
  const absoluteLocation = withParameters(currentLocation.peek(), { last: null, from: toNs(fromMs), to: toNs(endMs) });
  void copyToClipboard(getNodeUrl() + formatUrl(absoluteLocation), 'link to this view');
}

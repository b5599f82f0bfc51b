/**
 * The time period of the statistics views: `last=6h` or `range=yesterday` in the URL, or `from` and `to` in ns. Defaults to the last hour.
 */
import { withParameters, currentLocation, type ParameterChanges, type UiLocation, formatUrl } from '../router.ts';
import { formatClock, formatInterval, formatTime, parseTimestampNs, type TimeZone, toMs, toNs } from '../format.ts';
import { getNodeUrl } from '../proxy-path.ts';
import { settings } from '../settings.ts';
import { copyToClipboard } from '../shell/clipboard.ts';
import { isRangeName, type RangeName, resolveNamedRange } from '../../src/common/calendar.ts';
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
export const isPreset = (text: string): text is PeriodPreset => Object.hasOwn(periodPresets, text);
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

/** Returns a duration as the node accepts it, in one unit: `1.5h` is `90m`. Returns null if there is no such form. */
export function normalizeDuration(durationText: string): string | null {
  const ms = parseDurationMs(durationText) ?? 0;
  const [unit, length] = Object.entries(unitMs).findLast(([name, size]) => name !== 'w' && ms % size === 0) ?? [];
  return ms === 0 || length === undefined || ms / length >= 1e6 ? null : `${ms / length}${unit}`;
}

/**
 * Returns a relative start time, rounded to a whole minute so that counts and trace lists cover the same spans. The
 * node resolves it against its own clock. Periods with hourly steps are rounded to a whole hour
 * (src/query/time/time-steps.ts).
 */
export function toAlignedRelativeTime(durationText: string): string {
  return `now-${durationText}/${getAlignmentUnit(durationText)}`;
}

const getAlignmentUnit = (durationText: string): 'h' | 'm' =>
  (parseDurationMs(durationText) ?? 0) >= unitMs.d ? 'h' : 'm';

/** Returns the time that `toAlignedRelativeTime` stood for at `nowMs`. */
export function getAlignedStartMs(durationText: string, nowMs: number): number {
  const startMs = Math.max(0, nowMs - (parseDurationMs(durationText) ?? 0));
  return startMs - (startMs % unitMs[getAlignmentUnit(durationText)]);
}

/** For example, `from 2026-12-20 19:00 to 2026-12-21 19:00 (Europe/Berlin)`. A range within today has no dates. */
export function formatRange(fromMs: number, endMs: number, zone: TimeZone, nowMs = getServerTimeMs()): string {
  const [from = '', end = '', now = ''] = [fromMs, endMs, nowMs].map((ms) =>
    formatTime(ms, zone, { date: true }).slice(0, 16),
  );
  const omitDate = (time: string, other: string): string =>
    time.startsWith(other.slice(0, 10)) ? time.slice(11) : time;
  const shortEnd = omitDate(end, from);
  return `from ${shortEnd === end ? from : omitDate(from, now)} to ${shortEnd} (${zone})`;
}

export interface ViewPeriod {
  /** A duration such as `3h`, from the `last` URL parameter. Null if the period has an absolute start and end. */
  readonly last: string | null;
  /** The calendar range, from the `range` URL parameter. */
  readonly name?: RangeName;
  /** Uniquely identifies the period. */
  readonly key: string;
  /** For example, `in the last hour`. */
  readonly label: string;
  readonly durationMs: number;
  /** Null if the period ends now. */
  readonly endMs: number | null;
  /** Returns the `from` and `to` request parameters. */
  readonly getParameters: () => Readonly<Record<string, string>>;
}

export function getPeriod({ parameters }: UiLocation): ViewPeriod {
  const { last = defaultPreset, range = '' } = parameters;
  const [fromNs, endNs] = [parameters['from'], parameters['to']].map((time) => parseTimestampNs(time ?? ''));
  if (typeof fromNs === 'string' && typeof endNs === 'string') {
    return {
      last: null,
      key: `${fromNs} ${endNs}`,
      label: formatRange(toMs(fromNs), toMs(endNs), settings.value.zone),
      durationMs: Math.max(1, toMs(endNs) - toMs(fromNs)),
      endMs: toMs(endNs),
      getParameters: () => ({ from: fromNs, to: endNs }),
    };
  }
  if (isRangeName(range) && !('last' in parameters)) {
    const timeZone = settings.value.zone;
    const { fromMs, toMs: endMs } = resolveNamedRange(range, timeZone, getServerTimeMs());
    const label = `${range.replace('-', ' ')} (${timeZone})`;
    const getParameters = () => ({ from: toNs(fromMs), to: toNs(endMs) });
    return {
      last: null,
      name: range,
      key: `${label} ${fromMs}`,
      label,
      durationMs: endMs - fromMs,
      endMs,
      getParameters,
    };
  }
  const duration = normalizeDuration(last) ?? defaultPreset;
  const durationMs = parseDurationMs(duration) ?? 0;
  return {
    last: duration,
    key: duration,
    label: `in the last ${isPreset(duration) ? periodPresets[duration].label : formatInterval(durationMs)}`,
    durationMs,
    endMs: null,
    getParameters: () => ({ from: toAlignedRelativeTime(duration) }),
  };
}

/** Returns the time parameters of a link, such as `last=soon`, if `getPeriod` cannot use them. Otherwise returns null. */
export function findInvalidPeriod(location: UiLocation): string | null {
  const parameters = pickPeriodParameters(location.parameters);
  const { last = '' } = parameters;
  if (getPeriod(location).last === null || normalizeDuration(last) !== null) return null;
  return formatUrl({ path: '', parameters }).slice(1) || null;
}

/**
 * Returns a result's period label with a leading space, or an empty string if the picker shows that period. They differ
 * if the data starts later, or if the result belongs to the previous request.
 */
export const formatPeriodSuffix = (label: string): string =>
  label === getPeriod(currentLocation.value).label ? '' : ` ${label}`;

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
  const { zone } = settings.value;
  return {
    durationMs: Math.max(minPeriodMs, periodEndMs - firstSpanMs),
    label:
      endMs === null ? `since ${formatClock(firstSpanMs, zone, nowMs)}` : formatRange(firstSpanMs, endMs, zone, nowMs),
  };
}

/** Returns the URL parameters that carry the period over to another view. */
export function pickPeriodParameters({
  last,
  range,
  from,
  to,
}: UiLocation['parameters']): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries({ last, range, from, to }).filter((entry): entry is [string, string] => entry[1] !== undefined),
  );
}

/** Returns a link to the traces that match `query` in the current period. */
export function buildTracesLink(query: string): string {
  const { last, getParameters } = getPeriod(currentLocation.value);
  const parameters = last === null ? { q: query, ...getParameters() } : { q: `${query} last:${last}` };
  return formatUrl({ path: '/ui/', parameters });
}

/** Copies a link with an absolute time range, so that it shows the same data later. */
export function copyPeriodLink(fromMs: number, endMs: number, changes: ParameterChanges = {}): void {
  const absoluteLocation = withParameters(currentLocation.peek(), {
    last: null,
    range: null,
    from: toNs(fromMs),
    to: toNs(endMs),
    ...changes,
  });
  void copyToClipboard(getNodeUrl() + formatUrl(absoluteLocation), 'link to this view');
}

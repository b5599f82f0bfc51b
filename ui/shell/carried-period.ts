/** Carries the time range from one page to the next, also across pages that have none, such as that of a trace. */
import { isRangeName, type RangeName, resolveNamedRange } from '../../src/common/calendar.ts';
import { parseTimestampNs, toMs } from '../format.ts';
import { formatUrl, type UiLocation } from '../router.ts';
import { getServerTimeMs } from '../server-clock.ts';
import { settings } from '../settings.ts';
import { getPeriod, pickPeriodParameters } from '../shared/period.ts';
import { toPeriodParameters } from '../views/explore/explore-link.ts';

export interface PeriodRoute {
  readonly path: string;
  /** How the route's URL holds a time range, if it has one: as a search does, or as in shared/period.ts. */
  readonly period?: 'search' | 'statistics';
}

/** In the form of the statistics views. */
let carried: Readonly<Record<string, string>> = {};

/** The named range that was used last, and since when. A search holds it as bounds, which lose the name. */
let named: { readonly name: RangeName; readonly sinceMs: number } | null = null;

/** Call this before resolving a named range into the bounds of a search. */
export function carryNamedRange(name: RangeName): void {
  if (named?.name !== name) named = { name, sinceMs: getServerTimeMs() };
}

/** Returns the name that the bounds were resolved from, or null. A range in progress ends when it was resolved. */
function findRangeName(from: string | null, to: string | null): RangeName | null {
  const fromNs = parseTimestampNs(from ?? '');
  const endNs = parseTimestampNs(to ?? '');
  if (named === null || fromNs === null || endNs === null) return null;
  const first = resolveNamedRange(named.name, settings.peek().zone, named.sinceMs);
  const current = resolveNamedRange(named.name, settings.peek().zone, getServerTimeMs());
  const isMatch = toMs(fromNs) === current.fromMs && toMs(endNs) >= first.toMs && toMs(endNs) <= current.toMs;
  return isMatch ? named.name : null;
}

/** Call this whenever the location changes. */
export function rememberPeriod({ period }: Pick<PeriodRoute, 'period'>, { parameters }: UiLocation): void {
  if (period === undefined) return;
  const { q = '', from = null, to = null, range = '' } = parameters;
  if (isRangeName(range)) carryNamedRange(range);
  const name = findRangeName(from, to);
  if (period !== 'search') carried = pickPeriodParameters(parameters);
  else carried = name === null ? toPeriodParameters(q, from, to) : { range: name };
}

export function buildRouteLink({ path, period }: PeriodRoute): string {
  if (period === undefined || Object.keys(carried).length === 0) return path;
  const location = { path, parameters: carried };
  if (period !== 'search') return formatUrl(location);
  const { last, getParameters } = getPeriod(location);
  return formatUrl({ path, parameters: last === null ? getParameters() : { q: `last:${last}` } });
}

/** Builds links to Explore. */
import { formatUrl, type ParameterChanges } from '../../router.ts';
import { parseTimestampNs, toMs, toNs } from '../../format.ts';
import { toGroupKey } from '../../search-box/query-syntax.ts';
import { normalizeDuration, periodPresets, parseDurationMs, defaultPreset } from '../../shared/period.ts';
import { parseLastCondition, setLastCondition } from '../traces/search-period.ts';
import type { SearchCriteria } from '../traces/search.ts';
import { getServerTimeMs } from '../../server-clock.ts';

/**
 * Returns a link that groups the searched spans by `groupKey`, which is a built-in field or an attribute key in query
 * syntax. `/ui/groups` opens Explore with the measures for traffic, errors and latency.
 */
export function buildGroupsLink(
  groupKey: string,
  { q, from, to, over, upTo }: SearchCriteria,
  nowMs = getServerTimeMs(),
): string {
  const parameters = {
    q: setLastCondition(q, null),
    by: groupKey,
    ...toPeriodParameters(q, from, to, nowMs),
    over: over ?? '',
    upTo: upTo ?? '',
  };
  const nonEmptyEntries = Object.entries(parameters).filter(([, value]) => value !== '');
  return formatUrl({ path: '/ui/groups', parameters: Object.fromEntries(nonEmptyEntries) });
}

/** Returns the URL changes that apply the query's `last:` condition, if it has one, to a statistics view. */
export const toPeriodChanges = (q: string, nowMs = getServerTimeMs()): ParameterChanges =>
  parseLastCondition(q) === null
    ? {}
    : { last: null, from: null, to: null, ...toPeriodParameters(q, null, null, nowMs) };

/** Returns either `last`, or `from` and `to`. See `getPeriod`. */
export function toPeriodParameters(
  q: string,
  from: string | null,
  to: string | null,
  nowMs = getServerTimeMs(),
): Readonly<Record<string, string>> {
  const last = parseLastCondition(q);
  if (from === null && to === null && (last === null || normalizeDuration(last) !== null))
    return last === null ? {} : { last };
  const durationMs = parseDurationMs(last ?? defaultPreset) ?? periodPresets[defaultPreset].ms;
  const endNs = parseTimestampNs(to ?? '') ?? toNs(nowMs);
  return { from: parseTimestampNs(from ?? '') ?? toNs(toMs(endNs) - durationMs), to: endNs };
}

/** Returns the attribute key of a condition such as `tenant.id=kestrel`, as a group key, or null if it has none. */
export function parseConditionKey(condition: string): string | null {
  const key = /^(?:"(?:[^"\\]|\\.)+"|[^\s"'(){}:=!<>~*-][^\s"'(){}:=!<>~*]*)(?=!?=|[<>])/.exec(condition)?.[0];
  return key === undefined ? null : toGroupKey(key);
}

/** Links to the table of groups. */
import { formatUrl } from '../../router.ts';
import { parseTimestampNs, toMs, toNs } from '../../format.ts';
import { periodPresets, parseLengthMs, defaultPreset } from '../../shared/period.ts';
import { lastOf, withLast } from '../traces/last.ts';
import type { Wanted } from '../traces/search.ts';

/** The same spans by `by`: a field, or an attribute as a query writes it. */
export function groupsLink(by: string, { q, from, to, over, upTo }: Wanted, nowMs = Date.now()): string {
  const all = { q: withLast(q, null), by, ...timeOf(q, from, to, nowMs), over: over ?? '', upTo: upTo ?? '' };
  const given = Object.entries(all).filter(([, value]) => value !== '');
  return formatUrl({ path: '/ui/groups', parameters: Object.fromEntries(given) });
}

/** `last`, or `from` and `to`: see `getPeriod`. */
function timeOf(q: string, from: string | null, to: string | null, nowMs: number): Readonly<Record<string, string>> {
  const last = lastOf(q);
  if (from === null && to === null && (last === null || Object.hasOwn(periodPresets, last)))
    return last === null ? {} : { last };
  const lengthMs = parseLengthMs(last ?? defaultPreset) ?? periodPresets[defaultPreset].ms;
  const end = parseTimestampNs(to ?? '') ?? toNs(nowMs);
  return { from: parseTimestampNs(from ?? '') ?? toNs(toMs(end) - lengthMs), to: end };
}

/** The attribute of a condition such as `tenant.id=kestrel`, as the query writes it; null: it has none. */
export const keyIn = (condition: string): string | null =>
  /^(?:"(?:[^"\\]|\\.)+"|[^\s"'(){}:=!<>~*-][^\s"'(){}:=!<>~*]*)(?=!?=|[<>])/.exec(condition)?.[0] ?? null;

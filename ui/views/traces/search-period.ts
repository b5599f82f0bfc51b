/** The period of a search: either a `last:1h` condition in its query (docs/search.md), or `from` and `to`. */
import { hasAlternatives, splitQuery } from '../../search-box/query-syntax.ts';
import { toNs } from '../../format.ts';
import { toAlignedRelativeTime, defaultPreset, getAlignedStartMs } from '../../shared/period.ts';

/** Returns the value of the query's `last:` condition, such as `1h`, or null if it has none. */
export function parseLastCondition(query: string): string | null {
  const condition = splitQuery(query).find((token) => /^last:\S/.test(token));
  return condition === undefined ? null : condition.slice('last:'.length);
}

/** Replaces the query's `last:` condition, or removes it if `durationText` is null. */
export function setLastCondition(query: string, durationText: string | null): string {
  const tokens = splitQuery(query);
  const isLastCondition = (token: string | undefined): boolean => token?.startsWith('last:') === true;
  // Also remove the whitespace that follows the condition.
  const remainingTokens = tokens.filter(
    (token, index) => !isLastCondition(token) && !(isLastCondition(tokens[index - 1]) && token.trim() === ''),
  );
  return `${remainingTokens.join('').trim()}${durationText === null ? '' : ` last:${durationText}`}`.trim();
}

const hasNoSpanConditions = (query: string): boolean =>
  splitQuery(query).every((token) => /^(?:\s+|last:.*|trace[<>=].*)$/.test(token));

/**
 * Adds `root` to a query without span conditions, so that counting its spans counts traces. `root` can be combined with
 * `last:` and `trace>2s`.
 */
export const ensureSpanCondition = (query: string): string =>
  hasNoSpanConditions(query) ? `root ${query}`.trim() : query;

/** Whether the query counts at most one span per trace, because its first `{...}` group requires the root span. */
export function isRootOnlyQuery(query: string): boolean {
  const [group = ''] = ensureSpanCondition(query).replace(/^\{/, '').split('}');
  return splitQuery(group).includes('root') && !hasAlternatives(group);
}

interface QueryAndPeriod {
  readonly q: string;
  readonly from: string | null;
  readonly to: string | null;
}

/** Matches the durations that the node also accepts in a relative `from` parameter. */
const relativeDurationPattern = /^[1-9]\d{0,5}[smhdw]$/;

/**
 * Converts an exclusive end time to an inclusive one. The `to` of a trace list is inclusive, unlike that of the counts
 * above it.
 */
const toInclusiveEnd = (to: string | null): string | null =>
  to !== null && /^[1-9]\d*$/.test(to) ? String(BigInt(to) - 1n) : to;

/**
 * A condition such as `last:6h` becomes a `from` that is rounded to
 * a whole minute or hour, so that the list and the counts cover the same spans.
 */
function alignPeriod({ q, from, to }: QueryAndPeriod): QueryAndPeriod {
  const durationText = parseLastCondition(q);
  if (durationText === null || !relativeDurationPattern.test(durationText) || from !== null || to !== null)
    return { q, from, to };
  return { q: setLastCondition(q, null), from: toAlignedRelativeTime(durationText), to };
}

/** Without a start, the list covers all stored traces, whereas the chart covers one hour. */
export const hasNoStart = ({ q, from }: QueryAndPeriod): boolean => from === null && parseLastCondition(q) === null;

/** Returns the period as it was at `atMs`, so that it covers the same spans later. */
export function pinPeriod<Period extends QueryAndPeriod>(period: Period, atMs: number): Period {
  const { q, from, to } = period;
  const atNs = toNs(atMs);
  if (to !== null) return /^\d+$/.test(to) && BigInt(to) > BigInt(atNs) ? { ...period, to: atNs } : period;
  const durationText = parseLastCondition(q) ?? '';
  return from === null && relativeDurationPattern.test(durationText)
    ? { ...period, q: setLastCondition(q, null), from: toNs(getAlignedStartMs(durationText, atMs)), to: atNs }
    : { ...period, to: atNs };
}

/** Returns the parameters for a list of the traces in a period. */
export const getListPeriod = (period: QueryAndPeriod): QueryAndPeriod => ({
  ...alignPeriod(period),
  to: toInclusiveEnd(period.to),
});

/** Returns the parameters for the chart, which defaults to the last hour. */
export function getChartPeriod(parameters: QueryAndPeriod): QueryAndPeriod {
  const isUnbounded = hasNoStart(parameters) && parameters.to === null;
  return isUnbounded ? { ...parameters, from: toAlignedRelativeTime(defaultPreset) } : alignPeriod(parameters);
}

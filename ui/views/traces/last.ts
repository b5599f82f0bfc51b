/** The time of a search: the condition `last:1h` of its query (docs/search.md), which the buttons write, or `from` and `to`. */
import { toAlignedRelativeTime, defaultPreset } from '../../shared/period.ts';

/** What is in quotes, in a pattern, or is a word. */
const words = /"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^\s"']+|\s+/g;

/** The length of time that the query names, for example `1h`; null: it names none. */
export function lastOf(query: string): string | null {
  const found = (query.match(words) ?? []).find((word) => /^last:\S/.test(word));
  return found === undefined ? null : found.slice('last:'.length);
}

/** The query with another length of time, or with none. */
export function withLast(query: string, last: string | null): string {
  const all = query.match(words) ?? [];
  const isLast = (word: string | undefined): boolean => word?.startsWith('last:') === true;
  // The space after it goes, too.
  const rest = all.filter((word, index) => !isLast(word) && !(isLast(all[index - 1]) && word.trim() === ''));
  return `${rest.join('').trim()}${last === null ? '' : ` last:${last}`}`.trim();
}

/** Whether a query says nothing about spans. */
const isEmpty = (query: string): boolean =>
  (query.match(words) ?? []).every((word) => /^(?:\s+|last:.*|trace[<>=].*)$/.test(word));

/**
 * A query whose spans can be counted: one that says nothing about spans is about the roots, and so counts traces. `root` can
 * stand beside `last:` and `trace>2s`.
 */
export const withSpans = (query: string): string => (isEmpty(query) ? `root ${query}`.trim() : query);

/** Whether each of the spans that a query counts is in another trace, because its first group wants the root. */
export function isAboutTraces(query: string): boolean {
  const [group = ''] = withSpans(query).replace(/^\{/, '').split('}');
  const all: readonly string[] = group.match(words) ?? [];
  return all.includes('root') && !all.includes('or');
}

/** The parameters of a request that say what is searched for, and in which time. */
interface Asked {
  readonly q: string;
  readonly from: string | null;
  readonly to: string | null;
}

/** Lengths that a node takes in `from`, too. */
const plainLength = /^[1-9]\d{0,5}[smhdw]$/;

/** Where a chart ends, the next one begins. A node would count what starts there in both. */
const justBefore = (to: string | null): string | null =>
  to !== null && /^[1-9]\d*$/.test(to) ? String(BigInt(to) - 1n) : to;

/** Of the list. `last:6h` begins with a whole minute: see `toAlignedRelativeTime`. */
export function listTime({ q, from, to }: Asked): Asked {
  const last = lastOf(q);
  if (last === null || !plainLength.test(last) || from !== null || to !== null) return { q, from, to: justBefore(to) };
  return { q: withLast(q, null), from: toAlignedRelativeTime(last), to };
}

/** Of the chart above it. Without a time, it shows the last hour. */
export function chartTime(asked: Asked): Asked {
  const { q, from, to } = asked;
  const isAnyTime = from === null && to === null && lastOf(q) === null;
  return isAnyTime ? { ...asked, from: toAlignedRelativeTime(defaultPreset) } : listTime(asked);
}

/** The query and the time range of a search, from the parameters that searches, conversations and deletions share. */
import { isTraceIdLookup } from '../../query/language/trace-id-conditions.ts';
import { narrowQuery, buildDurationCondition } from '../../query/language/query-rewrites.ts';
import type { Query } from '../../query/language/query.ts';
import type { SearchPageRequest } from '../../service/searches.ts';
import { resolveRange } from './time-range.ts';
import { maxTimestampNs } from '../../query/time/time-range.ts';

interface SearchParameters {
  readonly q: Query;
  /** `over` (exclusive) and `upTo` (inclusive) bound the span duration. They and the time range are in nanoseconds. */
  readonly over?: bigint | null;
  readonly upTo?: bigint | null;
  readonly from: bigint | null;
  readonly to: bigint | null;
}

/** Throws `bad-request`. */
export function resolveSearchScope(
  { q, over: exclusiveMinNs = null, upTo: inclusiveMaxNs = null, to: toNs, from: fromNs }: SearchParameters,
  nowMs: number,
): Pick<SearchPageRequest, 'query' | 'time'> {
  const durationCondition = buildDurationCondition({ exclusiveMinNs, inclusiveMaxNs });
  const query = durationCondition === null ? q : { ...q, traces: narrowQuery(q.traces, durationCondition) };
  // There is no default upper bound, so that spans from a clock that is ahead are found too.
  const range = resolveRange({ from: fromNs ?? 0n, to: toNs ?? maxTimestampNs }, nowMs, query.lastMs);
  // A query for specific trace IDs finds them regardless of their age.
  return { query, time: isTraceIdLookup(query.traces) ? { fromNs: 0n, toNs: maxTimestampNs } : range };
}

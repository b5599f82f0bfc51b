/** The longest or the oldest traces of a time. They are one page, because all others have to be known before the first. */
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { findLongestTraces, type OrderedTraces } from '../../query/search/longest-traces.ts';
import { findOldestTraces } from '../../query/search/oldest-traces.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';
import type { SearchRequest } from '../../service/searches.ts';
import type { TraceReads } from '../../service/trace-store.ts';

export async function orderedTraces(
  order: 'longest' | 'oldest',
  { query: { traces }, time, limit, visit }: SearchRequest,
  { searches, statistics }: TraceReads,
  asked: Consistency | null,
): Promise<OrderedTraces & Freshness> {
  const wanted = { traces, time, limit };
  const ms = { fromMs: Number(time.fromNs / nsPerMs), toMs: Number(time.toNs / nsPerMs) + 1 };
  const durations = order === 'oldest' ? null : (await statistics.usual(asked, ms, traces)).answer.all;
  return searches.within(limits.searchStreamMs, asked, (options) => {
    // They look into parts of the time, and what matches does so in all of it.
    const all: typeof options =
      visit === undefined ? options : { ...options, visit: (id, spans, rankNs) => visit(id, spans, rankNs, time) };
    return durations === null ? findOldestTraces(wanted, all) : findLongestTraces(wanted, durations, all);
  });
}

/** Reports that a search timed out before it covered the whole time range. */
import { QuorateError } from '../../common/errors.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import type { SearchProgress } from '../../query/traceql/find-traces.ts';
import { type HeaderSink, markNotSearched } from '../query/gap-responses.ts';

export const createSearchTimeoutError = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'search timed out before finding a match: narrow the time range, or specify a service',
  );

const totalJobs = 100;

/** Reports partial progress in the response headers, and returns it as Tempo's job counts. */
export function reportSearchProgress(
  reply: HeaderSink,
  { searchedToNs }: SearchProgress,
  { fromNs, toNs }: TimeRangeNs,
): object {
  if (searchedToNs === null) return {};
  markNotSearched(reply, 'time');
  void reply.headers({ 'quorate-searched-to': String(searchedToNs) });
  const fraction = Number(toNs - searchedToNs) / Number(toNs - fromNs);
  return { completedJobs: Math.max(0, Math.min(totalJobs - 1, Math.floor(totalJobs * fraction))), totalJobs };
}

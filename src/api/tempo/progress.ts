/** What an answer says if the time was up before everything was searched. */
import type { FastifyReply } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { SearchProgress } from '../../query/traceql/find-traces.ts';

export const noneInTime = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'nothing was found in the time that a search may take, and not everything was searched: ask for a shorter time, or name a service',
  );

const jobs = 100;

/** Says how far the answer goes, in the only fields that Grafana has for it, and in headers. */
export function progressBody(
  reply: FastifyReply,
  { searchedToNs }: SearchProgress,
  { fromNs, toNs }: TimeRangeNs,
): object {
  if (searchedToNs === null) return {};
  void reply.headers({ 'quorate-partial': 'time', 'quorate-searched-to': String(searchedToNs) });
  const share = Number(toNs - searchedToNs) / Number(toNs - fromNs);
  return { completedJobs: Math.max(0, Math.min(jobs - 1, Math.floor(jobs * share))), totalJobs: jobs };
}

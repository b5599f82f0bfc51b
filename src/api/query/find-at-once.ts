/** Searches for clients whose protocol has no pages: the whole answer is one. */
import type { FastifyReply } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { NodeId } from '../../raft/types.ts';
import { type RankedSummary, search, type SearchOptions, type SearchRequest } from '../../query/search/search.ts';
import type { Freshness } from '../../service/consistency.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { freshnessHeaders } from './freshness.ts';
import { markPartial } from './partial-list.ts';

export interface FoundAtOnce extends Freshness {
  /** In order: the newest first. */
  readonly traces: readonly RankedSummary[];
  /** The search took too long, so there can be more traces. */
  readonly isCut: boolean;
}

/** `visit`: see `SearchOptions`. Rejects with `unavailable` if the time was up before anything was found. */
export async function findAtOnce(
  searches: Pick<TraceReads['searches'], 'within'>,
  { limit, ...wanted }: Omit<SearchRequest, 'after'>,
  visit: NonNullable<SearchOptions['visit']>,
): Promise<FoundAtOnce> {
  const found = await searches.within(limits.searchStreamMs, null, async (means) => {
    const request = { ...wanted, limit: Math.min(limit, limits.searchResultsMax), after: null };
    const results = search(request, { ...means, visit });
    const traces: RankedSummary[] = [];
    for (;;) {
      const step = await results.next();
      if (step.done === true) return { traces, isCut: step.value.isCut };
      traces.push(step.value);
    }
  });
  if (found.isCut && found.traces.length === 0)
    throw new QuorateError(
      'unavailable',
      'the search took too long and has found nothing so far: choose a shorter time, a service or an operation',
    );
  return found;
}

/** Says in the headers how fresh the answer is, and whether there can be more traces. */
export function describeFound(reply: FastifyReply, node: NodeId, found: FoundAtOnce): void {
  void reply.headers(freshnessHeaders(node, found));
  if (found.isCut) markPartial(reply, 'search');
}

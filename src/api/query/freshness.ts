/** The response headers that report how fresh the result of a read is. */
import { isPermanentGap } from '../../common/gaps.ts';
import type { NodeId } from '../../raft/types.ts';
import type { Freshness } from '../../service/views/consistency.ts';
import type { TraceReadApi, TraceReadResult } from '../../service/trace-store.ts';
import { type HeaderSink, markGaps } from './gap-responses.ts';

/**
 * Returns a header with the number of spans that may be counted twice because their export was resent. It is used by
 * responses that have no `counted` field.
 */
export const buildResentSpansHeader = (spanCount: number): Record<string, string> =>
  spanCount === 0 ? {} : { 'quorate-repeated': String(spanCount) };

/** Reports which node served a read, how current the result is, and its gaps. */
export function setReadHeaders(
  reply: HeaderSink,
  nodeId: NodeId,
  { mode, consistency, applied, gaps }: Freshness,
): void {
  void reply.headers({
    'quorate-node': nodeId,
    'quorate-mode': mode,
    'quorate-consistency': consistency,
    'quorate-applied-index': String(applied),
  });
  markGaps(reply, gaps);
}

/** Like `setReadHeaders`. A fully expired trace is indistinguishable from one that never existed. */
export function setLookupHeaders(reply: HeaderSink, nodeId: NodeId, page: TraceReadResult): void {
  setReadHeaders(
    reply,
    nodeId,
    page.trace === null ? { ...page, gaps: page.gaps.filter((gap) => !isPermanentGap(gap)) } : page,
  );
}

/** Wraps `reads` so that each lookup is reported in the headers, even if it leads to "not found". */
export const withLookupHeaders = (
  reply: HeaderSink,
  nodeId: NodeId,
  reads: TraceReadApi,
): Pick<TraceReadApi, 'read' | 'executor'> => ({
  executor: reads.executor,
  read: async (...request) => {
    const page = await reads.read(...request);
    setLookupHeaders(reply, nodeId, page);
    return page;
  },
});

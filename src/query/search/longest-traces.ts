/**
 * Finds the traces with the longest matching spans.
 *
 * A node ranks the duration column, and reads the traces in that order until no other one can be longer. A gateway has no
 * columns, so it searches for the spans above a threshold, which comes from the duration histograms of its cells.
 */
import { type DurationHistogram, findTailThresholdNs } from '../../common/duration-histogram.ts';
import type { Gap } from '../../common/gaps.ts';
import { scanMatchingSpans } from '../join/scan-matching-spans.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions, narrowQuery } from '../language/query-rewrites.ts';
import { listRecordWindows } from '../records/record-windows.ts';
import { scanSpans } from '../scan/span-scan.ts';
import type { ColumnSink, SpanSink } from '../scan/span-sink.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import {
  DurationRanking,
  type LongestSpanParams,
  longestSpansTask,
  type SpanNumbers,
} from '../tasks/span-number-task.ts';
import { findScoredTraces } from './scored-traces.ts';
import type { RankedSummary, SearchOptions, SearchRequest } from './search.ts';
import { withoutRelativeTests } from '../language/relatives.ts';

export interface OrderedTraces {
  /** Ordered longest first, or oldest first. */
  readonly traces: readonly RankedSummary[];
  /** Whether the deadline passed before the result was certain. */
  readonly isTruncated: boolean;
  /** Reports partly expired traces that a join could not decide. */
  readonly gaps?: readonly Gap[];
}

type OrderRequest = Pick<SearchRequest, 'traces' | 'time' | 'limit'>;

/** If too few of the long spans match the query, the next round takes this many times more. */
const growthFactor = 8;

/** Leaves time to read the longest traces that a scan has found before its timeout. */
const scanTimeShare = 0.75;

const getDurationNs = (span: { readonly durationNs: number }): number => span.durationNs;

/** `options` must be the view of a node. */
export async function findLongestTraces(request: OrderRequest, options: SearchOptions): Promise<OrderedTraces> {
  const { traces, time, limit } = request;
  const isSimple = hasOnlySpanConditions(traces);
  const readIds = new Set<string>();
  const found: { readonly trace: RankedSummary; readonly durationNs: number }[] = [];
  // A batch is small, and must be read even if the scan has used all the time.
  const batchOptions = { ...options, deadlineMs: Infinity };
  const isCertain = (unreadNs: number): boolean => (found[limit - 1]?.durationNs ?? -Infinity) >= unreadNs;
  for (let traceCount = (isSimple ? 2 : growthFactor) * limit; ; traceCount *= growthFactor) {
    // A join costs more than reading a few traces, so it waits until those have been rejected.
    const isJoined = !isSimple && readIds.size > 0;
    const nowMs = options.clock.monotonicMs();
    const deadlineMs = nowMs + scanTimeShare * (options.deadlineMs - nowMs);
    const ranking = await rankTraces(request, traceCount, isJoined, { ...options, deadlineMs });
    const { gaps } = ranking;
    const finish = (isTruncated: boolean): OrderedTraces => ({
      traces: found.slice(0, limit).map(({ trace }) => trace),
      isTruncated: isTruncated || ranking.isTruncated,
      gaps,
    });
    const isLate = (): boolean => options.clock.monotonicMs() >= options.deadlineMs;
    const unread = ranking.traces.filter(([id]) => !readIds.has(id));
    for (let start = 0; start < unread.length; start += limit) {
      if (isCertain(unread[start]?.[1] ?? 0)) return finish(false);
      if (start > 0 && isLate()) return finish(true);
      const candidates = unread.slice(start, start + limit).map(([id]) => id);
      for (const id of candidates) readIds.add(id);
      const batch = await findScoredTraces({ traces, time, limit: Infinity, candidates }, getDurationNs, batchOptions);
      for (const trace of batch.traces) found.push({ trace, durationNs: batch.getScore(trace) });
      found.sort((a, b) => b.durationNs - a.durationNs || Number(b.trace.rankNs - a.trace.rankNs));
    }
    const isLastRound = ranking.traces.length < traceCount;
    if (ranking.isTruncated || isCertain(isLastRound ? 0 : (ranking.traces.at(-1)?.[1] ?? 0))) return finish(false);
    if (isLastRound && listRecordWindows(options, time).length === 0) return finish(false);
    if (isLate()) return finish(true);
    if (!isLastRound) continue;
    // Log records can match through a placeholder for their missing span, which only a search finds.
    const rest = await findScoredTraces({ traces, time, limit }, getDurationNs, options);
    for (const trace of rest.traces)
      if (!found.some((other) => other.trace.traceId === trace.traceId)) found.push({ trace, durationNs: 0 });
    return finish(rest.isTruncated);
  }
}

/** Ranks the traces by their longest span that meets the primary span condition. They need not match the query. */
async function rankTraces({ traces, time }: OrderRequest, traceCount: number, isJoined: boolean, view: SearchOptions) {
  const ranking = new DurationRanking(traceCount);
  const columns: ColumnSink<LongestSpanParams, SpanNumbers> = {
    task: longestSpansTask,
    params: { grid: toSingleStepGrid(time), traceCount },
    merge: ({ output }) => ranking.add(output),
  };
  const sink: SpanSink = {
    columns,
    addSpan: (_, bytes, { traceIdOffset, durationNs }) => ranking.addSpan(bytes, traceIdOffset, durationNs),
  };
  const { searchedToNs, gaps } = isJoined
    ? await scanMatchingSpans({ traces, time, keepsVersions: true }, view, sink)
    : {
        ...(await scanSpans({ condition: withoutRelativeTests(getPrimarySpanCondition(traces)), time }, view, sink)),
        gaps: [],
      };
  return { traces: ranking.list(), isTruncated: searchedToNs !== null, gaps };
}

/** `durations` is the histogram of all spans that can match. */
export async function findLongestRemoteTraces(
  { traces, time, limit }: OrderRequest,
  durations: DurationHistogram,
  options: SearchOptions,
): Promise<OrderedTraces> {
  for (let tailSpanCount = limit; ; tailSpanCount *= growthFactor) {
    const thresholdNs = findTailThresholdNs(durations, tailSpanCount);
    const longSpanQuery =
      thresholdNs === 0 ? traces : narrowQuery(traces, { kind: 'duration', operator: '>', ns: BigInt(thresholdNs) });
    const result = await findScoredTraces({ traces: longSpanQuery, time, limit: Infinity }, getDurationNs, options);
    if (result.isTruncated || thresholdNs === 0 || result.traces.length >= limit)
      return { isTruncated: result.isTruncated, traces: result.traces.slice(0, limit) };
  }
}

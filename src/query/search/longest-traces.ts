/**
 * Finds the traces with the longest matching spans.
 *
 * A node ranks the duration column, and reads the traces in that order until no other one can be longer. A gateway has no
 * columns, so it searches for the spans above a threshold, which comes from the duration histograms of its cells.
 */
import { type DurationHistogram, findTailThresholdNs } from '../../common/duration-histogram.ts';
import { scanMatchingSpans } from '../join/scan-matching-spans.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions, narrowQuery } from '../language/query-rewrites.ts';
import { listRecordWindows } from '../records/record-windows.ts';
import { scanSpans } from '../scan/span-scan.ts';
import type { ColumnSink, SpanSink } from '../scan/span-sink.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { allTime } from '../time/time-range.ts';
import {
  DurationRanking,
  type LongestSpanParams,
  longestSpansTask,
  type SpanNumbers,
} from '../tasks/span-number-task.ts';
import {
  comparePositions,
  findScoredTraces,
  isAfterPosition,
  type OrderedTraces,
  type OrderRequest,
  type ScoredSummary,
  type ScorePosition,
  type Scoring,
} from './scored-traces.ts';
import type { SearchOptions } from './search.ts';
import { testsRelatives, withoutRelativeTests } from '../language/relatives.ts';

/** If too few of the long spans match the query, the next round takes this many times more. */
const growthFactor = 8;

/** Leaves time to read the longest traces that a scan has found before its timeout. */
const scanTimeShare = 0.75;

/** The duration column has no placeholders. Traces that match only through one get a negative score, newest first. */
const byDuration: Scoring = {
  scoreSpan: ({ durationNs }, isPlaceholder) => (isPlaceholder ? null : BigInt(durationNs)),
  scoreRank: (rankNs) => rankNs - allTime.toNs - 1n,
};

/** The earliest position that a trace of the ranking can have. */
const toPosition = ([id, durationNs]: readonly [string, number]): ScorePosition => ({
  score: BigInt(durationNs),
  traceId: Buffer.from(id, 'latin1').toString('hex'),
});

/** `options` must be the view of a node. */
export async function findLongestTraces(request: OrderRequest, options: SearchOptions): Promise<OrderedTraces> {
  const { traces, time, limit, after } = request;
  const isSimple = hasOnlySpanConditions(traces);
  const readIds = new Set<string>();
  const found: ScoredSummary[] = [];
  // A batch is small, and must be read even if the scan has used all the time.
  const batchOptions = { ...options, deadlineMs: Infinity };
  const isCertain = (unread: ScorePosition): boolean => {
    const last = found[limit - 1];
    return last !== undefined && comparePositions(last, unread) <= 0;
  };
  // Only a test of relatives makes the ranking overestimate a duration. Otherwise earlier pages need not be read again.
  const minUnreadPosition = testsRelatives(traces) ? undefined : after;
  for (let traceCount = (isSimple ? 2 : growthFactor) * limit; ; traceCount *= growthFactor) {
    // A join costs more than reading a few traces, so it waits until those have been rejected.
    const isJoined = !isSimple && readIds.size > 0;
    const nowMs = options.clock.monotonicMs();
    const deadlineMs = nowMs + scanTimeShare * (options.deadlineMs - nowMs);
    const ranking = await rankTraces(request, traceCount, isJoined, { ...options, deadlineMs });
    const { gaps } = ranking;
    const finish = (isTruncated: boolean): OrderedTraces => ({
      traces: found.slice(0, limit),
      isTruncated: isTruncated || ranking.isTruncated,
      gaps,
    });
    const isLate = (): boolean => options.clock.monotonicMs() >= options.deadlineMs;
    const unread = ranking.traces.filter(
      (entry) => !readIds.has(entry[0]) && isAfterPosition(toPosition(entry), minUnreadPosition),
    );
    for (let start = 0; start < unread.length; start += limit) {
      if (isCertain(toPosition(unread[start] as [string, number]))) return finish(false);
      if (start > 0 && isLate()) return finish(true);
      const candidates = unread.slice(start, start + limit).map(([id]) => id);
      for (const id of candidates) readIds.add(id);
      const batch = await findScoredTraces({ ...request, limit: Infinity, candidates }, byDuration, batchOptions);
      found.push(...batch.traces);
      found.sort(comparePositions);
    }
    const isLastRound = ranking.traces.length < traceCount;
    const unranked = isLastRound ? { score: -1n, traceId: '' } : toPosition(ranking.traces.at(-1) as [string, number]);
    if (ranking.isTruncated || isCertain(unranked)) return finish(false);
    if (isLastRound && listRecordWindows(options, time).length === 0) return finish(false);
    if (isLate()) return finish(true);
    if (!isLastRound) continue;
    // Log records can match through a placeholder for their missing span, which only a search finds.
    const rest = await findScoredTraces({ ...request, limit: limit + found.length }, byDuration, options);
    for (const trace of rest.traces) if (!found.some(({ traceId }) => traceId === trace.traceId)) found.push(trace);
    found.sort(comparePositions);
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
  { traces, time, limit, after }: OrderRequest,
  durations: DurationHistogram,
  options: SearchOptions,
): Promise<OrderedTraces> {
  for (let tailSpanCount = limit; ; tailSpanCount *= growthFactor) {
    const thresholdNs = findTailThresholdNs(durations, tailSpanCount);
    const longSpanQuery =
      thresholdNs === 0 ? traces : narrowQuery(traces, { kind: 'duration', operator: '>', ns: BigInt(thresholdNs) });
    const result = await findScoredTraces({ traces: longSpanQuery, time, limit: Infinity, after }, byDuration, options);
    if (result.isTruncated || thresholdNs === 0 || (result.traces[limit - 1]?.score ?? 0n) > thresholdNs)
      return { isTruncated: result.isTruncated, traces: result.traces.slice(0, limit) };
  }
}

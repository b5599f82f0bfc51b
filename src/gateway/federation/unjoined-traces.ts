/**
 * Finds the traces that the cells may miscount in an aggregation, because each joins a span only to the log records
 * that it stores itself (rule GW5 in docs/protocol.md).
 */
import { QuorateError } from '../../common/errors.ts';
import type { Gap } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import type { HistogramResult } from '../../query/statistics/span-histogram.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';
import { hasAttribute, toRecordCondition } from '../../query/language/record-condition.ts';
import { type TimeRangeNs, toRecordTimeRange } from '../../query/time/time-range.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import { fetchFromSources } from './cell-archives.ts';
import { formatCondition, isExpressible, toQueryLanguageCondition } from './cell-conditions.ts';
import { canDuplicatesChangeMatches } from './duplicate-spans.ts';
import { CellFanOut, type FanOutOptions, formatRangeParameters, isBadRequest, parseJsonBody } from './fan-out.ts';
import { selectPlaceholderSpans } from './split-records.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';

export interface CountedSpans {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
  /** Selects the records with attributes that are measured or grouped by. */
  readonly visitedRecords?: SpanCondition | undefined;
  readonly includesArchive?: boolean;
}

export type SearchPage = Pick<ApiResponse<'searchTraces'>, 'traces' | 'next'>;

/** The IDs must fit in a query. */
export const idsPerSearch = 150;

const allOf = (...operands: SpanCondition[]): SpanCondition => ({ kind: 'and', operands });

/** Returns when a search for split traces gives up. A long query searches until only the time for one more page is left. */
export function computeSplitSearchDeadlineMs({ clock, cellQueries }: FanOutOptions): number {
  const longDeadlineMs = (cellQueries?.query.deadlineMs ?? -Infinity) - limits.searchStreamMs;
  return Math.max(clock.monotonicMs() + limits.searchStreamMs, longDeadlineMs);
}

/** Adds the gap `split-records` to the result of an aggregation, unless the cells can join all relevant records. */
export async function withSplitRecordGaps<Result extends Freshness>(
  options: FanOutOptions,
  consistency: Consistency | null,
  spans: CountedSpans,
  aggregation: Promise<Result>,
): Promise<Result> {
  const [result, traceIds] = await Promise.all([aggregation, findUnjoinedTraces(options, consistency, spans, 0)]);
  return traceIds === null ? { ...result, gaps: [...result.gaps, { kind: 'split-records' } satisfies Gap] } : result;
}

/**
 * Returns the traces that have a relevant record in one cell, and may have its span in another. Returns null if there
 * are more than `maxTraces`, or if the search cannot be completed.
 */
export async function findUnjoinedTraces(
  options: FanOutOptions,
  consistency: Consistency | null,
  { condition, time, visitedRecords, includesArchive = false }: CountedSpans,
  maxTraces: number,
): Promise<string[] | null> {
  const inputs = visitedRecords === undefined ? condition : allOf(condition, visitedRecords);
  const recordCondition = toRecordCondition(inputs, { includesNegated: true });
  if (recordCondition === null || options.cells().length < 2 || time.fromNs >= time.toNs) return [];
  const records = toQueryLanguageCondition(recordCondition);
  // A fan-out of its own, because expiry in the wider range of the records is not a gap of the aggregation.
  const fanOut = new CellFanOut(options, consistency);
  const deadlineMs = computeSplitSearchDeadlineMs(options);
  const traceIds = new Set<string>();
  let isComplete = true;

  async function* search(
    cell: string,
    spans: SpanCondition,
    range: TimeRangeNs,
  ): AsyncGenerator<SearchPage['traces'], void, void> {
    const parameters = { q: formatCondition(spans), ...formatRangeParameters(range), limit: idsPerSearch };
    let after: string | null = null;
    do {
      isComplete &&= traceIds.size <= maxTraces && options.clock.monotonicMs() < deadlineMs;
      const response = isComplete
        ? await fetchFromSources(fanOut, cell, '/api/v1/traces', { ...parameters, after }, includesArchive)
        : null;
      if (response === null) return;
      const page = parseJsonBody(response) as SearchPage;
      if (page.traces.length > 0) yield page.traces;
      after = page.next;
    } while (after !== null);
  }

  async function collect(cell: string, spans: SpanCondition, range: TimeRangeNs): Promise<void> {
    for await (const candidates of search(cell, spans, range)) {
      const operands = candidates.map(({ traceId: id }): SpanCondition => ({ kind: 'trace-id', id }));
      for (const otherCell of fanOut.cellNames.filter((name) => name !== cell))
        for await (const traces of search(otherCell, { kind: 'or', operands }, time))
          // A search by trace ID ignores the time range.
          for (const { traceId, startNs, durationNs } of traces)
            if (BigInt(startNs) <= time.toNs && BigInt(startNs) + BigInt(durationNs) >= time.fromNs)
              traceIds.add(traceId);
    }
  }

  async function mayHaveCopies(cell: string, spans: SpanCondition): Promise<boolean> {
    // A histogram covers only the log.
    if (includesArchive) return true;
    const parameters = { q: formatCondition(spans), ...formatRangeParameters({ ...time, toNs: time.toNs + 1n }) };
    const response = await fanOut.fetchFromCell(cell, '/api/v1/traces/histogram', parameters);
    if (response === null) return false;
    const { counted, searchedTo } = parseJsonBody(response) as HistogramResult;
    return counted !== 'all' || searchedTo !== null;
  }

  async function checkCell(cell: string): Promise<void> {
    await collect(cell, selectPlaceholderSpans(records), toRecordTimeRange(time));
    // A TraceQL predicate can hide any number of tests.
    if (!canDuplicatesChangeMatches(inputs) && isExpressible(condition)) return;
    // A record that is joined to a copy of its span has no placeholder, but is an event. The first count needs no scan.
    const copies = allOf(records, hasAttribute('event.name'));
    if (isComplete && (await mayHaveCopies(cell, everySpan)) && (await mayHaveCopies(cell, copies)))
      await collect(cell, copies, time);
  }

  try {
    await Promise.all(fanOut.cellNames.map(checkCell));
  } catch (error) {
    isComplete = false;
    // The derived condition can exceed the limits of a query, and a trace those of a join with its records.
    if (!isBadRequest(error) && !(error instanceof QuorateError && error.code === 'too-large')) throw error;
  } finally {
    fanOut.release();
  }
  return isComplete && traceIds.size <= maxTraces ? [...traceIds] : null;
}

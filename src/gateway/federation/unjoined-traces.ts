/**
 * Finds the traces that the cells may miscount in an aggregation, because each joins a span only to the log records
 * that it stores itself (rule GW5 in docs/protocol.md).
 */
import type { Gap } from '../../common/gaps.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';
import { hasAttribute, toRecordCondition } from '../../query/language/record-condition.ts';
import { type TimeRangeNs, toRecordTimeRange } from '../../query/time/time-range.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import { isExpressible, toQueryLanguageCondition } from './cell-conditions.ts';
import { canDuplicatesChangeMatches } from './duplicate-spans.ts';
import type { FanOutOptions } from './fan-out.ts';
import { selectPlaceholderSpans } from './split-records.ts';
import { SplitTraceSearch } from './split-trace-search.ts';

export interface CountedSpans {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
  /** Selects the records with attributes that are measured or grouped by. */
  readonly visitedRecords?: SpanCondition | undefined;
  readonly includesArchive?: boolean;
}

const allOf = (...operands: SpanCondition[]): SpanCondition => ({ kind: 'and', operands });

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
  const search = new SplitTraceSearch(options, consistency, { time, maxTraces, includesArchive });

  async function checkCell(cell: string): Promise<void> {
    await search.collect(cell, selectPlaceholderSpans(records), toRecordTimeRange(time));
    // A TraceQL predicate can hide any number of tests.
    if (!canDuplicatesChangeMatches(inputs) && isExpressible(condition)) return;
    // A record that is joined to a copy of its span has no placeholder, but is an event. The first count needs no scan.
    const copies = allOf(records, hasAttribute('event.name'));
    if (
      search.isComplete &&
      (await search.mayHaveCopies(cell, everySpan)) &&
      (await search.mayHaveCopies(cell, copies))
    )
      await search.collect(cell, copies, time);
  }

  return search.run(checkCell);
}

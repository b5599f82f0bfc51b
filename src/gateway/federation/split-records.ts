/**
 * Handles log records that are stored in a different cell than their span. The cell that has such a record attaches it
 * to a placeholder span, so an ordinary query finds its trace.
 */
import type { FileFault } from '../../common/archive-faults.ts';
import { listFaults } from '../../common/gaps.ts';
import { placeholderKey } from '../../otlp/logs/placeholder.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Executor } from '../../platform/executor.ts';
import { assertRecordsJoined } from '../../query/records/joined-records.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { hasAttribute } from '../../query/language/record-condition.ts';
import { extractFromMessages } from '../../query/spans/trace-spans.ts';
import { TraceTallies } from '../../query/search/trace-tallies.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { Visibility } from '../../query/visibility.ts';
import { canMissingDataPreventMatch } from '../../service/partial-match.ts';
import { SupersededMatchFilter } from '../../service/deletion/superseded-matches.ts';
import { CellFanOut, type FanOutOptions } from './fan-out.ts';
import { readAllPages } from './trace-pages.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';

const traceConcurrency = 16;
const spansPerYield = 32;

/** Returns a condition that matches the placeholders with at least one log record that meets `records`. */
export const selectPlaceholderSpans = (records: SpanCondition): SpanCondition => ({
  kind: 'and',
  operands: [hasAttribute(placeholderKey), records],
});

export interface JoinedResult {
  readonly isMatch: boolean;
  readonly spans: number;
  /** The number of spans that meet the query's primary span condition. */
  readonly matching: number;
  /** Set if the trace is no match, because it matches only by the outcome of a superseded version. */
  readonly isUndecided?: true;
  /** The unreadable files that prevented the evaluation, if any. */
  readonly skippedFiles?: readonly FileFault[];
}

interface TraceSelection {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** Receives the joined spans of each trace that does not match. */
  readonly visitMismatch?: (traceId: string, spans: readonly SpanSlice[]) => Iterable<void, unknown>;
}

/**
 * Reads traces from all cells, and evaluates a query on each. A trace does not match if an archive file that may have
 * part of it is unreadable.
 */
export async function evaluateJoinedTraces(
  traceIds: readonly string[],
  selection: TraceSelection,
  options: FanOutOptions & { readonly executor: Pick<Executor, 'run'> },
): Promise<ReadonlyMap<string, JoinedResult>> {
  const results = new Map<string, JoinedResult>();
  const evaluateTrace = (traceId: string): Promise<void> =>
    CellFanOut.run(options, null, async (fanOut) => {
      const id = Buffer.from(traceId, 'hex');
      const { slices, gaps } = await readAllPages(fanOut, id, new Map(), {
        archives: 'required',
        requiresAllFiles: canMissingDataPreventMatch(selection.traces),
      });
      const skippedFiles = listFaults(gaps);
      if (skippedFiles.length > 0) results.set(traceId, { isMatch: false, spans: 0, matching: 0, skippedFiles });
      else results.set(traceId, await options.executor.run(tallyTrace(slices, id, selection)));
    });
  for (let offset = 0; offset < traceIds.length; offset += traceConcurrency)
    await Promise.all(traceIds.slice(offset, offset + traceConcurrency).map(evaluateTrace));
  return results;
}

function* tallyTrace(
  slices: readonly Uint8Array[],
  traceId: Uint8Array,
  { traces, time, visitMismatch }: TraceSelection,
): Generator<void, JoinedResult, void> {
  const [tallies, fields] = [new TraceTallies(traces, time, 1), new SpanFields()];
  const spans = yield* extractFromMessages(slices, traceId, Visibility.all);
  for (const [index, { scope, bytes, start, end }] of spans.entries()) {
    assertRecordsJoined(bytes);
    fields.read(bytes, start, end);
    tallies.add(0, scope, bytes, fields);
    if (index % spansPerYield === 0) yield;
  }
  if (!tallies.isMatch(0)) yield* visitMismatch?.(traceId.toHex(), spans) ?? [];
  else if (yield* new SupersededMatchFilter(traces, time).isUndecided(spans))
    return { isMatch: false, spans: 0, matching: 0, isUndecided: true };
  return { isMatch: tallies.isMatch(0), spans: tallies.countSpans(0), matching: tallies.countMatchingSpans(0) };
}

/**
 * Determines whether an export of spans omits log records. It searches by trace ID and stops at the first record, because
 * joining every record to its span would cost much more than the export.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { placeholderKey } from '../../otlp/logs/placeholder.ts';
import type { TraceSink } from '../join/join-source.ts';
import { getJoinSource } from '../join/trace-join.ts';
import { createRowSink, toTraceIdSet } from '../join/trace-table.ts';
import { hasAttribute } from '../language/record-condition.ts';
import type { SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time/time-range.ts';

/** Selects every log record. Unlike `everyRecord`, it has a form in the query language, so a gateway can send it. */
const anyRecord = hasAttribute(placeholderKey);

const formatWarning = (verb: string): string =>
  `Some exported traces ${verb} log records, which an OTLP export omits: export their attributes as CSV columns.`;

/** `traceIds` are concatenated, and `time` covers the starts of the exported spans. Resolves with at most one warning. */
export async function describeOmittedRecords(
  view: SearchOptions,
  traceIds: Uint8Array,
  time: TimeRangeNs,
): Promise<string[]> {
  const source = getJoinSource(view);
  const batchBytes = Math.min(traceIds.length, source.maxTraces * traceIdBytes);
  const request = { condition: anyRecord, contents: 'records', time, near: time, deadlineMs: view.deadlineMs } as const;
  for (let start = 0; start < traceIds.length; start += batchBytes) {
    const among = await view.executor.run(toTraceIdSet(traceIds.subarray(start, start + batchBytes)));
    const sink: { isFull: boolean } & Omit<TraceSink, 'isFull'> = createRowSink(among, () => void (sink.isFull = true));
    const { state } = await source.find({ ...request, among }, sink);
    if (sink.isFull) return [formatWarning('have')];
    if (state !== 'complete') return [formatWarning('may have')];
  }
  return traceIds.length > 0 && view.archive?.mayHaveRecords(time) === true ? [formatWarning('may have')] : [];
}

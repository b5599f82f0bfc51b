/**
 * The last phase of a gateway's join: it fetches the measured spans of the matching traces from all cells. The gateway
 * aggregates them itself, because no cell can tell whether another one has a copy of a span, or one of its log records.
 */
import { isFinished } from '../../otlp/span-versions.ts';
import { toRecordCondition } from '../language/record-condition.ts';
import type { ReadView } from '../read-view.ts';
import { computeSpanKey } from '../spans/block-spans.ts';
import type { SpanSelection } from '../scan/span-scan.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { type SpanBatch, visitSpanBatch } from '../tasks/span-batch.ts';
import { findTraceRow } from '../tasks/trace-id-set.ts';
import { allTime, intersectTimeRanges } from '../time/time-range.ts';
import type { RemoteJoinSource } from './join-source.ts';
import { createRowSink, type TraceTable } from './trace-table.ts';

const maxTracesPerRequest = 8_192;

/**
 * Resolves with the rows that it has skipped, whose traces must be read whole: those with a repeated span ID, an
 * unfinished span or a relevant log record, and those that the cells did not return. `marginNs` widens the time range of the rows.
 */
export async function visitRemoteSpans(
  selection: SpanSelection & { readonly table: TraceTable; readonly rows: Uint32Array; readonly marginNs?: bigint },
  { executor, deadlineMs, progress }: ReadView,
  source: RemoteJoinSource,
  visitSpan: SpanVisitor,
): Promise<Uint32Array> {
  const { condition, visitedRecords = condition, table, marginNs = 0n } = selection;
  const rows = await executor.run(table.sortNewestFirst(selection.rows));
  const isSkipped = new Uint8Array(table.size);
  const skip = (row: number): number => (isSkipped[row] = 1);
  const operands = [...new Set([condition, visitedRecords])];
  const records = toRecordCondition({ kind: 'or', operands }, { includesNegated: true });
  if (records !== null) {
    const [among, near] = [await executor.run(table.selectIds(rows)), table.getTimeRange(rows)];
    const request = { condition: records, contents: 'records', time: allTime, among, near, deadlineMs } as const;
    if ((await source.find(request, createRowSink(table.ids, skip))).state !== 'complete') return rows;
  }

  function* visitBatches(batches: readonly SpanBatch[]): Generator<void, void, void> {
    const keys = new Set<number>();
    for (const batch of batches)
      yield* visitSpanBatch(batch, (_, bytes, fields) => {
        const { traceIdOffset, spanIdOffset } = fields;
        const key = computeSpanKey(bytes, traceIdOffset, spanIdOffset);
        if (keys.has(key) || !isFinished(fields)) skip(findTraceRow(table.ids, bytes, traceIdOffset));
        keys.add(key);
      });
    for (const batch of batches)
      yield* visitSpanBatch(batch, (scope, bytes, fields) => {
        if (isSkipped[findTraceRow(table.ids, bytes, fields.traceIdOffset)] === 0) visitSpan(scope, bytes, fields);
      });
  }

  const reportProgress = progress?.beginScan();
  for (let start = 0, count = maxTracesPerRequest; start < rows.length;) {
    let part = rows.subarray(start, start + count);
    const { fromNs, toNs } = table.getTimeRange(part);
    const time = intersectTimeRanges(selection.time, { fromNs: fromNs - marginNs, toNs: toNs + marginNs });
    const result = await source.readSpans({
      condition,
      time,
      among: await executor.run(table.selectIds(part)),
      deadlineMs,
    });
    if (result === 'full' && part.length > 1) {
      count = Math.ceil(part.length / 4);
      continue;
    }
    if (result === 'timeout' || result === 'unsupported') part = rows.subarray(start);
    if (typeof result === 'string') for (const row of part) skip(row);
    else await executor.run(visitBatches(result));
    start += part.length;
    count = Math.min(maxTracesPerRequest, Math.ceil(1.25 * count));
    reportProgress?.(start / rows.length);
    await progress?.updatePartial();
  }
  return executor.run(table.selectRows((row) => isSkipped[row] === 1));
}

/** Restricts a scan by trace ID: the probe side of a semi-join or an anti-join. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { slotTraceColumn, traceIdColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { no, type SlotVerdicts, toVerdictArray } from '../filter/slot-verdicts.ts';
import { findTraceRow, type SharedTraceIds } from './trace-id-set.ts';

export interface TraceFilter {
  readonly mode: 'only' | 'except';
  readonly traceIds: SharedTraceIds;
}

/** Returns the verdicts with `no` for the spans that the filter rejects. Does not change its argument. */
export function* applyTraceFilter(
  reader: SegmentReader,
  verdicts: SlotVerdicts,
  { mode, traceIds }: TraceFilter,
): WaitingJob<SlotVerdicts> {
  if (verdicts === no) return no;
  const { ids } = yield* reader.read(traceIdColumn);
  const masks = new Uint8Array(ids.length / traceIdBytes);
  for (let trace = 0; trace < masks.length; trace += 1) {
    const isListed = findTraceRow(traceIds, ids, trace * traceIdBytes) >= 0;
    if (isListed === (mode === 'only')) masks[trace] = 0xff;
  }
  if (!masks.includes(0xff)) return no;
  if (!masks.includes(0)) return verdicts;
  const { traces } = yield* reader.read(slotTraceColumn);
  const filtered = toVerdictArray(verdicts, traces.length);
  let union = no;
  for (let slot = 0; slot < traces.length; slot += 1)
    union |= filtered[slot] = (filtered[slot] as number) & (masks[traces[slot] as number] as number);
  return union === no ? no : filtered;
}

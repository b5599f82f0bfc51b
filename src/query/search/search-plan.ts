/** Chooses how a search finds its candidate traces. All pages of a search must use the same plan. */
import { KiB } from '../../common/units.ts';
import { compilePruner } from '../filter/pruning.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import { toRecordCondition } from '../language/record-condition.ts';
import { splitByTraceIds } from '../language/trace-id-conditions.ts';
import type { ReadView } from '../read-view.ts';
import { listRecordWindows, scanRecordsWithinBudget } from '../records/record-windows.ts';
import { SpanScan } from '../scan/span-scan.ts';
import { allTime, type TimeRangeNs, toRecordTimeRange } from '../time/time-range.ts';
import { type DrivingPredicate, ensureRanked, findCheapestPredicate } from './ranking.ts';

export interface SearchPlan {
  readonly operandIndexes: DrivingPredicate['operandIndexes'];
  /**
   * Set if too many log records outside the time range match. The search then looks up each trace that has a span which
   * a record could make match, and ignores those records.
   */
  readonly looksUpRecords?: true;
}

/** The number of windows that are used to estimate the cost of a driving predicate. */
const costSampleWindowCount = 2;
/** Each record outside the range costs a lookup, and all later ones must be looked up within the first page. */
const outlierLimits = { min: 1_000, max: 20_000 };
/** The assumed stored size of a trace. */
const bytesPerTrace = KiB;

export async function planSearch(traces: TraceCondition, time: TimeRangeNs, view: ReadView): Promise<SearchPlan> {
  const condition = view.visibility.restrictTraces(ensureRanked(traces));
  const { spans, operandIndexes } = await chooseDrivingPredicate(condition, time, view);
  return { operandIndexes, ...((await hasCostlyRecords(spans, time, view)) && { looksUpRecords: true }) };
}

async function hasCostlyRecords(spans: SpanCondition, spanTime: TimeRangeNs, view: ReadView): Promise<boolean> {
  const { residual } = splitByTraceIds(spans);
  const records = residual && toRecordCondition(residual);
  // The number of remote spans is unknown, and looking one up is much slower.
  if (records === null || view.remote !== undefined) return false;
  const scans = [
    { fromNs: spanTime.toNs + 1n, toNs: allTime.toNs },
    { fromNs: 0n, toNs: toRecordTimeRange(spanTime).fromNs - 1n },
  ]
    .filter((time) => listRecordWindows(view, spanTime, time).length > 0)
    .map((time) => ({ time, scan: new SpanScan(view, records, time, { contents: 'records' }) }));
  const getMaxOutliers = (spanBytes: number): number =>
    Math.min(outlierLimits.max, outlierLimits.min + spanBytes / bytesPerTrace);
  return !(await scanRecordsWithinBudget(view, { spanTime, scans, getMaxOutliers }));
}

/** Chooses the operand with the fewest candidate blocks in the newest windows. */
async function chooseDrivingPredicate(
  condition: TraceCondition,
  time: TimeRangeNs,
  { windows, executor }: ReadView,
): Promise<DrivingPredicate> {
  const costs = new Map<SpanCondition, number>();
  const defaultPredicate = findCheapestPredicate(condition, (spans) => {
    costs.set(spans, 0);
    return 0;
  });
  if (defaultPredicate.operandIndexes.length === 0) return defaultPredicate;
  const summaries = await Promise.all(
    windows(time)
      .slice(-costSampleWindowCount)
      .map((window) => window.summary()),
  );
  for (const spans of costs.keys()) {
    const pruner = compilePruner(spans);
    let blockCount = 0;
    for (const summary of summaries)
      if (summary !== null) blockCount += (await executor.run(pruner.findCandidates(summary, null))).length;
    if (splitByTraceIds(spans).residual === null) blockCount = -1;
    // Break ties in favor of attributes, which are usually more selective than conditions such as `root`.
    costs.set(spans, requiresAttribute(spans) ? blockCount : blockCount + 0.5);
  }
  return findCheapestPredicate(condition, (spans) => costs.get(spans) ?? 0);
}

/** Whether a span can meet the condition only through an attribute test. */
function requiresAttribute(condition: SpanCondition): boolean {
  if (condition.kind === 'and') return condition.operands.some(requiresAttribute);
  if (condition.kind === 'or') return condition.operands.every(requiresAttribute);
  if (condition.kind === 'predicate') return requiresAttribute(condition.operands);
  return condition.kind === 'attribute';
}

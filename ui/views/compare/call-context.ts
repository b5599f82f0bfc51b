/** The part of a trace around one call, for display next to the same part of another trace. */
import { findRowForSpan, type TraceRows, buildRows, pickRows } from '../../trace/rows.ts';
import { iterateChildren, getEndNs, noIndex } from '../../trace/trace.ts';
import type { CallStats, ComparedTrace } from './latency-breakdown.ts';

export interface CallContext extends ComparedTrace {
  readonly rows: TraceRows;
  /** The row of the call, or `noIndex` if this trace does not have it. */
  readonly cursor: number;
  /** The length of the time range that the rows cover. */
  readonly extentNs: number;
}

/**
 * Returns the caller, its children, and the children of the call itself. Times are relative to the first row, so that
 * both traces start at the same position.
 */
export function buildCallContext({ trace, path }: ComparedTrace, { span, callCount }: CallStats): CallContext {
  const hasCall = callCount > 0;
  const parentSpan = trace.parent[span] as number;
  const topSpan = hasCall && trace.isPlaceholder[parentSpan] === 0 ? parentSpan : span;
  const visible = new Uint8Array(trace.count);
  for (let ancestor = topSpan; ancestor !== noIndex; ancestor = trace.parent[ancestor] as number) visible[ancestor] = 1;
  for (const expandedSpan of new Set([topSpan, span]))
    for (const call of iterateChildren(trace, expandedSpan)) visible[call] = 1;
  const open = visible.slice();
  const allRows = buildRows(trace, { open, openGroups: new Set(), isGrouped: true, visible });
  const rows = dropLeadingRows(allRows, trace.depth[topSpan] as number);
  const startNs = trace.startNs[topSpan] as number;
  const shiftTimes = (times: Float64Array): Float64Array => times.map((ns) => ns - startNs);
  return {
    trace: { ...trace, startNs: shiftTimes(trace.startNs) },
    path: { ...path, fromNs: shiftTimes(path.fromNs), untilNs: shiftTimes(path.untilNs) },
    rows,
    cursor: hasCall ? findRowForSpan(rows, span) : noIndex,
    extentNs: Math.max(getEndNs(trace, topSpan), getEndNs(trace, span)) - startNs,
  };
}

/**
 * Returns the time scale for both traces. A trace that lacks the call shows a distant ancestor, which can be a thousand
 * times longer, so the scale is capped to keep the other trace's call visible.
 */
export function computeCommonExtentNs(contexts: readonly Pick<CallContext, 'cursor' | 'extentNs'>[]): number {
  const getMaxExtentNs = (subset: typeof contexts): number => Math.max(1, ...subset.map(({ extentNs }) => extentNs));
  return Math.min(getMaxExtentNs(contexts), 10 * getMaxExtentNs(contexts.filter(({ cursor }) => cursor !== noIndex)));
}

/** Removes the chain of ancestors at the top, and reduces the depth of the other rows to match. */
function dropLeadingRows(rows: TraceRows, ancestorCount: number): TraceRows {
  const remainingRows = pickRows(rows, rows.span.map((_, row) => row).slice(ancestorCount));
  return { ...remainingRows, depth: remainingRows.depth.map((depth) => depth - ancestorCount) };
}
